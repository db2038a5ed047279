package lifecycle

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/mapsx"
)

// SetWait records that a run's slices are waiting for an external resource, and why. An empty reason clears the
// wait. SetWait does nothing if the run has finished or does not exist. It is for commands of other packages and
// calls no hooks.
func SetWait(tx *barn.Tx, run, resource, reason string) error {
	st, ok, err := barn.Get[model.State](tx, model.StatePrefix+run)
	if err != nil || !ok || st.Final() || st.Waits[resource] == reason {
		return err
	}
	mapsx.Set(&st.Waits, resource, reason)
	if reason == "" {
		delete(st.Waits, resource)
	}
	return barn.Put(tx, model.StatePrefix+run, st)
}
