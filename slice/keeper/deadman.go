package keeper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/node/fence"
)

// deadman is the node's dead man's switch: a timer that applies each slice's fence.Policy when the node's lease has
// expired. The leader eventually replaces the slices of a node that has stopped renewing its lease. Four rules keep an
// exclusive slice from running at the same time as its replacement:
//
//   - The deadman depends only on this process and the kernel. It works even if the agent, the API and the disk have
//     all failed.
//   - A launch can race with the deadline. A slice is therefore in the table before its process exists, and the launch
//     checks the deadline again just before it releases the process.
//   - A renewal first applies whatever the old lease made due. A keeper that was paused cannot skip a deadline.
//   - A renewal thaws nothing. Only the agent knows whether the leader still wants a frozen slice.
type deadman struct {
	timer *os.File // timerfd on CLOCK_BOOTTIME, which keeps counting while the machine is suspended
	file  string   // file from which the watchdog reads the deadline; "" if there is none

	// mu serializes renewals, thawing and the enforcement of policies. It is acquired before Keeper.mu.
	mu            sync.Mutex
	overdue       map[*slice]time.Time // slices that were told to stop, and when; until they are dead or frozen
	deadlineNanos atomic.Int64         // the end of the lease; 0 if never set
}

func newDeadman(file string) (*deadman, error) {
	if file != "" {
		if err := fence.PoliciesOf(file).Reset(); err != nil {
			return nil, fmt.Errorf("create the directory of policies: %w", err)
		}
	}
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("create the deadman timer: %w", err)
	}
	return &deadman{timer: os.NewFile(uintptr(fd), "deadman"), file: file, overdue: map[*slice]time.Time{}}, nil
}

func (d *deadman) close() { _ = d.timer.Close() }

// deadline returns the deadline on CLOCK_BOOTTIME, or 0 if none was set.
func (d *deadman) deadline() time.Duration { return time.Duration(d.deadlineNanos.Load()) }

// passed reports whether the deadline has passed or was never set. In both cases no slice may start.
func (d *deadman) passed() bool { return Boottime() >= d.deadline() }

// publish tells the watchdog a slice's policy.
func (d *deadman) publish(s *slice) error {
	if d.file == "" {
		return nil
	}
	return fence.PoliciesOf(d.file).Save(s.group.Name(), s.spec.Fence)
}

func (d *deadman) withdraw(s *slice) error {
	if d.file == "" {
		return nil
	}
	return fence.PoliciesOf(d.file).Remove(s.group.Name())
}

// confirmInterval is how often the deadman checks whether overdue slices have stopped.
const confirmInterval = 20 * time.Millisecond

// arm sets the timer to t, or earlier while slices are overdue. The caller must hold mu.
func (d *deadman) arm(t time.Duration) error {
	if len(d.overdue) > 0 {
		t = min(t, Boottime()+confirmInterval)
	}
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(t))}
	raw, err := d.timer.SyscallConn()
	if err != nil {
		return err
	}
	var setErr error
	err = raw.Control(func(fd uintptr) { setErr = unix.TimerfdSettime(int(fd), unix.TFD_TIMER_ABSTIME, &spec, nil) })
	return errors.Join(err, os.NewSyscallError("timerfd_settime", setErr))
}

// renewLease moves the deadline forward to t, never backwards, and returns the deadline in effect.
func (k *Keeper) renewLease(t time.Duration) (time.Duration, error) {
	d := k.deadman
	d.mu.Lock()
	defer d.mu.Unlock()
	if t <= d.deadline() {
		return d.deadline(), nil
	}
	k.applyPolicies()
	if d.file != "" {
		// Write the file before setting the timer, so that the watchdog's deadline is never earlier than the
		// keeper's. With an earlier deadline, the watchdog would kill slices that are still allowed to run. A later
		// deadline is safe, because the leader has already granted the lease until t.
		if err := fence.SaveDeadline(d.file, t); err != nil {
			return 0, fmt.Errorf("save the deadline for the watchdog: %w", err)
		}
	}
	if err := d.arm(t); err != nil {
		return 0, err
	}
	d.deadlineNanos.Store(int64(t))
	return t, nil
}

// runDeadman enforces the slices' policies. It returns ErrFenced if that fails, or nil when ctx is done.
func (k *Keeper) runDeadman(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = k.deadman.timer.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	buf := make([]byte, 8)
	for {
		_, err := k.deadman.timer.Read(buf)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			err = fault.Hit("keeper.fence")
		}
		if err == nil {
			err = k.fence()
		}
		if err != nil {
			k.log.Error("fencing failed", "err", err)
			return ErrFenced
		}
	}
}

// fence handles one expiry of the timer, and sets the timer again.
func (k *Keeper) fence() error {
	k.deadman.mu.Lock()
	defer k.deadman.mu.Unlock()
	next := k.applyPolicies()
	if survivors := k.confirmStopped(); len(survivors) > 0 {
		k.writeFenceMarker(survivors)
		return fmt.Errorf("slices are still alive after the deadline: %v", survivors)
	}
	return k.deadman.arm(next)
}

const leaseExpired = "the node's lease expired"

// applyPolicies freezes and kills the slices that are due, and returns when the next one is due. The caller must hold
// deadman.mu.
func (k *Keeper) applyPolicies() (next time.Duration) {
	leaseEnd, now := k.deadman.deadline(), Boottime()
	if now < leaseEnd {
		return leaseEnd
	}
	next = fence.Never
	for _, s := range k.allSlices() {
		action, _, until := s.spec.Fence.At(leaseEnd, now)
		next = min(next, until)
		if action <= s.fenced {
			continue
		}
		frozen := action == fence.Freeze && k.freeze(s)
		if frozen || k.kill(s, ReasonFenced, leaseExpired) {
			k.deadman.overdue[s] = time.Now()
			k.log.Warn("deadline passed, stopping slice", "slice", s.spec.ID, "frozen", frozen)
		}
		s.fenced = fence.Kill
		if frozen {
			s.fenced = fence.Freeze
		}
	}
	k.dropParked()
	return next
}

// confirmStopped returns the overdue slices that are neither dead nor frozen after the grace period. It kills a slice
// that has not frozen in half of that period. The caller must hold deadman.mu.
func (k *Keeper) confirmStopped() (survivors []string) {
	for s, since := range k.deadman.overdue {
		switch waited := time.Since(since); {
		case k.hasStopped(s):
			if s.fenced == fence.Freeze {
				k.log.Info("slice frozen", "slice", s.spec.ID, "reason", ReasonFenced)
			}
			delete(k.deadman.overdue, s)
		case s.fenced == fence.Freeze && waited > k.cfg.FenceGrace/2:
			s.fenced = fence.Kill
			k.kill(s, ReasonFenced, leaseExpired)
		case waited > k.cfg.FenceGrace:
			survivors = append(survivors, s.spec.ID)
		}
	}
	return survivors
}

// MarkerName is the file in Config.StateDir that records why the keeper exited with ExitFenced.
const MarkerName = "fenced"

func (k *Keeper) writeFenceMarker(survivors []string) {
	text := fmt.Sprintf("deadline %s; still alive at %s: %v\n", k.deadman.deadline(), Boottime(), survivors)
	if err := os.WriteFile(filepath.Join(k.cfg.StateDir, MarkerName), []byte(text), 0o600); err != nil {
		k.log.Error("cannot write the fence marker file", "err", err)
	}
}
