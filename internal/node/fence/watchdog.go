package fence

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"time"
)

// Watchdog enforces fencing when the keeper cannot. It runs in PID 1 of the image, and as a unit on a host. The
// invariant is that no exclusive slice is still running when the leader replaces it, which is at the earliest K after
// the slice's deadline. While any slice is alive, the watchdog repeatedly checks for two conditions:
//
//   - A slice's Policy is due. The keeper applies it and exits if it cannot, but the keeper may be stopped or hung.
//     The watchdog therefore applies it too, and reboots the machine if the slice is neither dead nor frozen K later.
//   - The keeper is gone. No process would observe the slices' exits, so the watchdog kills them immediately, and
//     reboots the machine if an exclusive one is neither dead nor frozen K later.
//
// A machine may be suspended before or during a kill, and resume long after both the deadline and K have passed.
// Deadlines therefore use a clock that keeps counting during suspend, while the time allowed for a kill uses a clock
// that does not. Before it reboots, the watchdog always kills the slices and gives them time to exit.
//
// The watchdog polls small in-memory files instead of receiving notifications, because a keeper that dies
// cannot send a notification. It depends only on its own process and the kernel.
type Watchdog struct {
	Herds        string        // cgroup of all slices
	Keeper       string        // cgroup of the keeper's process
	DeadlineFile string        // file to which the keeper writes its deadline
	K            time.Duration // time from a kill to a reboot
	Log          *slog.Logger

	Boottime func() time.Duration // CLOCK_BOOTTIME, which keeps counting during suspend
	Running  func() time.Duration // CLOCK_MONOTONIC with any origin, which stops during suspend
	// Reboot reboots the machine immediately. It returns only on failure.
	Reboot func(why string) error
	// Alive is called after each successful poll, so that the watchdog itself can be monitored.
	Alive func()

	orphanKill      *pendingKill                  // kill issued because the keeper is gone; nil while there is a keeper
	overdue         map[overdueSlice]*pendingKill // slices that were told to stop and have not
	frozen          map[overdueSlice]bool         // slices that were seen frozen, by the end of the lease
	assumedDeadline time.Duration                 // stands in for a deadline that cannot be read
	suspendedTotal  time.Duration                 // Boottime minus Running at the last poll
	polled          bool                          // at least one poll has happened
}

// overdueSlice is a slice's cgroup, and the time from which the slice must not run.
type overdueSlice struct {
	dir   string
	since time.Duration
}

// pendingKill tracks a kill that was issued to slices that may not have exited yet.
type pendingKill struct {
	at    time.Duration // value of Running when the kill was first issued
	grace time.Duration // how long slices may survive the kill before the machine reboots
}

// remaining returns how much longer the killed slices may take to exit. A result of zero or less means that the time
// is up.
func (k *pendingKill) remaining(running time.Duration) time.Duration { return k.at + k.grace - running }

// grace returns how long slices may survive a kill. late is how long after the deadline the kill is issued, and
// slept is how long the machine was suspended since the last poll.
//
// The leader counts K from the deadline, not from the kill, so a late kill gets a shorter grace period. The period
// is never shorter than the time that processes need to exit. That minimum fits within the leader's margin for clock
// drift (ε).
//
// If K passed while the machine was suspended, the slices get the full K. A shorter period would not help, because
// the leader has already replaced the slices, and they did not run during the suspend.
func (w *Watchdog) grace(late, slept time.Duration) time.Duration {
	if late >= w.K && late-slept < w.K {
		return w.K
	}
	return max(w.K-late, w.K/50)
}

// The poll intervals with and without live slices. Polling can be slower without slices, because no deadline can be
// missed. If a kill or a reboot is due before the next poll, the watchdog wakes up early for it.
const (
	activePollInterval = 500 * time.Millisecond
	idlePollInterval   = time.Second
)

// Run polls until ctx is done.
func (w *Watchdog) Run(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		delay, err := w.poll()
		if err != nil {
			w.Log.Error("the watchdog cannot check the slices", "err", err)
		} else if w.Alive != nil {
			w.Alive()
		}
		t.Reset(delay)
	}
}

// poll checks both conditions once (see Watchdog), and returns the delay until the next poll.
func (w *Watchdog) poll() (time.Duration, error) {
	alive, _, err := ReadEvents(w.Herds)
	if err != nil {
		return activePollInterval, err
	}
	now, running := w.Boottime(), w.Running()
	slept := now - running - w.suspendedTotal
	if !w.polled {
		slept = 0 // assume no suspend if it is unknown, so that a watchdog that keeps restarting still reboots the machine
	}
	w.suspendedTotal, w.polled = now-running, true
	if !alive {
		w.orphanKill, w.overdue, w.assumedDeadline = nil, nil, 0
		return idlePollInterval, nil
	}
	keeperDelay, keeperErr := w.checkKeeper(running)
	leaseDelay, leaseErr := w.checkLease(now, running, slept)
	return max(min(activePollInterval, keeperDelay, leaseDelay), time.Millisecond), errors.Join(keeperErr, leaseErr)
}

// checkKeeper kills all slices if the keeper is gone, and returns the time until it must be called again.
func (w *Watchdog) checkKeeper(running time.Duration) (time.Duration, error) {
	keeperAlive, _, err := ReadEvents(w.Keeper)
	switch {
	case err != nil:
		return Never, err
	case keeperAlive:
		w.orphanKill = nil
		return Never, nil
	case w.orphanKill == nil:
		w.orphanKill = &pendingKill{running, w.K}
		w.Log.Warn("the keeper is gone: killing all slices")
		return w.K, trigger(w.Herds, "cgroup.kill")
	case w.orphanKill.remaining(running) > 0:
		return w.orphanKill.remaining(running), nil
	}
	reboot, err := PoliciesOf(w.DeadlineFile).NeedsReboot(w.Herds)
	if reboot {
		err = errors.Join(err, w.Reboot("slices outlived the keeper by "+(running-w.orphanKill.at).String()))
	}
	return Never, err
}

// leaseEnd returns the keeper's deadline. Slices without a readable deadline have no lease, so it then ends now.
func (w *Watchdog) leaseEnd(now time.Duration) time.Duration {
	deadline, err := LoadDeadline(w.DeadlineFile)
	if err == nil && deadline > 0 {
		w.assumedDeadline = 0
		return deadline
	}
	if w.assumedDeadline == 0 {
		w.Log.Error("slices are running, but their deadline cannot be read", "err", err)
		w.assumedDeadline = now
	}
	return w.assumedDeadline
}

// checkLease applies the policy of each slice, and returns the time until it must be called again.
func (w *Watchdog) checkLease(now, running, slept time.Duration) (time.Duration, error) {
	earlier := w.overdue
	w.overdue = map[overdueSlice]*pendingKill{}
	wasFrozen := w.frozen
	w.frozen = map[overdueSlice]bool{}
	leaseEnd := w.leaseEnd(now)
	if now < leaseEnd {
		return leaseEnd - now, nil
	}
	delay := Never
	groups, err := PoliciesOf(w.DeadlineFile).liveGroups(w.Herds)
	for _, g := range groups {
		// Killed tasks leave the freezer in order to exit, but none can run its program again without a new lease.
		g.frozen = g.frozen || wasFrozen[overdueSlice{g.dir, leaseEnd}]
		w.frozen[overdueSlice{g.dir, leaseEnd}] = g.frozen
		action, since, until := g.policy.At(leaseEnd, now)
		if action == Run || action == Freeze && g.frozen {
			delay = min(delay, until-now)
			continue
		}
		key := overdueSlice{g.dir, since}
		pending := earlier[key]
		if pending == nil {
			pending = &pendingKill{running, w.grace(now-since, slept)}
			w.Log.Warn("the lease expired: stopping a slice", "slice", filepath.Base(g.dir), "ago", now-leaseEnd)
		}
		w.overdue[key] = pending
		switch left := pending.remaining(running); {
		case g.frozen:
			err = errors.Join(err, trigger(g.dir, "cgroup.kill"))
		case left <= 0:
			return Never, errors.Join(err, w.Reboot("slices outlived their lease by "+(now-since).String()))
		case action == Freeze && left > w.K/2: // The other half of K remains for killing a slice that does not freeze.
			err = errors.Join(err, trigger(g.dir, "cgroup.freeze"))
			delay = min(delay, left-w.K/2)
		default:
			err = errors.Join(err, trigger(g.dir, "cgroup.kill"))
			delay = min(delay, left)
		}
	}
	return delay, err
}
