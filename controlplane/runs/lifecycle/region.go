package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/slicechan"
)

// MaxRetries is how many failed attempts of a region that count its run survives.
const MaxRetries = 3

// attempts changes the attempts of one run inside a handler. It is the run's state
// machine; every command that touches attempts goes through it.
//
// The life of a region: pending → placed → running → done. A failed slice, a drain or a
// cancellation makes it stopping: its slices are no longer wanted (Placed.Stop), and it
// stays so until every one is known to be dead. Then it is pending again with the next
// epoch, or failed, or cancelled. The epoch grows only when nothing of the old one can run:
// growing it earlier was rejected, because a placement could then start beside a slice
// that is still being killed.
type attempts struct {
	tx  *barn.Tx
	now time.Time
	run string
	st  model.State

	tables *model.Cache
	hooks  *Hooks

	requeued []model.NamedSlice // the attempt of a program that has just ended, if another follows
	changed  bool               // for openRuns: it is to be saved
}

func (h Hooks) openAttempts(tx *barn.Tx, now time.Time, run string) (*attempts, error) {
	st, err := h.tables.State(tx, run)
	return h.attemptsOf(tx, now, run, st), err
}

func (h Hooks) attemptsOf(tx *barn.Tx, now time.Time, run string, st model.State) *attempts {
	return &attempts{tx: tx, now: now, run: run, st: st, tables: h.tables, hooks: &h}
}

// openRuns are the runs that one command changes, each read and written once: an entry may be
// about a hundred slices of one.
type openRuns struct {
	h     Hooks
	tx    *barn.Tx
	now   time.Time
	byRun map[string]*attempts
	order []*attempts
}

func (o *openRuns) get(run string) (*attempts, error) {
	if a := o.byRun[run]; a != nil {
		return a, nil
	}
	a, err := o.h.openAttempts(o.tx, o.now, run)
	if err != nil {
		return nil, err
	}
	if o.byRun == nil {
		o.byRun = map[string]*attempts{}
	}
	o.byRun[run] = a
	o.order = append(o.order, a)
	return a, nil
}

// save writes those that changed, in the order in which they were opened.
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

// slicesOf loads the slices of one region, by name.
func (a *attempts) slicesOf(region int) ([]model.NamedSlice, error) {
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

// save writes the run's state back. A final run leaves the index of live ones.
func (a *attempts) save() error {
	if a.st.Final() {
		a.tx.Delete(model.LivePrefix + a.run)
		if err := a.hooks.leaveStream(a.tx, a.now, a.run, &a.st); err != nil {
			return err
		}
	}
	if err := model.Put(a.tx, model.StatePrefix+a.run, a.st); err != nil {
		return err
	}
	if err := a.hooks.tellDependents(a.tx, a.now, a.run, &a.st); err != nil {
		return err
	}
	return a.reportProgram()
}

// exited records an attempt's end, gives back what it held, and moves its region on. The
// caller checked that s is the present attempt, and has not exited before.
func (a *attempts) exited(name string, s model.SliceState, ended time.Time, exit model.Exit, parts []model.Part) error {
	exit, err := a.withParts(exit, parts)
	if err != nil {
		return err
	}
	s.Phase, s.Ended, s.Exit, s.Detail = model.SliceExited, ended, &exit, ""
	if exit.Reason == model.ExitSuccess && !a.st.Final() {
		s.Parts = parts
		for _, p := range parts {
			artifacts.Ref(a.tx, p.Digest, a.run)
		}
		a.refused(parts)
	}
	if err := a.traceAttempt(name, &s); err != nil {
		return err
	}
	if err := model.Put(a.tx, model.SliceKey(a.run, name), s); err != nil {
		return err
	}
	p, err := releasePlace(a.tx, s.Node, a.run, name)
	if err != nil {
		return err
	}
	if err := a.account(name, s, p); err != nil {
		return err
	}
	return a.settle(s.Region)
}

// refused adds the rows that a publication left out to the outputs of the run.
func (a *attempts) refused(parts []model.Part) {
	if a.st.Phase != model.RunPublishing {
		return // the commit lists the parts
	}
	for _, p := range parts {
		i := slices.IndexFunc(a.st.Outputs, func(o model.Output) bool { return o.Block == p.Block })
		if i >= 0 && p.Rows > 0 {
			a.st.Outputs[i].Parts = append(slices.Clip(a.st.Outputs[i].Parts), p)
		}
	}
}

// withParts is exit, or a loss where a part of a success is no longer registered: the agent
// found it stored by an earlier run, and it was collected before this could refer to it.
func (a *attempts) withParts(exit model.Exit, parts []model.Part) (model.Exit, error) {
	if exit.Reason != model.ExitSuccess || a.st.Final() {
		return exit, nil
	}
	for _, p := range parts {
		_, ok, err := artifacts.Lookup(a.tx, p.Digest)
		if err != nil {
			return exit, err
		}
		if !ok {
			return model.Exit{Reason: model.ExitLost, Message: "part " + p.Digest + " of " + p.Block + " was collected before it was recorded"}, nil
		}
	}
	return exit, nil
}

// settle moves a region on after one of its slices changed.
func (a *attempts) settle(region int) error {
	r := &a.st.Regions[region]
	all, err := a.slicesOf(region)
	if err != nil {
		return err
	}
	alive, failed, started := 0, false, 0
	for _, s := range all {
		switch s.Phase {
		case model.SliceExited:
			failed = failed || s.Exit.Reason != model.ExitSuccess
			started++
		case model.SliceRunning:
			started++
			alive++
		default:
			alive++
		}
	}
	switch {
	case r.Phase == model.RegionPlaced && started == len(all):
		r.Phase = model.RegionRunning
	case r.Phase != model.RegionPlaced && r.Phase != model.RegionRunning && r.Phase != model.RegionStopping:
		return nil
	}
	if a.st.Phase == model.RunPending && started > 0 {
		a.st.Phase, a.st.Started = model.RunRunning, a.now
	}
	if alive == 0 {
		if err := a.countUse(region, -1); err != nil {
			return err
		}
	}
	if a.st.Program != nil {
		return a.settleProgram(all, alive, failed)
	}
	if failed && r.Phase != model.RegionStopping {
		if err := a.stop(region); err != nil {
			return err
		}
	}
	if alive > 0 {
		return nil
	}
	if !failed && r.Phase != model.RegionStopping {
		if r.Phase = model.RegionDone; r.Preempted { // it has finished within its grace time
			r.Last, r.Preempted, r.Moving = "", false, false
		}
		if err := a.proceed(); err != nil {
			return err
		}
		switch {
		case slices.ContainsFunc(a.st.Regions, func(r model.RegionState) bool { return r.Phase != model.RegionDone }):
		case a.st.Phase == model.RunPublishing:
			a.st.Phase, a.st.Reason, a.st.Hint, a.st.Ended = model.RunSucceeded, "", "", a.now
			return a.traceRun()
		default:
			a.st.Phase, a.st.Committing = model.RunCommitting, a.st.Stamp(a.now)
		}
		return nil
	}
	return a.buried(region, all)
}

// proceed lets the regions be placed whose sources are listed.
func (a *attempts) proceed() error {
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

// stop tells every living slice of a region to end. Slices that were never placed end at
// once: settle must follow where there may be none living.
func (a *attempts) stop(region int) error {
	a.st.Regions[region].Phase = model.RegionStopping
	return a.changePlaces(region, func(p *model.Placed) {
		if p.Stop = true; p.Program || p.Started > 0 {
			p.Leaves = a.now.Unix()
		}
	})
}

// changePlaces changes the places of a region's living slices that were not told to stop.
func (a *attempts) changePlaces(region int, change func(*model.Placed)) error {
	all, err := a.slicesOf(region)
	if err != nil {
		return err
	}
	for _, s := range all {
		if s.Phase == model.SliceExited || s.Phase == model.SlicePending {
			continue
		}
		key := model.PlacedKey(s.Node, a.run, s.Name)
		p, ok, err := model.Get[model.Placed](a.tx, key)
		if err != nil {
			return err
		}
		if ok && !p.Stop {
			change(&p)
			if err := model.Put(a.tx, key, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// buried decides what follows an attempt that has wholly ended without success.
func (a *attempts) buried(region int, all []model.NamedSlice) error {
	r := &a.st.Regions[region]
	if a.st.Final() {
		r.Phase = model.RegionCancelled
		if a.st.Phase == model.RunFailed && causeOf(all) != nil {
			r.Phase = model.RegionFailed
		}
		return nil
	}
	if a.st.Program != nil {
		if e := programExit(all); !r.Moving && (r.Preempted || !a.programStartsAgain(e)) {
			r.Phase = model.RegionFailed
			return a.end(model.RunFailed, r.Last, e.Hint)
		}
		a.requeued = all
	} else if r.Preempted && !r.Moving {
		r.Phase = model.RegionFailed
		return a.end(model.RunFailed, r.Last, "its QOS cancels what is preempted: run it again, or choose another --qos")
	} else if c := causeOf(all); c != nil && !(r.Moving && (verdict(c.Exit) == consequence || a.st.Stream != nil)) {
		// Of slices that are moved, one may feel the end of its neighbour before its own, or miss a checkpoint that was rewritten.
		r.Last = fmt.Sprintf("slice %s: %s", c.Name, describe(c.Exit))
		if a.forgive(r, c); verdict(c.Exit) != infrastructure {
			r.Retries++
		}
		if a.st.Phase == model.RunPublishing { // it is tried until it succeeds, or somebody gives it up
			a.st.Reason, a.st.Hint = "not published yet: "+r.Last, c.Exit.Hint
		} else if a.st.Stream != nil && verdict(c.Exit) == consequence { // An outage of another system ends no endless run.
			r.Paused = r.Retries > MaxRetries
		} else if verdict(c.Exit) == permanent || r.Retries > MaxRetries {
			r.Phase = model.RegionFailed
			return a.end(model.RunFailed, r.Last, c.Exit.Hint)
		}
	}
	r.Epoch++
	r.Phase, r.Moving, r.Preempted, r.Queued = model.RegionPending, false, false, a.st.Stamp(a.now)
	if a.st.Phase == model.RunPublishing || a.st.Held || r.Paused {
		r.Phase = model.RegionWaiting // until the leader says that it is time (publisher), or it is released
	}
	for _, s := range all {
		for _, p := range s.Parts {
			artifacts.Unref(a.tx, p.Digest, a.run)
		}
		if err := model.Put(a.tx, model.SliceKey(a.run, s.Name), s.Again(r.Epoch)); err != nil {
			return err
		}
	}
	return a.keepParts()
}

// end makes the run final without success and stops what is left of it.
func (a *attempts) end(phase, reason, hint string) error {
	a.st.Phase, a.st.Reason, a.st.Hint, a.st.Ended = phase, reason, hint, a.now
	if err := a.stopWaiting(); err != nil {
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
	for i := range a.st.Regions {
		switch a.st.Regions[i].Phase {
		case model.RegionPending, model.RegionWaiting:
			a.st.Regions[i].Phase = model.RegionCancelled
		case model.RegionPlaced, model.RegionRunning:
			if err := a.stop(i); err != nil {
				return err
			}
		}
	}
	if len(a.st.Outputs) > 0 {
		return nil // they were committed, and stay
	}
	return a.dropParts()
}

// keepParts restores references that another slice's equal part shared with a dropped one.
func (a *attempts) keepParts() error {
	all, err := a.tables.AllSlices(a.tx, a.run)
	if err != nil {
		return err
	}
	for _, s := range all {
		for _, p := range s.Parts {
			artifacts.Ref(a.tx, p.Digest, a.run)
		}
	}
	return a.keepInputs()
}

// dropParts takes back the references to parts that no commit will name.
func (a *attempts) dropParts() error {
	all, err := a.tables.AllSlices(a.tx, a.run)
	if err != nil {
		return err
	}
	for _, s := range all {
		for _, p := range s.Parts {
			artifacts.Unref(a.tx, p.Digest, a.run)
		}
	}
	return a.keepInputs()
}

// keepInputs restores the references of the submission: an output may equal an input.
func (a *attempts) keepInputs() error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	refInputs(a.tx, spec)
	return nil
}

func refInputs(tx *barn.Tx, s *model.Spec) {
	if s.Program != nil {
		return
	}
	artifacts.Ref(tx, s.BundleDigest, s.ID)
	for _, in := range s.Inputs {
		artifacts.Ref(tx, in.Digest, s.ID)
	}
}

// A verdict on an exit says what an attempt that it ended means for the run.
type verdictKind int

const (
	permanent      verdictKind = iota // it would fail again: the run fails
	counted                           // it may succeed next time; counts as a retry
	infrastructure                    // a machine's failure: tried again, uncounted
	consequence                       // of another slice's end: says nothing by itself
)

func verdict(e *model.Exit) verdictKind {
	switch e.Reason {
	case model.ExitLost, model.ExitFenced:
		return infrastructure
	case model.ExitKilled:
		return consequence
	case model.ExitTimeLimit:
		return permanent
	}
	switch e.Kind {
	case "invalid", "unimplemented", "not_found", "denied":
		return permanent
	}
	if slicechan.OfPeer(e.Kind) {
		// Where nothing else explains the end, it counts: see causeOf.
		return consequence
	}
	return counted
}

// causeOf finds the exit that ended an attempt: the gravest verdict, and among equals the
// first to end. nil: no slice failed (a drain, a cancellation). A slice that was killed
// after its region was told to stop is no cause; one that failed for want of a neighbour
// is, if there is no other.
func causeOf(all []model.NamedSlice) *model.NamedSlice {
	var best *model.NamedSlice
	for i := range all {
		s := &all[i]
		if s.Exit == nil || s.Exit.Reason == model.ExitSuccess || s.Exit.Reason == model.ExitKilled {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(verdict(s.Exit), verdict(best.Exit)), s.Ended.Compare(best.Ended)) < 0 {
			best = s
		}
	}
	if best != nil && verdict(best.Exit) == counted {
		// A lost machine explains a counted failure beside it better than the reverse.
		for i := range all {
			if e := all[i].Exit; e != nil && verdict(e) == infrastructure {
				return &all[i]
			}
		}
	}
	return best
}

// describe says in words how an attempt ended.
func describe(e *model.Exit) string {
	var s string
	switch e.Reason {
	case "exit":
		s = fmt.Sprintf("exit code %d", e.Code)
	case "signal":
		s = fmt.Sprintf("killed by signal %d", e.Signal)
	case "oom":
		s = "out of memory"
	case model.ExitTimeLimit:
		s = "time limit reached"
	case "pids_limit":
		s = "too many processes"
	case "launch_failed":
		s = "could not be launched"
	case model.ExitLost:
		s = "its node was lost"
	case model.ExitFenced:
		s = "its node lost the control plane"
	default:
		s = e.Reason
	}
	if e.Block != "" {
		s += ", block " + e.Block
	}
	if e.Message != "" {
		s += ": " + e.Message
	}
	return s
}

// takePlace and releasePlace keep /placed and the herd's sum in step; nothing else writes
// either.
func takePlace(tx *barn.Tx, node, run, slice string, p model.Placed) error {
	used, _, err := model.Get[scheduler.Resources](tx, model.HerdUsedPrefix+p.Herd)
	if err != nil {
		return err
	}
	if err := model.Put(tx, model.HerdUsedPrefix+p.Herd, used.Plus(p.Needs)); err != nil {
		return err
	}
	return model.Put(tx, model.PlacedKey(node, run, slice), p)
}

func releasePlace(tx *barn.Tx, node, run, slice string) (model.Placed, error) {
	key := model.PlacedKey(node, run, slice)
	p, ok, err := model.Get[model.Placed](tx, key)
	if err != nil || !ok {
		return p, err
	}
	used, _, err := model.Get[scheduler.Resources](tx, model.HerdUsedPrefix+p.Herd)
	if err != nil {
		return p, err
	}
	tx.Delete(key)
	if used = used.Minus(p.Needs); used == (scheduler.Resources{}) {
		tx.Delete(model.HerdUsedPrefix + p.Herd)
		return p, nil
	}
	return p, model.Put(tx, model.HerdUsedPrefix+p.Herd, used)
}
