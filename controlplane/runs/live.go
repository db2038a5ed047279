package runs

import (
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// Live calls fn for each run that is not over, with its phase, and with why its herd's quota keeps it waiting if it
// does. It is the leader's.
//
// Errors: Unavailable on other replicas.
func (m *Manager) Live(v barn.View, fn func(s *model.Spec, phase, quota string)) error {
	const op = "list runs that are not over"
	t, err := m.leading(op)
	if err != nil {
		return err
	}
	v.Range(model.LivePrefix, func(key string, _ barn.Value) bool {
		id := strings.TrimPrefix(key, model.LivePrefix)
		var spec *model.Spec
		var st model.State
		if spec, st, err = m.tables.Run(v, op, id); err != nil {
			return false
		}
		if st.Final() {
			return true // what is left of it is being ended
		}
		quota := ""
		why := t.placement.Why(id)
		for _, u := range why {
			for _, r := range u.Reasons {
				if r.Dimension == "quota" {
					quota = u.Summary
				}
			}
		}
		fn(spec, st.Phase, quota)
		return true
	})
	return err
}
