package runs

import (
	"context"
	"time"

	"github.com/runink/runink/controlplane/barn"
)

// Count returns how many runs of a herd are in each phase, and when its oldest pending run was submitted; the time is
// zero if none is pending. It reads one run at most.
func (m *Manager) Count(ctx context.Context, v barn.View, herd string) (byPhase map[string]int, oldestPending time.Time, err error) {
	l := &m.listing
	l.mu.Lock()
	defer l.mu.Unlock()
	if v, err = l.advance(ctx, m.cfg.Barn, v); err != nil {
		return nil, time.Time{}, err
	}
	byPhase = map[string]int{RunPending: 0, RunRunning: 0, RunCommitting: 0, RunPublishing: 0, RunSucceeded: 0, RunFailed: 0, RunCancelled: 0}
	for phase := range byPhase {
		if set := l.sets[listKey{herd, phase}]; set != nil {
			byPhase[phase] = set.Len()
		}
	}
	if byPhase[RunPending] == 0 {
		return byPhase, time.Time{}, nil
	}
	key, _ := l.sets[listKey{herd, RunPending}].Max()
	spec, _, err := m.tables.run(v, "count runs", runOfNewest(key))
	if err != nil {
		return nil, time.Time{}, err
	}
	return byPhase, spec.Submitted, nil
}
