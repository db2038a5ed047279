package runs

import (
	"context"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// Snapshot holds a run's spec, plan and results at any point in its lifecycle. Parts lists only committed parts, so
// it is empty until the run commits.
type Snapshot struct {
	Outcome
	State model.State
}

// Snapshot reads a run and the plan of its bundle.
//
// Errors: NotFound if the run does not exist or no copy of its bundle exists.
func (m *Manager) Snapshot(ctx context.Context, v barn.View, id string) (Snapshot, error) {
	const op = "read run"
	spec, st, err := model.ReadRun(v, op, id)
	if err != nil {
		return Snapshot{}, err
	}
	p, err := m.plan(ctx, op, spec.BundleDigest)
	if err != nil {
		return Snapshot{}, err
	}
	all, err := model.SliceStates(v, id, -1)
	if err != nil {
		return Snapshot{}, err
	}
	a := Snapshot{Spec: spec, Plan: p, Counts: sumCounts(all), Ended: st.Ended, State: st}
	if err := a.addTableSnapshots(v); err != nil {
		return Snapshot{}, err
	}
	for _, o := range st.Outputs {
		a.Parts = append(a.Parts, o.Parts...)
	}
	return a, nil
}

// addTableSnapshots adds the snapshots that a streaming run has read, which only its checkpoints report.
func (a *Snapshot) addTableSnapshots(v barn.View) error {
	progress := a.State.Stream
	if progress == nil {
		return nil
	}
	stream, _, err := barn.Get[model.Stream](v, model.StreamKey(model.StreamPrefix, a.Spec.Herd, a.Spec.Name))
	if stream.Live && stream.Run == a.Spec.ID {
		progress = &stream.Progress
	}
	for block, total := range progress.Totals() {
		if total.Snapshot != "" {
			a.Counts[block] = total
		}
	}
	return err
}
