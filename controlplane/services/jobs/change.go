package jobs

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slurm/job"
)

// change is the payload of cmdChange.
type change struct {
	Action   string           `json:"action"`
	ID       uint64           `json:"id"`
	Indexes  job.Indexes      `json:"indexes,omitempty"` // empty means all elements
	Signal   slicechan.Signal `json:"signal,omitzero"`
	Update   *update          `json:"update,omitempty"`
	Operator bool             `json:"operator,omitempty"`
	// Releasable marks an operator's hold that the owner may release.
	Releasable bool `json:"releasable,omitempty"`
}

// Change implements JobService.
func (s *server) Change(ctx context.Context, req *v1.ChangeJobRequest) (*v1.ChangeJobResponse, error) {
	v, who, err := s.viewAndCaller(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	r, err := who.find(v, req.GetId())
	if err != nil {
		return nil, err
	}
	c := change{Action: req.GetAction(), ID: req.GetId(), Operator: who.user == nil}
	if !c.Operator && !r.ownedBy(who.user) {
		return nil, errs.E(errs.Denied, accessDenied, "job %d belongs to %s", c.ID, r.User).WithHint("ask the job's owner or an operator")
	}
	if err := c.checkMaySuspend(); err != nil {
		return nil, err
	}
	if c.Action == "uhold" {
		c.Action, c.Releasable = "hold", c.Operator
	}
	c.Signal = slicechan.Signal{Number: req.GetSignal(), Script: req.GetToScript(), Steps: req.GetToSteps()}
	if c.Action == "signal" && (c.Signal.Number == 0 || !c.Signal.Script && !c.Signal.Steps) {
		return nil, errs.E(errs.Invalid, "", "a signal number and a target are required").WithField("signal").WithHint("set signal, and to_script or to_steps")
	}
	if req.GetIndexes() != "" {
		if !r.isArray() {
			return nil, errs.E(errs.Invalid, "", "job %d is not an array", c.ID).WithHint("omit the index")
		}
		if c.Indexes, err = job.ParseIndexes(req.GetIndexes()); err != nil {
			return nil, errs.E(errs.Invalid, "", "%w", err).WithField("indexes")
		}
	}
	if _, queued := v.Get(string(records) + key(r.ID)); !queued && c.Action != "cancel" {
		return nil, errJobEnded(c.ID)
	}
	if c.Action == "update" {
		if c.Update, err = s.prepareUpdate(v, who, r, c, req.GetUpdate()); err != nil {
			return nil, err
		}
		if err := c.Update.checkCycles(v, r.ID); err != nil {
			return nil, err
		}
	}
	if c.Action == "cancel" {
		ctx = barn.Essential(ctx)
	}
	out := &v1.ChangeJobResponse{SwitchesApply: c.Update != nil && req.Update.Switches != nil}
	return out, s.h.ProposeAs(ctx, who.principal, cmdChange, c, req.GetRequestId(), nil)
}

func (c change) covers(index int) bool { return len(c.Indexes) == 0 || c.Indexes.Has(index) }

// prefix returns the key prefix of the tasks that the change may apply to.
func (c change) prefix(r *record) string {
	if c.ID != r.ID {
		return key(r.ID, c.ID)
	}
	return key(r.ID)
}

// activeTasks returns the affected tasks that have an unfinished run.
func (c change) activeTasks(state barn.Reader, r *record) ([]task, error) {
	tasks, err := activeTasks.List(state, c.prefix(r))
	return slices.DeleteFunc(tasks, func(t task) bool { return !c.covers(t.Index) }), err
}

// apply applies the change. It stores the record before it modifies any run, because each change to a run reads the
// record again.
func (c change) apply(tx *barn.Tx, m barn.Meta, control lifecycle.Control) error {
	tx.Audit(map[string]string{"job": fmt.Sprint(c.ID), "action": c.Action})
	r, err := find(tx, c.ID)
	if err != nil {
		return err
	}
	return c.applyTo(tx, m, control, r)
}

func (c change) applyTo(tx *barn.Tx, m barn.Meta, control lifecycle.Control, r *record) error {
	tasks, err := c.activeTasks(tx, r)
	if err != nil {
		return err
	}
	act := func(t task) error { return control.Cancel(tx, m, t.Run) }
	hold := func(t task) error { return lifecycle.HoldProgram(tx, t.Run, r.holdReason(t.Index)) }
	switch c.Action {
	case "cancel":
		r.drop(m.Time, lifecycle.CancelledBy(m), func(index int) bool { return c.coversRemaining(r, index) })
	case "requeue", "requeuehold":
		if r.Spec.NoRequeue {
			return errs.E(errs.Conflict, disabled, "job %d was submitted with --no-requeue", c.ID).WithHint("cancel the job and submit it again")
		}
		if len(tasks) == 1 && tasks[0].isSuspended() {
			c.Action = "requeuehold" // as in Slurm
		}
		act = func(t task) error { return control.Requeue(tx, m, t.Run) }
		if err = c.requeueEnded(tx, m, control, r, tasks); err == nil && c.Action == "requeuehold" {
			act = func(t task) error { return cmp.Or(hold(t), control.Requeue(tx, m, t.Run)) }
			tasks, err = c.setHold(tx, m, control, r, tasks)
		}
	case "suspend", "resume":
		err, tasks = c.toggleSuspension(tx, m, control, r, tasks), nil
	case "update":
		err, tasks = c.update(tx, m, control, r, tasks), nil
	case "signal":
		act = func(t task) error { return control.Signal(tx, t.Run, c.Signal) }
		err = cmp.Or(c.requireRunning(tasks), c.refuseSuspended(tasks))
	default:
		act = hold
		tasks, err = c.setHold(tx, m, control, r, tasks)
	}
	if err == nil {
		err = advance(tx, m.Time, r)
	}
	for i := 0; err == nil && i < len(tasks); i++ {
		err = act(tasks[i])
	}
	return err
}

func (c change) requireRunning(tasks []task) error {
	anyInState := func(state string) bool {
		return slices.ContainsFunc(tasks, func(t task) bool { return t.State == state })
	}
	switch {
	case anyInState(job.Running):
		return nil
	case anyInState(job.Completing):
		return errs.E(errs.Conflict, "", "job %d is completing: its processes are being stopped", c.ID).
			WithHint("wait until `squeue -j %d` no longer shows the state CG; a cancelled job can then be requeued", c.ID)
	}
	return errs.E(errs.Conflict, "", "job %d is not running", c.ID).WithHint("run `sacct -j %d` to see its state", c.ID)
}

func (c change) coversWholeJob(r *record) bool { return c.ID == r.ID && len(c.Indexes) == 0 }

// liveIndexes returns the indexes of the unfinished elements that the change applies to. tasks holds the affected
// elements that have a run.
func (c change) liveIndexes(r *record, tasks []task) (job.Indexes, error) {
	affected, _ := r.Remaining.Split(func(index int) bool { return c.coversRemaining(r, index) })
	for _, t := range tasks {
		affected.Add(t.Index)
	}
	if len(affected) > 0 {
		return affected, nil
	}
	all, err := job.ParseIndexes(r.Spec.Array)
	if known, _ := c.Indexes.Split(all.Has); len(c.Indexes) > 0 && len(known) == 0 {
		return nil, cmp.Or(err, errElementNotFound(r.ID, c.Indexes[0].First))
	}
	return nil, errJobEnded(c.ID)
}

// coversRemaining reports whether the change applies to index, which must be an index without a run.
func (c change) coversRemaining(r *record, index int) bool {
	return c.ID == r.ID && c.covers(index) || r.ReturnedTasks[index].ID == c.ID && len(c.Indexes) == 0
}
