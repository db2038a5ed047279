package lifecycle

import (
	"errors"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// ProgramStatus is what Hooks.Program is told after each change of a program's run.
type ProgramStatus struct {
	model.Program
	Now     time.Time
	Run     *model.State
	Attempt Attempt // the present one
	// Requeued is the attempt that this entry has ended, if another follows it.
	Requeued *Attempt
}

// Attempt sums up the slices of one attempt of a program.
type Attempt struct {
	Epoch     uint64
	Nodes     []string // in the order of the slices; nil without a place
	Addresses []string
	Exit      *model.Exit // the one that decides; nil unless all slices have ended
	Usage     model.Usage
}

func attemptOf(all []model.NamedSlice) *Attempt {
	a, ended := &Attempt{Epoch: all[0].Epoch}, 0
	for _, s := range all {
		if s.Node != "" {
			a.Nodes, a.Addresses = append(a.Nodes, s.Node), append(a.Addresses, s.Address)
		}
		if e := s.Exit; e != nil {
			ended++
			a.Usage = model.Usage{UserMicros: a.Usage.UserMicros + e.Usage.UserMicros, SystemMicros: a.Usage.SystemMicros + e.Usage.SystemMicros, PeakMemory: max(a.Usage.PeakMemory, e.Usage.PeakMemory)}
		}
	}
	if ended == len(all) {
		a.Exit = programExit(all)
	}
	return a
}

// AttemptOf returns the present attempt of a program's run.
func AttemptOf(r model.Reader, run string) (*Attempt, error) {
	all, err := model.SliceStates(r, run, 0)
	if err == nil && len(all) == 0 {
		err = model.NoRun("read attempt", run)
	}
	if err != nil {
		return nil, err
	}
	return attemptOf(all), nil
}

// programExit returns the exit that decides about an attempt whose slices have all ended. That is the script's, unless a
// slice ran out of memory, or the script did not succeed and another slice explains why.
func programExit(all []model.NamedSlice) *model.Exit {
	script := all[0].Exit
	weight := func(e *model.Exit) int {
		switch {
		case e.Reason == "oom":
			return 6
		case e == script && (e.Reason == model.ExitSuccess || e.Reason == model.ExitTimeLimit):
			return 5
		case verdict(e) == infrastructure:
			return 4
		case e.Reason == "launch_failed":
			return 3
		case e.Reason == model.ExitSuccess || e.Reason == model.ExitKilled:
			return 0
		case e == script:
			return 2
		}
		return 1
	}
	return slices.MaxFunc(all, func(a, b model.NamedSlice) int { return weight(a.Exit) - weight(b.Exit) }).Exit
}

// settleProgram is the end of settle for a program.
func (a *attempts) settleProgram(all []model.NamedSlice, alive int, failed bool) error {
	r := &a.st.Regions[0]
	switch {
	case alive > 0 && r.Phase != model.RegionStopping && (failed || all[0].Exit != nil):
		return a.stop(0)
	case alive > 0:
		return nil
	case a.st.Final() || r.Moving || r.Preempted || programExit(all).Reason != model.ExitSuccess:
		return a.buried(0, all)
	}
	r.Phase, a.st.Phase, a.st.Reason, a.st.Hint, a.st.Ended = model.RegionDone, model.RunSucceeded, "", "", a.now
	return nil
}

// Stopping reports whether the attempt was told to end and may still be alive.
func (p *ProgramStatus) Stopping() bool { return p.Run.Regions[0].Phase == model.RegionStopping }

// StartProgram records the run of a program in a command of another package, and sets its id. It calls no hook.
func StartProgram(tx *barn.Tx, s *model.Spec) error {
	s.ID, s.Regions = model.ProgramRunID(s.Submitted, s.Program.Task), 1
	return recordRun(tx, s)
}

// CountAttempts lets the run that StartProgram has just recorded continue the attempts of an earlier one.
func CountAttempts(tx *barn.Tx, s *model.Spec, earlier uint64) error {
	_, st, err := model.ReadRun(tx, "start run", s.ID)
	if err != nil {
		return err
	}
	st.Regions[0].Epoch += earlier
	for _, sl := range s.Slices {
		err = errors.Join(err, model.Put(tx, model.SliceKey(s.ID, sl.Name), model.SliceState{Epoch: st.Regions[0].Epoch, Phase: model.SlicePending}))
	}
	return errors.Join(err, model.Put(tx, model.StatePrefix+s.ID, st))
}

// AmendProgram replaces what a program asks for while it has no place. It calls no hook.
func AmendProgram(tx *barn.Tx, run string, s *model.Spec) error {
	old, _, err := model.ReadRun(tx, "update run", run)
	if err != nil {
		return err
	}
	first, _, err := model.Get[model.SliceState](tx, model.SliceKey(run, old.Slices[0].Name))
	for _, sl := range old.Slices[min(len(s.Slices), len(old.Slices)):] {
		tx.Delete(model.SliceKey(run, sl.Name))
	}
	for _, sl := range s.Slices[min(len(s.Slices), len(old.Slices)):] {
		err = errors.Join(err, model.Put(tx, model.SliceKey(run, sl.Name), model.SliceState{Epoch: first.Epoch, Phase: model.SlicePending}))
	}
	old.Slices, old.Terms = s.Slices, s.Terms
	return errors.Join(err, model.Put(tx, model.SpecPrefix+run, old))
}

// LimitProgram replaces the time limit of a program, also while it runs. It calls no hook.
func LimitProgram(tx *barn.Tx, run string, seconds int64) error {
	spec, _, err := model.ReadRun(tx, "update run", run)
	if err != nil {
		return err
	}
	spec.Terms.Limit = seconds
	for i := range spec.Slices {
		spec.Slices[i].TimeSec = seconds
	}
	all, err := model.SliceStates(tx, run, 0)
	for _, s := range all {
		// The scheduler and the node's session read the limit again when the place is written.
		key := model.PlacedKey(s.Node, run, s.Name)
		p, placed, getErr := model.Get[model.Placed](tx, key)
		if err = errors.Join(err, getErr); placed {
			err = errors.Join(err, model.Put(tx, key, p))
		}
	}
	return errors.Join(err, model.Put(tx, model.SpecPrefix+run, spec))
}

// Control changes runs in commands of other packages. Each method calls the hooks, so hooks must not use it.
type Control struct{ h Hooks }

// Cancel ends a run in the name of m's principal. A run that has ended stays as it is.
func (c Control) Cancel(tx *barn.Tx, m barn.Meta, run string) error {
	if st, err := c.h.tables.State(tx, run); err != nil || st.Final() {
		return err
	}
	_, err := c.h.cancel(tx, m, Cancellation{run})
	return err
}

// Requeue ends the present attempt of a program, which then waits for a place again.
func (c Control) Requeue(tx *barn.Tx, m barn.Meta, run string) error {
	st, err := c.h.tables.State(tx, run)
	if err == nil {
		_, err = c.h.evict(tx, m, Eviction{Run: run, Epoch: st.Regions[0].Epoch, Why: "requeued by " + m.Principal})
	}
	return err
}

// keepSignals bounds Placed.Signals. A node that is away misses the older ones.
const keepSignals = 16

// Signal has the node send a signal to the present attempt of a program, if the attempt has a place.
func (c Control) Signal(tx *barn.Tx, run string, s slicechan.Signal) error {
	all, err := c.h.tables.AllSlices(tx, run)
	if err != nil || len(all) == 0 {
		return err
	}
	key := model.PlacedKey(all[0].Node, run, all[0].Name)
	p, ok, err := model.Get[model.Placed](tx, key)
	if err != nil || !ok {
		return err
	}
	s.Seq = tx.Index()
	p.Signals = append(p.Signals[max(0, len(p.Signals)+1-keepSignals):], s)
	return model.Put(tx, key, p)
}

// HoldProgram keeps further attempts of a program from starting, for the reason why. An empty reason releases it. It
// calls no hook.
func HoldProgram(tx *barn.Tx, run, why string) error {
	_, st, err := model.ReadRun(tx, "hold run", run)
	if err != nil || st.Final() {
		return err
	}
	st.Held, st.Reason = why != "", why
	switch r := &st.Regions[0]; {
	case st.Held && r.Phase == model.RegionPending:
		r.Phase = model.RegionWaiting
	case !st.Held && r.Phase == model.RegionWaiting:
		r.Phase = model.RegionPending
	}
	return model.Put(tx, model.StatePrefix+run, st)
}

// reportProgram tells the owner of a program's run how the run is.
func (a *attempts) reportProgram() error {
	if a.st.Program == nil || a.hooks.Program == nil {
		return nil
	}
	all, err := a.slicesOf(0)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return errs.E(errs.Corrupt, "read run "+a.run, "the program has no slice")
	}
	status := &ProgramStatus{Program: *a.st.Program, Now: a.now, Run: &a.st, Attempt: *attemptOf(all)}
	if a.requeued != nil {
		status.Requeued = attemptOf(a.requeued)
	}
	return a.hooks.Program(a.tx, status)
}

// programStartsAgain judges an exit that nobody asked for. A program that its node could not launch is held, as in Slurm:
// a host with a fault is always free, and would fail the whole queue.
func (a *attempts) programStartsAgain(e *model.Exit) bool {
	r := &a.st.Regions[0]
	r.Last = describe(e)
	switch {
	case e.Reason == "launch_failed" && verdict(e) != permanent:
		a.st.Held, a.st.Reason = true, r.Last
		return true
	case e.Reason == model.ExitKilled: // by its node
		r.Retries++
	case verdict(e) != infrastructure:
		return false
	}
	return !a.st.Program.NoRestart && r.Retries <= MaxRetries
}
