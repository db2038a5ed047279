package lifecycle

import (
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/plan"
)

// recordExternalWrites lets the schedules know that a run has published its sinks. A partitioned run names its interval.
func (a *runAttempts) recordExternalWrites() error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil || len(spec.ExternalWrites) == 0 {
		return err
	}
	e := metastore.Event{Time: a.now}
	if from, to, err := plan.PartitionBounds(spec.Params); err == nil && spec.Params[plan.ParamPartition] != "" {
		e.From, e.To = from, to
	}
	return metastore.RecordEvent(a.tx, spec.Herd, spec.ExternalWrites, e)
}
