package runs

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// EachLiveRun calls fn for each unfinished run with the run's phase. If the run is waiting for its herd's quota,
// quotaReason explains why. EachLiveRun works only on the leader.
//
// Errors: Unavailable if this replica is not the leader.
func (m *Manager) EachLiveRun(v barn.View, fn func(s *model.Spec, phase, quotaReason string)) error {
	const op = "list unfinished runs"
	t, err := m.currentTerm(op)
	if err != nil {
		return err
	}
	for id := range barn.Names(v, model.LivePrefix) {
		spec, st, err := m.tables.Run(v, op, id)
		if err != nil {
			return err
		}
		if st.Final() {
			continue // its remaining slices are being stopped
		}
		quotaReason := ""
		for _, u := range t.placement.Reasons(id) {
			for _, r := range u.Reasons {
				if r.Dimension == "quota" {
					quotaReason = u.Summary
				}
			}
		}
		fn(spec, st.Phase, quotaReason)
	}
	return nil
}
