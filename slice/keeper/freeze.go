package keeper

import (
	"errors"
	"time"

	"github.com/runink/runink/internal/node/fence"
)

// freeze begins to freeze a slice, and reports whether it could. The time that a slice spends frozen does not count
// towards its time limit.
func (k *Keeper) freeze(s *slice) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !s.hasLiveGroup() {
		return false
	}
	if err := s.group.Freeze(); err != nil {
		k.log.Error("cannot freeze slice", "slice", s.spec.ID, "err", err)
		return false
	}
	if s.timer != nil {
		s.timer.Stop()
		s.timeLeft = time.Until(s.timesOut)
	}
	return true
}

// hasStopped reports whether the kernel has confirmed that a slice is dead or frozen.
func (k *Keeper) hasStopped(s *slice) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !s.hasLiveGroup() {
		return s.exit != nil
	}
	frozen, err := s.group.Frozen()
	if err != nil {
		k.log.Error("cannot tell whether slice is frozen", "slice", s.spec.ID, "err", err)
	}
	s.frozen = s.frozen || frozen // Killed tasks leave the freezer in order to exit.
	return s.frozen
}

// thaw lets slices continue, unless the lease has expired. It also thaws slices that this keeper has not frozen,
// because the watchdog may have.
func (k *Keeper) thaw(ids []string) (err error) {
	k.deadman.mu.Lock()
	defer k.deadman.mu.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range ids {
		s := k.slices[id]
		if s == nil || !s.hasLiveGroup() || s.fenced == fence.Kill || k.deadman.passed() {
			continue
		}
		err = errors.Join(err, s.group.Thaw())
		if s.fenced == fence.Run {
			continue
		}
		s.fenced = fence.Run
		s.frozen = false
		delete(k.deadman.overdue, s)
		if s.timer != nil {
			s.timesOut = time.Now().Add(s.timeLeft)
			s.timer.Reset(s.timeLeft)
		}
		k.log.Info("slice thawed", "slice", id)
	}
	return err
}

// hasLiveGroup reports whether the slice has been launched in a cgroup and has not exited. The caller must hold
// Keeper.mu.
func (s *slice) hasLiveGroup() bool { return s.running && s.exit == nil && s.group != nil }
