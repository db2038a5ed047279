package forgetting

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// reportLiveWorkers reports the processes of a finished, divided run that have not exited. A run does not wait for
// them, and their shuffle files disappear only with them.
func (w *sweep) reportLiveWorkers(v barn.View, run string, st *model.State) error {
	if st.Scaling == nil {
		return nil
	}
	return barn.Each(v, model.SliceKey(run, ""), func(_ string, s model.SliceState) error {
		if s.Role == "" || s.Phase == model.SliceExited {
			return nil
		}
		return w.reportRemaining(run, "node "+s.Node, "a slice of the run may still hold shuffle files; repeat the command after it has stopped")
	})
}
