package lifecycle

import (
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
)

// Publication is the payload of CmdPublish.
type Publication struct {
	Run string `json:"run"`
}

// retryPublish requeues a run's failed publications, and its paused regions.
func (h Hooks) retryPublish(tx *barn.Tx, m barn.Meta, p Publication) (none, error) {
	tx.Audit(map[string]string{"run": p.Run})
	_, st, err := model.ReadRun(tx, "publish", p.Run)
	if err != nil || st.Phase != model.RunPublishing && st.Stream == nil && !tx.Has(feature.BatchBackoff) {
		return none{}, err
	}
	for i := range st.Regions {
		if r := &st.Regions[i]; st.AwaitsRetry(*r) {
			r.Phase, r.Queued, r.Paused = model.RegionPending, st.Stamp(m.Time), false
		}
	}
	return none{}, barn.Put(tx, model.StatePrefix+p.Run, st)
}

// maxOutageRetries is how many times a batch run tries a source or sink that is unavailable again. The backoffs after
// the first MaxRetries add up to eight minutes.
const maxOutageRetries = MaxRetries + 4

// isBatchOutage reports whether a batch run has failed before its commit because a source or sink is unavailable.
func (a *runAttempts) isBatchOutage(cause *model.Exit) (bool, error) {
	if classifyExit(cause) != exitSecondary || a.st.Stream != nil || a.st.Phase == model.RunPublishing || !a.tx.Has(feature.BatchBackoff) {
		return false, nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(slices.Concat(spec.ConnectorSources, spec.Sinks), func(s model.Sink) bool { return s.Block == cause.Block }), nil
}
