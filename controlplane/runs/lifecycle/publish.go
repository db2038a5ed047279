package lifecycle

import (
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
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

// hasLostStaging reports whether a publisher has found its sink's staged files gone, and the cluster has no copy.
func (a *runAttempts) hasLostStaging(cause *model.Exit) (bool, error) {
	if a.st.Phase != model.RunPublishing || cause.Kind != errs.NotFound.String() || !a.tx.Has(feature.LostStaging) {
		return false, nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return false, err
	}
	return spec.IsStaged(cause.Block), nil
}

func hasFailed(r model.RegionState) bool { return r.Phase == model.RegionFailed }

// failPublishing ends a run that has lost the rows of a sink. It lets the other publishers finish first, because
// stopping them could leave their sinks half written.
func (a *runAttempts) failPublishing() error {
	failed := a.st.Regions[slices.IndexFunc(a.st.Regions, hasFailed)]
	reason := "not published: " + failed.LastReason
	if slices.ContainsFunc(a.st.Regions, func(r model.RegionState) bool { return !r.HasEnded() }) {
		a.st.Reason = reason
		return nil
	}
	if err := a.noteUnpublished(); err != nil {
		return err
	}
	return a.finishRun(model.RunFailed, reason, "run the pipeline again; its other sinks, if any, already have their rows")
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
