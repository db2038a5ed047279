package lifecycle

import (
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// Cancellation is the payload of CmdCancel.
type Cancellation struct {
	Run string `json:"run"`
}

// cancel cancels a run on request. It returns an error if the run has succeeded or failed. It also returns an error
// if the run is in the committing phase, because the work is done and only needs to be recorded.
func (h Hooks) cancel(tx *barn.Tx, m barn.Meta, p Cancellation) (none, error) {
	const op = "cancel run"
	tx.Audit(map[string]string{"run": p.Run})
	a, err := h.openRun(tx, m, op, p.Run)
	if err != nil {
		return none{}, err
	}
	switch {
	case a.st.Phase == model.RunCancelled:
		return none{}, nil
	case a.st.Final(), a.st.Phase == model.RunCommitting:
		return none{}, errs.E(errs.Conflict, op, "run %s is %s", p.Run, a.st.Phase).WithField("id")
	}
	if a.st.Abort != nil {
		return none{}, a.cancelAbort()
	}
	reason := CancelledBy(m)
	if a.st.Stranded {
		reason = a.st.Reason
	}
	if a.st.Phase == model.RunPublishing {
		reason += " while its outputs were being published; some sinks may already have their rows"
		if err := a.noteUnpublished(); err != nil {
			return none{}, err
		}
	}
	if err := a.endRun(model.RunCancelled, reason, ""); err != nil {
		return none{}, err
	}
	return none{}, a.save()
}

// CancelledBy returns the reason that is recorded for a cancellation.
func CancelledBy(m barn.Meta) string { return "cancelled by " + m.Principal }

// Failure is the payload of CmdFail. The leader proposes it when a run cannot continue, for example because its
// outputs are lost or it violates a blocking quality rule.
type Failure struct {
	Run     string           `json:"run"`
	Reason  string           `json:"reason"`
	Hint    string           `json:"hint,omitempty"`
	Quality []quality.Result `json:"quality,omitempty"`
}

func (h Hooks) failRun(tx *barn.Tx, m barn.Meta, p Failure) (none, error) {
	tx.Audit(map[string]string{"run": p.Run, "reason": p.Reason})
	a, err := h.openRun(tx, m, "fail run", p.Run)
	if err != nil || a.st.Final() || a.st.Abort != nil {
		return none{}, err
	}
	a.st.Quality = p.Quality
	if err := a.endRun(model.RunFailed, p.Reason, p.Hint); err != nil {
		return none{}, err
	}
	return none{}, a.save()
}

// keepDeadLetters makes the rows that a failed batch run has rejected its only outputs. They often explain the failure.
func (a *runAttempts) keepDeadLetters() error {
	if a.st.Phase != model.RunFailed || len(a.st.Outputs) > 0 || a.st.Stream != nil || a.st.Program != nil || !a.tx.Has(feature.FailedDeadLetters) {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	manifest, err := BuildManifest(a.tables, a.tx, a.run, &a.st)
	for _, p := range manifest.Parts {
		if p.Rows > 0 && slices.ContainsFunc(spec.Sinks, func(s model.Sink) bool { return s.Block == p.Block && s.Rejected }) {
			o := outputOf(spec, &a.st, p.Block)
			o.Parts, a.st.HasOnlyDeadLetters = append(o.Parts, p), true
		}
	}
	return err
}

// Eviction is the payload of CmdEvict, which moves a region.
type Eviction struct {
	Run    string `json:"run"`
	Region int    `json:"region"`
	Epoch  uint64 `json:"epoch"`
	Reason string `json:"why"`
}

// evict stops a region's attempt so that the region is placed again. It does not count as a failure.
func (h Hooks) evict(tx *barn.Tx, m barn.Meta, p Eviction) (none, error) {
	const op = "evict region"
	tx.Audit(map[string]string{"run": p.Run, "why": p.Reason})
	a, err := h.openRun(tx, m, op, p.Run)
	if err != nil {
		return none{}, err
	}
	if a.st.Final() || p.Region >= len(a.st.Regions) {
		return none{}, nil
	}
	r := &a.st.Regions[p.Region]
	if r.Epoch != p.Epoch || r.Phase != model.RegionPlaced && r.Phase != model.RegionRunning {
		return none{}, nil
	}
	if a.st.Program != nil || !r.Preempted { // A drain does not save a pipeline that is already being preempted. If its QOS cancels preempted runs, it is still cancelled instead of moved.
		r.LastReason, r.Moving = p.Reason, true
	}
	if err := a.stopRegion(p.Region); err != nil {
		return none{}, err
	}
	return none{}, a.save()
}

func (h Hooks) openRun(tx *barn.Tx, m barn.Meta, op, run string) (*runAttempts, error) {
	if _, _, err := h.tables.Run(tx, op, run); err != nil {
		return nil, err
	}
	return h.openAttempts(tx, m.Time, run)
}
