package lifecycle

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicechan"
)

// MaxRetries is how many times a region is retried before its run fails. Infrastructure failures do not count.
const MaxRetries = 3

// runAttempts is the state machine of one run, opened for the duration of a command handler. Every command that
// changes attempts goes through it.
//
// A region normally moves through pending → placed → running → done. A slice failure, a drain or a
// cancellation moves it to stopping, and its slices are marked with Placed.Stop. The region stays in that phase
// until every slice is known to be dead: its exit was reported, its node rebooted, or its node's lease expired. The
// region then becomes pending with the next epoch, or failed, or cancelled.
//
// The invariant is that the epoch is incremented only when no slice of the old epoch can still run. Incrementing it
// as soon as a slice fails was rejected, because the new attempt could then start while an old slice is still being
// killed.
type runAttempts struct {
	tx  *barn.Tx
	now time.Time
	run string
	st  model.State

	tables *model.Cache
	hooks  *Hooks

	requeued []model.NamedSlice // a program's attempt that has just ended, if another attempt follows
	changed  bool               // openRuns.save must write this run
}

func (h Hooks) openAttempts(tx *barn.Tx, now time.Time, run string) (*runAttempts, error) {
	st, err := h.tables.State(tx, run)
	return h.attemptsOf(tx, now, run, st), err
}

func (h Hooks) attemptsOf(tx *barn.Tx, now time.Time, run string, st model.State) *runAttempts {
	return &runAttempts{tx: tx, now: now, run: run, st: st, tables: h.tables, hooks: &h}
}

// openRuns holds the runs that one command changes, so that each is read and written only once. A single entry may
// update a hundred slices of the same run.
type openRuns struct {
	h     Hooks
	tx    *barn.Tx
	now   time.Time
	byRun map[string]*runAttempts
	order []*runAttempts
}

func (o *openRuns) get(run string) (*runAttempts, error) {
	if a := o.byRun[run]; a != nil {
		return a, nil
	}
	a, err := o.h.openAttempts(o.tx, o.now, run)
	if err != nil {
		return nil, err
	}
	mapsx.Set(&o.byRun, run, a)
	o.order = append(o.order, a)
	return a, nil
}

// save writes the changed runs in the order in which they were opened.
func (o *openRuns) save() error {
	for _, a := range o.order {
		if !a.changed {
			continue
		}
		if err := a.save(); err != nil {
			return err
		}
	}
	return nil
}

// slicesOf loads the slices of one region, sorted by name.
func (a *runAttempts) slicesOf(region int) ([]model.NamedSlice, error) {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return nil, err
	}
	var out []model.NamedSlice
	for i := range spec.Slices {
		sl := &spec.Slices[i]
		if sl.Region != region {
			continue
		}
		s, ok, err := a.tables.Slice(a.tx, a.run, sl.Name)
		if err != nil {
			return nil, err
		}
		if ok {
			out = append(out, model.NamedSlice{Name: sl.Name, SliceState: s})
		}
	}
	slices.SortFunc(out, func(x, y model.NamedSlice) int { return cmp.Compare(x.Name, y.Name) })
	return out, nil
}

// save writes the run's state. A finished run is removed from the index of live runs.
func (a *runAttempts) save() error {
	if a.st.Final() {
		a.tx.Delete(model.LivePrefix + a.run)
		if err := a.hooks.releaseStream(a.tx, a.now, a.run, &a.st); err != nil {
			return err
		}
	}
	if err := barn.Put(a.tx, model.StatePrefix+a.run, a.st); err != nil {
		return err
	}
	if err := a.hooks.notifyDependents(a.tx, a.now, a.run, &a.st); err != nil {
		return err
	}
	return a.reportProgram()
}

// recordExit records the exit of a slice's attempt, releases its resources and updates its region. The caller must
// have checked that s is the current attempt and has not already exited.
func (a *runAttempts) recordExit(name string, s model.SliceState, ended time.Time, exit model.Exit, parts []model.Part) error {
	exit, err := a.checkParts(exit, parts)
	if err != nil {
		return err
	}
	if exit.Reason == model.ExitLost { // Its parts are not verified.
		parts = nil
	}
	s.Phase, s.Ended, s.Exit, s.Detail = model.SliceExited, ended, &exit, ""
	mayHaveDeadLetters := a.st.Phase != model.RunPublishing && a.tx.Has(feature.FailedDeadLetters)
	if (exit.Reason == model.ExitSuccess || mayHaveDeadLetters) && !a.st.Final() {
		s.Parts = parts
		for _, p := range parts {
			artifacts.Ref(a.tx, p.Digest, a.run)
		}
		a.addRefusedRows(parts)
	}
	if err := a.traceAttempt(name, &s); err != nil {
		return err
	}
	if err := barn.Put(a.tx, model.SliceKey(a.run, name), s); err != nil {
		return err
	}
	p, err := removePlacement(a.tx, s.Node, a.run, name)
	if err != nil {
		return err
	}
	end, err := a.accountedEnd(&s)
	if err != nil {
		return err
	}
	if err := cmp.Or(a.stopCharging(name, &p, end), a.reportSliceEnded(name, s, p)); err != nil {
		return err
	}
	if err := a.recordExhaustion(&s); err != nil {
		return err
	}
	if s.Role == slicechan.RoleWorker {
		if err := a.workerExited(&s); err != nil {
			return err
		}
		return a.advanceAfterWorker()
	}
	if s.Role == slicechan.RoleCoordinator {
		if err := a.releaseWorkers(s.Region, exit.Reason != model.ExitSuccess); err != nil {
			return err
		}
	}
	return a.updateRegion(s.Region)
}

// addRefusedRows adds a publisher's dead-letter parts to the run's outputs. The parts hold the rows that the
// external system refused.
func (a *runAttempts) addRefusedRows(parts []model.Part) {
	if a.st.Phase != model.RunPublishing {
		return // before the commit, the manifest lists the parts
	}
	for _, p := range parts {
		i := slices.IndexFunc(a.st.Outputs, func(o model.Output) bool { return o.Block == p.Block })
		if i >= 0 && p.Rows > 0 {
			a.st.Outputs[i].Parts = append(slices.Clip(a.st.Outputs[i].Parts), p)
		}
	}
}

// checkParts turns a successful exit into ExitLost if one of its parts is no longer registered, or lacks the hold that it
// needs. It returns any other exit unchanged.
//
// An agent does not upload a part if an earlier run has already stored the same content. That blob can be
// garbage-collected before this run references it, and the part is then missing.
func (a *runAttempts) checkParts(exit model.Exit, parts []model.Part) (model.Exit, error) {
	if exit.Reason != model.ExitSuccess || a.st.Final() {
		return exit, nil
	}
	for _, p := range parts {
		blob, ok, err := artifacts.Lookup(a.tx, p.Digest)
		if err != nil {
			return exit, err
		}
		if p.Held && (!a.isHeld(p) || blob.Size != p.Bytes) {
			return model.Exit{Reason: model.ExitLost, Message: "no node has stored part " + p.Digest + " of " + p.Block + " for this run"}, nil
		}
		if !ok {
			return model.Exit{Reason: model.ExitLost, Message: "part " + p.Digest + " of " + p.Block + " was garbage-collected before it was recorded"}, nil
		}
	}
	return exit, nil
}

// updateRegion advances a region's phase, and the run's, after one of the region's slices changed.
func (a *runAttempts) updateRegion(region int) error {
	r := &a.st.Regions[region]
	all, err := a.slicesOf(region)
	if err != nil {
		return err
	}
	alive, failed, started, members := 0, false, 0, 0
	for _, s := range all {
		switch {
		case s.Host != "": // its host counts for it
			members++
		case s.Phase == model.SliceExited:
			failed = failed || s.Exit.Reason != model.ExitSuccess
			started++
		case s.Phase == model.SliceRunning:
			started++
			alive++
		default:
			alive++
		}
	}
	switch {
	case r.Phase == model.RegionPlaced && started+members == len(all):
		r.Phase = model.RegionRunning
	case r.Phase != model.RegionPlaced && r.Phase != model.RegionRunning && r.Phase != model.RegionStopping:
		return nil
	}
	if a.st.Phase == model.RunPending && started > 0 {
		a.st.Phase, a.st.Started = model.RunRunning, a.now
	}
	if alive == 0 && r.Suspended {
		r.Suspended = false
	} else if alive == 0 {
		if err := a.countUse(region, -1); err != nil {
			return err
		}
	}
	if a.st.Program != nil {
		return a.updateProgram(all, alive, failed)
	}
	if (failed || a.awaitsResize(all)) && r.Phase != model.RegionStopping {
		if err := a.releaseWorkers(region, true); err != nil {
			return err
		}
		if err := a.stopSlices(region); err != nil {
			return err
		}
	}
	if alive > 0 {
		return nil
	}
	if !failed && r.Phase != model.RegionStopping {
		r.Phase = model.RegionDone
		if r.Preempted { // it finished within its grace period
			r.LastReason, r.Preempted, r.Moving = "", false, false
		}
		if err := a.unblockRegions(); err != nil {
			return err
		}
		return a.advanceRun()
	}
	if a.st.Abort != nil {
		return a.regionEndedInAbort(region, all)
	}
	return a.retryOrFail(region, all)
}

// unblockRegions queues the regions that were waiting for source listings, if all of their listings are now done.
func (a *runAttempts) unblockRegions() error {
	if !slices.ContainsFunc(a.st.Regions, func(r model.RegionState) bool { return r.Phase == model.RegionWaiting }) || a.st.Phase == model.RunPublishing {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	for i := range a.st.Regions {
		r := &a.st.Regions[i]
		if r.Phase != model.RegionWaiting || r.Paused || slices.ContainsFunc(spec.Slices, func(sl model.SliceSpec) bool {
			return sl.Region == i && slices.ContainsFunc(sl.Listed, func(source string) bool {
				return a.st.Regions[spec.Lister(source).Region].Phase != model.RegionDone
			})
		}) {
			continue
		}
		r.Phase, r.Queued = model.RegionPending, a.st.Stamp(a.now)
	}
	return nil
}

// stopRegion tells every live slice of a region to stop. If the region has no live slices, no exit will be reported
// to advance its phase. The caller must therefore call updateRegion afterwards if that is possible.
func (a *runAttempts) stopRegion(region int) error {
	if err := a.releaseWorkers(region, false); err != nil {
		return err
	}
	return a.stopSlices(region)
}

// stopSlices is like stopRegion, but leaves the region's workers alone.
func (a *runAttempts) stopSlices(region int) error {
	a.st.Regions[region].Phase = model.RegionStopping
	return a.updatePlacements(region, func(p *model.Placed) {
		p.Stop = true
		if p.Program || p.Started > 0 {
			p.StopAt = a.now.Unix()
		}
	})
}

// updatePlacements applies change to the placement of each live slice of a region that has not been told to stop.
func (a *runAttempts) updatePlacements(region int, change func(*model.Placed)) error {
	all, err := a.slicesOf(region)
	if err != nil {
		return err
	}
	for _, s := range all {
		if s.Phase == model.SliceExited || s.Phase == model.SlicePending {
			continue
		}
		key := model.PlacedKey(s.Node, a.run, s.Name)
		p, ok, err := barn.Get[model.Placed](a.tx, key)
		if err != nil {
			return err
		}
		if ok && !p.Stop {
			change(&p)
			if err := barn.Put(a.tx, key, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// retryOrFail handles an unsuccessful attempt whose slices are all dead. It either prepares the region's next epoch
// or ends the region.
func (a *runAttempts) retryOrFail(region int, all []model.NamedSlice) error {
	r := &a.st.Regions[region]
	if a.st.Final() {
		r.Phase = model.RegionCancelled
		if a.st.Phase == model.RunFailed && causeOf(all) != nil {
			r.Phase = model.RegionFailed
		}
		return nil
	}
	relisted := false
	if a.st.Program != nil {
		if e := programExit(all); !r.Moving && (r.Preempted || !a.shouldRestartProgram(e)) {
			r.Phase = model.RegionFailed
			return a.endRun(model.RunFailed, r.LastReason, e.Hint)
		}
		a.requeued = all
	} else if r.Preempted && !r.Moving {
		r.Phase = model.RegionFailed
		return a.endRun(model.RunFailed, r.LastReason, preemptionHint(a.tx, r.LastReason))
	} else if c := causeOf(all); c != nil && a.awaitsResize(all) && classifyExit(c.Exit) == exitSecondary {
		// The slice has lost its edge to the slice that asked to be resized.
	} else if undivided, err := a.retryUndivided(c); err != nil {
		return err
	} else if undivided {
		r.LastReason = describeCause(c, all)
	} else if c != nil && !(r.Moving && (classifyExit(c.Exit) == exitSecondary || a.st.Stream != nil)) {
		// The condition above ignores failures that were caused by moving the region. During a move, a slice may
		// fail because its peer was stopped first, or because the checkpoint that it needs was rewritten.
		r.LastReason = describeCause(c, all)
		a.resetRetriesIfStable(r, c)
		outage, err := a.isBatchOutage(c.Exit)
		if err != nil {
			return err
		}
		if outage {
			r.Outages++
		} else if classifyExit(c.Exit) != exitInfrastructure {
			r.Retries++
		}
		if relisted, err = a.relistIfStale(c, r.Retries); err != nil {
			return err
		}
		if lost, err := a.hasLostStaging(c.Exit); err != nil {
			return err
		} else if lost {
			r.Phase = model.RegionFailed
			return a.advanceRun()
		}
		if a.st.Phase == model.RunPublishing && classifyExit(c.Exit) == exitPermanent {
			if err := a.publishFromCopy(c.Name); err != nil {
				return err
			}
		}
		if a.st.Phase == model.RunPublishing { // publishing is retried until it succeeds or the run is cancelled
			a.st.Reason, a.st.Hint = "not published yet: "+r.LastReason, c.Exit.Hint
		} else if a.st.Stream != nil && classifyExit(c.Exit) == exitSecondary { // An outage of an external system never fails a streaming run.
			r.Paused = r.Retries > MaxRetries
		} else if outage && r.Outages <= maxOutageRetries {
			r.Paused = r.Outages > MaxRetries
		} else if outage || classifyExit(c.Exit) == exitPermanent && !relisted || r.Retries > MaxRetries {
			r.Phase = model.RegionFailed
			return a.endRun(model.RunFailed, r.LastReason, c.Exit.Hint)
		}
	}
	r.Epoch = a.st.EpochAfter(r.Epoch)
	r.Phase, r.Moving, r.Preempted, r.Queued = model.RegionPending, false, false, a.st.Stamp(a.now)
	if a.st.Phase == model.RunPublishing || a.st.Held || r.Paused || relisted {
		r.Phase = model.RegionWaiting // until the leader proposes CmdPublish, the hold is released or the listings are done
	}
	for _, s := range all {
		for _, p := range s.Parts {
			artifacts.Unref(a.tx, p.Digest, a.run)
		}
		if err := barn.Put(a.tx, model.SliceKey(a.run, s.Name), s.NextAttempt(r.Epoch)); err != nil {
			return err
		}
	}
	if err := a.releaseWorkers(region, continuesWork(r, all)); err != nil {
		return err
	}
	if err := a.undivide(); err != nil {
		return err
	}
	return a.restorePartRefs()
}

// endRun fails or cancels the run, once its staged output has been discarded.
func (a *runAttempts) endRun(phase, reason, hint string) error {
	if a.st.Abort != nil {
		return nil // The first cause stands.
	}
	stages, err := a.mayHaveStaged()
	if err != nil {
		return err
	}
	if stages {
		return a.beginAbort(phase, reason, hint)
	}
	return a.finishRun(phase, reason, hint)
}

// finishRun marks the run as failed or cancelled and stops its remaining slices.
func (a *runAttempts) finishRun(phase, reason, hint string) error {
	a.st.Phase, a.st.Reason, a.st.Hint, a.st.Ended = phase, reason, hint, a.now
	if err := a.keepDeadLetters(); err != nil {
		return err
	}
	if err := a.clearDependencies(); err != nil {
		return err
	}
	if err := a.traceRun(); err != nil {
		return err
	}
	if phase == model.RunFailed && a.hooks.Failed != nil {
		spec, err := a.tables.Spec(a.tx, a.run)
		if err != nil {
			return err
		}
		if err := a.hooks.Failed(a.tx, spec, &a.st); err != nil {
			return err
		}
	}
	if err := a.stopAllRegions(); err != nil {
		return err
	}
	if a.st.HasCommitted() {
		return a.dropManifests() // committed outputs are kept
	}
	return a.dropPartRefs()
}

func (a *runAttempts) stopAllRegions() error {
	for i := range a.st.Regions {
		switch a.st.Regions[i].Phase {
		case model.RegionPending, model.RegionWaiting:
			a.st.Regions[i].Phase = model.RegionCancelled
		case model.RegionPlaced, model.RegionRunning:
			if err := a.stopSlices(i); err != nil {
				return err
			}
		}
	}
	return a.stopWorkers()
}
