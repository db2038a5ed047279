package netd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodeclock"
)

const (
	ntpInterval = 17 * time.Minute
	ntpRetry    = 30 * time.Second
	// clockPollInterval is how often the clock state is polled. Other processes also modify that state.
	clockPollInterval = 5 * time.Second

	// An offset of up to maxSlew in either direction is slewed (corrected gradually) at half a millisecond per
	// second. If the clock is ahead, larger offsets of up to maxSlewBack are slewed too, although that takes up to
	// three days. The reason is that stepping the clock back would put previously recorded timestamps in the future.
	maxSlew     = 400 * time.Millisecond
	maxSlewBack = nodeclock.MaxAhead

	// warnOffset is the offset above which a clock step is logged as a warning.
	warnOffset = 5 * time.Second

	// floorOverrideDelay is how long a time source must keep reporting times earlier than the time floor before the
	// floor is considered wrong. The time floor is the node's saved lower bound for the current time. It can be
	// wrong if an NTP server was temporarily wrong.
	floorOverrideDelay = time.Hour

	// agreementTolerance is how far two independently set clocks may differ for both to count as correct.
	agreementTolerance = time.Minute
)

// serverBackoff records how long an NTP server has asked not to be queried.
type serverBackoff struct {
	delay time.Duration // doubles each time; forever if the server denies access
	until time.Time
}

// timekeeper synchronizes the machine's clock. It is not safe for concurrent use.
type timekeeper struct {
	*daemon
	query     func(ctx context.Context, server string) (time.Duration, error) // returns how far the clock is behind the server
	servers   []string                                                        // the NTP servers used for the last query
	nextQuery time.Time                                                       // when to query them again
	failed    bool                                                            // no server answered the last query
	// backoffs holds the backoff requested by each server, keyed by server name.
	backoffs map[string]serverBackoff

	aheadSince time.Time // when a source started to report times before the time floor

	lastReading  time.Duration   // Boot field of the last cluster time reading that was processed
	rtcState     nodeclock.State // the clock state when the hardware clock was last updated
	rtcUpdatedAt time.Time       // when the hardware clock was last updated; zero if the clock has been corrected since
}

// syncClockLoop synchronizes the machine's clock until ctx is done. It uses the NTP servers from runink.ntp if that
// is set, and otherwise those from DHCP.
func (d *daemon) syncClockLoop(ctx context.Context) {
	k := &timekeeper{daemon: d, query: func(ctx context.Context, server string) (time.Duration, error) {
		return queryNTP(ctx, net.JoinHostPort(server, ntpPort), d.Clock)
	}}
	poll := time.NewTicker(clockPollInterval)
	defer poll.Stop()
	for {
		servers, changed := d.publisher.ntp()
		if len(d.Config.NTP) > 0 {
			servers = d.Config.NTP
		}
		if !slices.Equal(servers, k.servers) {
			k.servers, k.nextQuery = servers, time.Time{}
		}
		if len(servers) > 0 && !time.Now().Before(k.nextQuery) {
			k.failed = !k.syncOnce(ctx, servers)
			k.nextQuery = time.Now().Add(ntpInterval)
			if k.failed {
				k.nextQuery = time.Now().Add(ntpRetry)
			}
		}
		if err := k.syncWithCluster(); err != nil {
			k.Log.Warn("cannot synchronize the clock with the cluster", "err", err)
		}
		k.syncHardwareClock()
		select {
		case <-poll.C:
		case <-changed:
			if k.failed { // the servers may have just become reachable
				k.nextQuery = time.Time{}
			}
		case <-ctx.Done():
			return
		}
	}
}

// syncOnce queries the servers in order until one returns a usable response, and reports whether any did.
func (k *timekeeper) syncOnce(ctx context.Context, servers []string) bool {
	for _, s := range servers {
		if r := k.backoffs[s]; r.delay == forever || time.Now().Before(r.until) {
			continue
		}
		offset, err := k.query(ctx, s)
		if ctx.Err() != nil {
			return false
		}
		k.recordKiss(s, err)
		if err != nil {
			k.Log.Warn("NTP query failed", "server", s, "err", err)
			continue
		}
		if err := k.correct(offset, nodeclock.State{Source: nodeclock.NTP, Confirmed: true}, "NTP server "+s); err != nil {
			k.Log.Error("cannot correct the clock", "server", s, "offset", offset, "err", err)
		}
		return true
	}
	return false
}

// recordKiss records the backoff that a server requested with a kiss-o'-death packet.
func (k *timekeeper) recordKiss(server string, err error) {
	code, ok := errors.AsType[kissCode](err)
	if !ok {
		return
	}
	r := serverBackoff{delay: forever}
	if code == kissRate {
		r.delay = 2 * max(k.backoffs[server].delay, ntpInterval)
		r.until = time.Now().Add(r.delay)
	}
	mapsx.Set(&k.backoffs, server, r)
}

// syncWithCluster corrects the clock using the latest time reading from the cluster, unless the clock is
// synchronized by NTP.
//
// The leader's clock can be wrong too. If this node's clock is confirmed and the leader's is not, syncWithCluster
// corrects only a small offset. It leaves a larger offset alone, because the leader will set its own clock from the
// nodes whose clocks are confirmed. If the two clocks agree although neither was set from the other, both count as
// confirmed.
func (k *timekeeper) syncWithCluster() error {
	r, ok, err := k.ClockFiles.LoadReading()
	if err != nil || !ok || r.Boot == k.lastReading {
		return err
	}
	s, err := k.ClockFiles.LoadState()
	if err != nil || s.Source == nodeclock.NTP {
		return err
	}
	k.lastReading = r.Boot
	offset := r.Time.Add(k.Clock.Boot() - r.Boot).Sub(k.Clock.Now())
	confirmed := s.Confirmed || s.Source == "" && offset.Abs() <= agreementTolerance
	if confirmed && !r.Confirmed && offset.Abs() > maxSlewBack {
		return k.publisher.setClockWarning(fmt.Sprintf("the leader's clock is unconfirmed and differs from this node's by %s", offset.Round(time.Second)),
			"configure NTP servers on the control nodes with runink.ntp, or change the leader: runink cluster transfer-leadership")
	}
	if offset.Abs() <= r.Uncertainty {
		offset = 0 // within the measurement error
	}
	return k.correct(offset, nodeclock.State{Source: nodeclock.Cluster, Confirmed: confirmed || r.Confirmed}, "the cluster")
}

// correct adjusts the clock, which is behind source by offset, and saves newState as the clock state. A small offset
// is slewed, and a larger offset is stepped. A forward step is always allowed. A backward step is postponed if it
// would set the clock earlier than this node's time floor. In that case, the console shows a warning until the
// source reports a time later than the floor, or until floorOverrideDelay has passed.
func (k *timekeeper) correct(offset time.Duration, newState nodeclock.State, source string) error {
	target, aheadSince := k.Clock.Now().Add(offset), k.aheadSince
	k.aheadSince = time.Time{}
	var warning, hint string
	var err error
	switch {
	case offset.Abs() <= maxSlew, offset < 0 && -offset <= maxSlewBack:
		newState.Ahead = max(-offset, 0)
		err = k.Clock.Slew(offset)
	case offset > 0:
		err = k.step(target, offset, source)
	default:
		var floor time.Time
		var floorSource string
		if floor, floorSource, err = k.ClockFiles.LowerBound(); err != nil {
			break
		}
		if !target.Before(floor) {
			err = k.step(target, offset, source)
			break
		}
		if aheadSince.IsZero() {
			aheadSince = time.Now()
		}
		if time.Since(aheadSince) >= floorOverrideDelay && floorSource != nodeclock.FromImage {
			if err = k.ClockFiles.Replace(target); err != nil {
				break
			}
			return k.correct(offset, newState, source)
		}
		k.aheadSince, newState.Ahead = aheadSince, -offset
		until := "in an hour, or after %s, the latest time that this node has recorded"
		if floorSource == nodeclock.FromImage {
			until = "after %s, the build time of this node's image"
		}
		warning = fmt.Sprintf("the clock is ahead of %s by %s and will be set back "+until, source, (-offset).Round(time.Second), floor.UTC().Format(time.RFC3339))
		hint = "wait, or if this clock is right and the source is wrong, specify other NTP servers with runink.ntp"
	}
	if err != nil {
		return err
	}
	k.rtcUpdatedAt = time.Time{}
	if err := k.ClockFiles.SaveState(newState); err != nil {
		return err
	}
	return k.publisher.setClockWarning(warning, hint)
}

func (k *timekeeper) step(target time.Time, offset time.Duration, source string) error {
	previous := k.Clock.Now()
	if err := k.Clock.Step(target); err != nil {
		return err
	}
	level := slog.LevelInfo // small steps are normal, because the hardware clock used at boot only counts whole seconds
	if offset.Abs() > warnOffset {
		level = slog.LevelWarn
	}
	k.Log.Log(context.Background(), level, "the clock was wrong and has been set", "was", previous.UTC().Format(time.RFC3339), "now", target.UTC().Format(time.RFC3339),
		"offset", offset.Round(time.Millisecond), "by", source)
	return nil
}

// syncHardwareClock copies the system time to the hardware clock after each correction and periodically, so that the
// next boot starts with the correct time. It does nothing while the clock is unconfirmed. Otherwise two nodes could
// store the same wrong time in their hardware clocks. At the next boot their clocks would agree, and both would
// count as confirmed.
func (k *timekeeper) syncHardwareClock() {
	s, err := k.ClockFiles.LoadState()
	if err != nil {
		k.Log.Warn("cannot set the hardware clock", "err", err)
		return
	}
	if !s.Confirmed || s.Ahead > maxSlewBack || s == k.rtcState && !k.rtcUpdatedAt.IsZero() && time.Since(k.rtcUpdatedAt) < ntpInterval {
		return
	}
	k.rtcState, k.rtcUpdatedAt = s, time.Now()
	if err := k.Clock.SyncHardwareClock(); err != nil {
		k.Log.Warn("cannot set the hardware clock", "err", err)
	}
}
