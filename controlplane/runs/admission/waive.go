package admission

import (
	"github.com/runink/runink/controlplane/runs/model"
)

// A cluster that is one node on purpose (Config.OneNode) cannot keep slices apart. It runs
// them all the same, and each run says so for as long as it is known.

// Waive takes from a run what one node cannot give. The only slice of a run has the node
// for itself in any case.
func Waive(s *model.Spec) {
	if len(s.Slices) < 2 {
		return
	}
	for i := range s.Slices {
		if sl := &s.Slices[i]; sl.Spread {
			sl.Spread, sl.SpreadWaived = false, true
		}
	}
}
