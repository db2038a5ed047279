package lifecycle

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// SetWait records why the slices of a run wait for something outside it, in a command of another package. An empty reason
// ends the wait. A run that has ended or is gone stays as it is. It calls no hook.
func SetWait(tx *barn.Tx, run, what, why string) error {
	st, ok, err := model.Get[model.State](tx, model.StatePrefix+run)
	if err != nil || !ok || st.Final() || st.Waits[what] == why {
		return err
	}
	if st.Waits == nil {
		st.Waits = map[string]string{}
	}
	if st.Waits[what] = why; why == "" {
		delete(st.Waits, what)
	}
	return model.Put(tx, model.StatePrefix+run, st)
}
