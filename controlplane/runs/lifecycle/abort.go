package lifecycle

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// The slices of a run with staged sinks write to external systems before the commit. The publishers of those sinks
// later remove whatever has not been committed, so they must not start while any other slice or worker can still write.
//
// If such a run fails or is cancelled, it therefore keeps running, with State.Abort set, until its other slices are
// dead and its publishers have had their turn.

// abortPatience is how long a cancellation leaves an abort alone. A client may repeat its request, but a later one
// must be able to end a run whose publishers cannot be placed.
const abortPatience = time.Minute

// mayHaveStaged reports whether a run that is about to end may have staged output that nothing will commit.
func (a *runAttempts) mayHaveStaged() (bool, error) {
	if a.st.Program != nil || a.st.Stream != nil || a.st.Phase == model.RunPublishing {
		return false, nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return false, err
	}
	wasPlaced := func(r model.RegionState) bool {
		return model.AttemptOf(r.Epoch) > 1 || r.Phase != model.RegionPending && r.Phase != model.RegionWaiting
	}
	return len(spec.StagingPublishers(&a.st)) > 0 && slices.ContainsFunc(a.st.Regions, wasPlaced), nil
}

// beginAbort stops the run's slices, and records how the run will end.
func (a *runAttempts) beginAbort(phase, reason, hint string) error {
	a.st.Abort = &model.Abort{Phase: phase, Reason: reason, Hint: hint, Began: a.now}
	a.st.Phase = model.RunRunning
	if err := a.stopAllRegions(); err != nil {
		return err
	}
	return a.advanceAbort()
}

// advanceAbort is called whenever a region or a worker of an aborting run has ended.
func (a *runAttempts) advanceAbort() error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(a.st.Regions, func(r model.RegionState) bool { return !r.HasEnded() }) {
		return nil
	}
	if a.st.Abort.IsDiscarding {
		return a.finishAbort(spec)
	}
	if live, err := a.hasLiveWorkers(); err != nil || live {
		return err
	}
	abort := *a.st.Abort
	abort.IsDiscarding = true
	a.st.Abort = &abort
	for _, sl := range spec.StagingPublishers(&a.st) {
		r := &a.st.Regions[sl.Region]
		*r = model.RegionState{Epoch: r.Epoch}
		if err := a.requeuePublisher(sl, model.RegionPending); err != nil {
			return err
		}
	}
	return nil
}

// requeuePublisher prepares the next attempt of a publisher.
func (a *runAttempts) requeuePublisher(sl *model.SliceSpec, phase string) error {
	r := &a.st.Regions[sl.Region]
	r.Epoch, r.Phase, r.Queued = a.st.EpochAfter(r.Epoch), phase, a.st.Stamp(a.now)
	r.Moving, r.Preempted = false, false
	s, _, err := a.tables.Slice(a.tx, a.run, sl.Name)
	if err != nil {
		return err
	}
	return barn.Put(a.tx, model.SliceKey(a.run, sl.Name), s.NextAttempt(r.Epoch))
}

// regionEndedInAbort replaces retryOrFail for an aborting run.
func (a *runAttempts) regionEndedInAbort(region int, all []model.NamedSlice) error {
	r, cause := &a.st.Regions[region], causeOf(all)
	if !a.st.Abort.IsDiscarding {
		r.Phase = model.RegionCancelled
		return a.advanceAbort()
	}
	if cause != nil {
		r.LastReason = describeCause(cause, all)
	}
	if cause != nil && classifyExit(cause.Exit) != exitInfrastructure {
		r.Retries++
	}
	if r.Retries > MaxRetries || cause != nil && classifyExit(cause.Exit) == exitPermanent {
		r.Phase = model.RegionFailed
		return a.advanceAbort()
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	r.Paused = true
	return a.requeuePublisher(spec.Slice(all[0].Name), model.RegionWaiting)
}

// finishAbort ends an aborting run, whether or not its publishers have succeeded.
func (a *runAttempts) finishAbort(spec *model.Spec) error {
	abort := *a.st.Abort
	a.st.Abort = nil
	for _, sl := range spec.StagingPublishers(&a.st) {
		r := a.st.Regions[sl.Region]
		if abort.IsDiscarding && r.Phase == model.RegionDone {
			continue
		}
		a.st.StagedLeft = append(slices.Clip(a.st.StagedLeft), sl.Publish)
		abort.Reason += "; the unpublished files of sink " + sl.Publish + " could not be removed"
		if r.Phase == model.RegionFailed {
			abort.Reason += ": " + r.LastReason
		}
	}
	return a.finishRun(abort.Phase, abort.Reason, abort.Hint)
}

// cancelAbort ends a run whose abort has taken too long.
func (a *runAttempts) cancelAbort() error {
	if a.now.Sub(a.st.Abort.Began) < abortPatience {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	if err := a.finishAbort(spec); err != nil {
		return err
	}
	return a.save()
}

// noteUnpublished records the staged sinks whose commit is being given up. Their files are not discarded, because
// the commit may have taken effect.
func (a *runAttempts) noteUnpublished() error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	for _, sl := range spec.StagingPublishers(&a.st) {
		if a.st.Regions[sl.Region].Phase != model.RegionDone {
			a.st.StagedLeft = append(slices.Clip(a.st.StagedLeft), sl.Publish)
		}
	}
	return nil
}

// hasLiveWorkers reports whether a worker of the run may still be running.
func (a *runAttempts) hasLiveWorkers() (bool, error) {
	if a.st.Scaling == nil {
		return false, nil
	}
	workers, err := a.tables.Workers(a.tx, a.run)
	return slices.ContainsFunc(workers, func(w model.NamedSlice) bool { return w.Phase != model.SliceExited }), err
}

// advanceRun moves a run on to its next phase, if the regions and the workers that it waits for have ended.
func (a *runAttempts) advanceRun() error {
	switch {
	case a.st.Abort != nil:
		return a.advanceAbort()
	case a.st.Phase == model.RunPublishing && slices.ContainsFunc(a.st.Regions, hasFailed):
		return a.failPublishing()
	case slices.ContainsFunc(a.st.Regions, func(r model.RegionState) bool { return r.Phase != model.RegionDone }):
		return nil
	case a.st.Phase == model.RunPublishing:
		a.st.Phase, a.st.Reason, a.st.Hint, a.st.Ended = model.RunSucceeded, "", "", a.now
		return cmp.Or(a.dropManifests(), a.recordExternalWrites(), a.traceRun())
	}
	if stages, err := a.mayHaveStaged(); err != nil {
		return err
	} else if stages {
		if live, err := a.hasLiveWorkers(); err != nil || live {
			return err
		}
	}
	a.st.Phase, a.st.Committing = model.RunCommitting, a.st.Stamp(a.now)
	return nil
}

// advanceAfterWorker is called when a worker has exited. Only a run with staged sinks waits for that.
func (a *runAttempts) advanceAfterWorker() error {
	if a.st.Phase != model.RunRunning {
		return nil
	}
	return a.advanceRun()
}
