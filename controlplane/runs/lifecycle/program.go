package lifecycle

import (
	"errors"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slicechan"
)

// ProgramStatus is passed to Hooks.Program after each change to a program's (batch job's) run.
type ProgramStatus struct {
	model.Program
	Now     time.Time
	Run     *model.State
	Attempt Attempt // the current attempt
	// Requeued is the attempt that this entry ended, if the program will be attempted again. Otherwise it is nil.
	Requeued *Attempt
}

// Attempt summarizes the slices of one attempt of a program.
type Attempt struct {
	Epoch     uint64
	Nodes     []string // in slice order; nil if the attempt is not placed
	Addresses []string
	Exit      *model.Exit // see programExit; nil until all slices have ended
	Usage     model.Usage
	LateEnd   time.Time // of the slice that ran the script
}

func attemptOf(all []model.NamedSlice) *Attempt {
	a, ended := &Attempt{Epoch: all[0].Epoch, LateEnd: all[0].LateEnd}, 0
	for _, s := range all {
		if s.Node != "" {
			a.Nodes, a.Addresses = append(a.Nodes, s.Node), append(a.Addresses, s.Address)
		}
		if e := s.Exit; e != nil {
			ended++
			a.Usage.Add(e.Usage)
		}
	}
	if ended == len(all) {
		a.Exit = programExit(all)
	}
	return a
}

// AttemptOf returns the current attempt of a program's run.
func AttemptOf(r barn.Reader, run string) (*Attempt, error) {
	all, err := model.SliceStates(r, run, 0)
	if err == nil && len(all) == 0 {
		err = model.RunNotFound("read attempt", run)
	}
	if err != nil {
		return nil, err
	}
	return attemptOf(all), nil
}

// programExit returns the exit that determines the outcome of an attempt whose slices have all ended. This is
// normally the exit of the slice that ran the script. Another slice's exit is used if that slice ran out of memory,
// or if the script failed and that exit explains the failure.
func programExit(all []model.NamedSlice) *model.Exit {
	script := all[0].Exit
	weight := func(s model.NamedSlice) int {
		switch e := s.Exit; {
		case outlivedScript(s, all[0]):
			return -1
		case e.Reason == "oom":
			return 6
		case e == script && (e.Reason == model.ExitSuccess || e.Reason == model.ExitTimeLimit):
			return 5
		case classifyExit(e) == exitInfrastructure:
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
	return slices.MaxFunc(all, func(a, b model.NamedSlice) int { return weight(a) - weight(b) }).Exit
}

// updateProgram is the part of updateRegion that is specific to programs.
func (a *runAttempts) updateProgram(all []model.NamedSlice, alive int, failed bool) error {
	r := &a.st.Regions[0]
	switch {
	case alive > 0 && r.Phase != model.RegionStopping && (failed || all[0].Exit != nil):
		return a.stopRegion(0)
	case alive > 0:
		return nil
	case a.st.Final() || r.Moving || r.Preempted || programExit(all).Reason != model.ExitSuccess:
		return a.retryOrFail(0, all)
	}
	r.Phase, a.st.Phase, a.st.Reason, a.st.Hint, a.st.Ended = model.RegionDone, model.RunSucceeded, "", "", a.now
	return nil
}

// Stopping reports whether the attempt was told to stop and may still be alive.
func (p *ProgramStatus) Stopping() bool { return p.Run.Regions[0].Phase == model.RegionStopping }

// StartProgram records a program's run and sets s.ID. It is for commands of other packages and calls no hooks.
func StartProgram(tx *barn.Tx, s *model.Spec) error {
	s.ID, s.Regions = model.ProgramRunID(s.Submitted, s.Program.Task), 1
	return recordRun(tx, s)
}

// ContinueAttempts makes a new run continue the attempt numbering of an earlier run. Call it right after
// StartProgram.
func ContinueAttempts(tx *barn.Tx, s *model.Spec, earlierAttempts uint64) error {
	_, st, err := model.ReadRun(tx, "start run", s.ID)
	if err != nil {
		return err
	}
	st.Regions[0].Epoch += earlierAttempts
	for _, sl := range s.Slices {
		err = errors.Join(err, barn.Put(tx, model.SliceKey(s.ID, sl.Name), model.SliceState{Epoch: st.Regions[0].Epoch, Phase: model.SlicePending}))
	}
	return errors.Join(err, barn.Put(tx, model.StatePrefix+s.ID, st))
}

// AmendProgram replaces the slices and scheduling options of a program that is not placed. It calls no hooks.
func AmendProgram(tx *barn.Tx, run string, s *model.Spec) error {
	old, _, err := model.ReadRun(tx, "update run", run)
	if err != nil {
		return err
	}
	amended := old
	amended.Slices, amended.Terms, amended.Division = s.Slices, s.Terms, s.Division
	return replaceSpec(tx, &old, &amended)
}

// undivide gives a requeued program its submitted slices back, so that the next attempt is divided again.
func (a *runAttempts) undivide() error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil || spec.Divided == nil {
		return err
	}
	return replaceSpec(a.tx, spec, spec.Undivided())
}

// replaceSpec stores a new spec for a program that is not placed, and adds or deletes slice states to match.
func replaceSpec(tx *barn.Tx, old, s *model.Spec) error {
	run := s.ID
	first, _, err := barn.Get[model.SliceState](tx, model.SliceKey(run, old.Slices[0].Name))
	for _, sl := range old.Slices[min(len(s.Slices), len(old.Slices)):] {
		tx.Delete(model.SliceKey(run, sl.Name))
	}
	for _, sl := range s.Slices[min(len(s.Slices), len(old.Slices)):] {
		err = errors.Join(err, barn.Put(tx, model.SliceKey(run, sl.Name), model.SliceState{Epoch: first.Epoch, Phase: model.SlicePending}))
	}
	return errors.Join(err, barn.Put(tx, model.SpecPrefix+run, s))
}

// LimitProgram replaces a program's time limit, even while it is running. It calls no hooks.
func LimitProgram(tx *barn.Tx, run string, seconds int64) error {
	spec, _, err := model.ReadRun(tx, "update run", run)
	if err != nil {
		return err
	}
	unpaid := spec.Terms.Limit == 0 && tx.Has(feature.Budgets)
	spec.Terms.Limit = seconds
	for i := range spec.Slices {
		spec.Slices[i].TimeSec = seconds
	}
	all, err := model.SliceStates(tx, run, 0)
	for _, s := range all {
		// Write the placement again, even if unchanged. The watch event makes the scheduler and the node's session
		// reload the limit.
		key := model.PlacedKey(s.Node, run, s.Name)
		p, placed, getErr := barn.Get[model.Placed](tx, key)
		err = errors.Join(err, getErr)
		if placed {
			p.Unpaid = p.Unpaid || unpaid
			err = errors.Join(err, barn.Put(tx, key, p))
		}
	}
	return errors.Join(err, barn.Put(tx, model.SpecPrefix+run, spec))
}

// Control lets commands of other packages change runs. Its methods call the hooks, so a hook must not use Control.
type Control struct{ h Hooks }

// Cancel cancels a run on behalf of m.Principal. It does nothing if the run has finished.
func (c Control) Cancel(tx *barn.Tx, m barn.Meta, run string) error {
	if st, err := c.h.tables.State(tx, run); err != nil || st.Final() {
		return err
	}
	_, err := c.h.cancel(tx, m, Cancellation{run})
	return err
}

// CancelUnplaced has the effect of Cancel on a program that has never been placed, without reading its spec and slices.
// It calls no hooks, and returns the status that the caller must pass on. For any other program, it changes nothing and
// returns nil.
func CancelUnplaced(tx *barn.Tx, m barn.Meta, run string) (*ProgramStatus, error) {
	st, _, err := barn.Get[model.State](tx, model.StatePrefix+run)
	if err != nil || st.Phase != model.RunPending || st.Blocked || st.Traced || st.Stranded {
		return nil, err
	}
	r := &st.Regions[0]
	if r.Epoch != 1 || r.Phase != model.RegionPending && r.Phase != model.RegionWaiting {
		return nil, nil
	}
	r.Phase, st.Phase, st.Reason, st.Hint, st.Ended = model.RegionCancelled, model.RunCancelled, CancelledBy(m), "", m.Time
	tx.Delete(model.LivePrefix + run)
	status := &ProgramStatus{Program: *st.Program, Now: m.Time, Run: &st, Attempt: Attempt{Epoch: r.Epoch}}
	return status, barn.Put(tx, model.StatePrefix+run, st)
}

// Requeue stops a program's current attempt and queues the program again.
func (c Control) Requeue(tx *barn.Tx, m barn.Meta, run string) error {
	st, err := c.h.tables.State(tx, run)
	if err == nil {
		_, err = c.h.evict(tx, m, Eviction{Run: run, Epoch: st.Regions[0].Epoch, Reason: "requeued by " + m.Principal})
	}
	return err
}

// maxSignals limits the length of Placed.Signals. If more signals are sent while a node is offline, the node
// receives only the newest ones.
const maxSignals = 16

// Signal makes the node send a signal to a program's current attempt. It does nothing if the attempt is not placed.
func (c Control) Signal(tx *barn.Tx, run string, s slicechan.Signal) error {
	all, err := c.h.tables.AllSlices(tx, run)
	if err != nil || len(all) == 0 {
		return err
	}
	key := model.PlacedKey(all[0].Node, run, all[0].Name)
	p, ok, err := barn.Get[model.Placed](tx, key)
	if err != nil || !ok {
		return err
	}
	s.Seq = tx.Index()
	p.Signals = append(p.Signals[max(0, len(p.Signals)+1-maxSignals):], s)
	return barn.Put(tx, key, p)
}

// HoldProgram prevents further attempts of a program from starting, and records why. An empty reason releases the
// hold. It calls no hooks.
func HoldProgram(tx *barn.Tx, run, reason string) error {
	_, st, err := model.ReadRun(tx, "hold run", run)
	if err != nil || st.Final() {
		return err
	}
	st.Held, st.Reason = reason != "", reason
	switch r := &st.Regions[0]; {
	case st.Held && r.Phase == model.RegionPending:
		r.Phase = model.RegionWaiting
	case !st.Held && r.Phase == model.RegionWaiting:
		r.Phase = model.RegionPending
	}
	return barn.Put(tx, model.StatePrefix+run, st)
}

// reportProgram passes the run's current status to Hooks.Program.
func (a *runAttempts) reportProgram() error {
	if a.st.Program == nil || a.hooks.Program == nil {
		return nil
	}
	all, err := a.slicesOf(0)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return errs.E(errs.Corrupt, "read run "+a.run, "the job's run has no slices")
	}
	status := &ProgramStatus{Program: *a.st.Program, Now: a.now, Run: &a.st, Attempt: *attemptOf(all)}
	if a.requeued != nil {
		status.Requeued = attemptOf(a.requeued)
	}
	return a.hooks.Program(a.tx, status)
}

// shouldRestartProgram reports whether a program gets another attempt after an exit that was not requested. As in
// Slurm, a program is put on hold instead of failed if its node cannot launch it. Otherwise one faulty node would
// fail every job in the queue, because that node would always have free capacity for the next job.
func (a *runAttempts) shouldRestartProgram(e *model.Exit) bool {
	r := &a.st.Regions[0]
	r.LastReason = describeExit(e)
	switch {
	case e.Reason == "launch_failed" && classifyExit(e) != exitPermanent:
		a.st.Held, a.st.Reason = true, r.LastReason
		return true
	case e.Reason == model.ExitKilled: // killed by its node
		r.Retries++
	case classifyExit(e) != exitInfrastructure:
		return false
	}
	return !a.st.Program.NoRestart && r.Retries <= MaxRetries
}
