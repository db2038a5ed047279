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
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slicechan"
)

// change is the payload of cmdChange.
type change struct {
	Action   string           `json:"action"`
	ID       uint64           `json:"id"`
	Indexes  job.Indexes      `json:"indexes,omitempty"` // empty: all
	Signal   slicechan.Signal `json:"signal,omitzero"`
	Update   *update          `json:"update,omitempty"`
	Operator bool             `json:"operator,omitempty"`
}

// Change implements JobService.
func (s *server) Change(ctx context.Context, req *v1.ChangeJobRequest) (*v1.ChangeJobResponse, error) {
	v, who, err := s.open(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	r, err := who.find(v, req.GetId())
	if err != nil {
		return nil, err
	}
	c := change{Action: req.GetAction(), ID: req.GetId(), Operator: who.user == nil}
	if !c.Operator && !r.ownedBy(who.user) {
		return nil, errs.E(errs.Denied, "", "job %d belongs to %s", c.ID, r.User).WithHint("ask its owner or an operator")
	}
	if c.Action == "requeuehold" && v.StateVersion() < 3 {
		return nil, errs.E(errs.Unimplemented, "", "requeuing a job that has ended needs state version 3").WithHint("an operator must upgrade all control nodes first")
	}
	if c.Action == "uhold" {
		c.Action, c.Operator = "hold", false
	}
	c.Signal = slicechan.Signal{Number: req.GetSignal(), Script: req.GetToScript(), Steps: req.GetToSteps()}
	if c.Action == "signal" && (c.Signal.Number == 0 || !c.Signal.Script && !c.Signal.Steps) {
		return nil, errs.E(errs.Invalid, "", "the signal has no number or no receiver").WithField("signal").WithHint("set signal, and to_script or to_steps")
	}
	if c.Action == "update" {
		if c.Update, err = s.prepareUpdate(v, who, r, req.GetUpdate(), c.ID == r.ID && req.GetIndexes() == ""); err != nil {
			return nil, err
		}
	}
	if req.GetIndexes() != "" {
		if !r.isArray() {
			return nil, errs.E(errs.Invalid, "", "job %d is not an array", c.ID).WithHint("leave the index out")
		}
		if c.Indexes, err = job.ParseIndexes(req.GetIndexes()); err != nil {
			return nil, errs.E(errs.Invalid, "", "%w", err).WithField("indexes")
		}
	}
	return &v1.ChangeJobResponse{}, s.h.ProposeAs(ctx, who.principal, cmdChange, c, req.GetRequestId(), nil)
}

func (c change) covers(index int) bool { return len(c.Indexes) == 0 || c.Indexes.Has(index) }

// apply stores the record before it changes runs, because each change of a run reads the record again.
func (c change) apply(tx *barn.Tx, m barn.Meta, control lifecycle.Control) error {
	tx.Audit(map[string]string{"job": fmt.Sprint(c.ID), "action": c.Action})
	r, err := find(tx, c.ID)
	if err != nil {
		return err
	}
	prefix := key(r.ID)
	if c.ID != r.ID {
		prefix = key(r.ID, c.ID)
	}
	tasks, err := activeTasks.List(tx, prefix)
	if err != nil {
		return err
	}
	tasks = slices.DeleteFunc(tasks, func(t task) bool { return !c.covers(t.Index) })
	act := control.Cancel
	switch c.Action {
	case "cancel":
		r.drop(m.Time, "cancelled by "+m.Principal, func(index int) bool {
			return c.ID == r.ID && c.covers(index) || r.Again[index].ID == c.ID && len(c.Indexes) == 0
		})
	case "requeue", "requeuehold":
		if r.Spec.NoRequeue {
			return errs.E(errs.Conflict, "", "job %d was submitted with --no-requeue", c.ID).WithHint("cancel it and submit it again")
		}
		if act, err = control.Requeue, c.requeueEnded(tx, m, control, r, prefix, tasks); err == nil && c.Action == "requeuehold" {
			if err = c.setHold(r); err == nil {
				act = func(tx *barn.Tx, m barn.Meta, run string) error {
					return cmp.Or(lifecycle.HoldProgram(tx, run, r.HeldBy), control.Requeue(tx, m, run))
				}
			}
		}
	case "update":
		err, tasks = c.update(tx, m, control, r, tasks), nil
	case "signal":
		act = func(tx *barn.Tx, _ barn.Meta, run string) error { return control.Signal(tx, run, c.Signal) }
		err = c.requireRunning(tasks)
	default:
		act = func(tx *barn.Tx, _ barn.Meta, run string) error { return lifecycle.HoldProgram(tx, run, r.HeldBy) }
		err = c.setHold(r)
	}
	if err == nil {
		err = advance(tx, m.Time, r)
	}
	for i := 0; err == nil && i < len(tasks); i++ {
		err = act(tx, m, tasks[i].Run)
	}
	return err
}

func (c change) requireRunning(tasks []task) error {
	if !slices.ContainsFunc(tasks, func(t task) bool { return t.State == job.Running }) {
		return errs.E(errs.Conflict, "", "job %d is not running", c.ID).WithHint("`sacct -j %d` shows its state", c.ID)
	}
	return nil
}

func (c change) setHold(r *record) error {
	switch {
	case c.ID != r.ID || len(c.Indexes) > 0:
		return errs.E(errs.Unimplemented, "", "single elements of an array cannot be held or released").WithHint("name the whole array, %d", r.ID)
	case r.HeldBy == reasonHeldAdmin && !c.Operator:
		return errs.E(errs.Denied, "", "an operator holds job %d", c.ID).WithHint("ask an operator to release it")
	case c.Action == "release":
		r.HeldBy = ""
	case r.over():
		return errs.E(errs.Conflict, "", "job %d has ended", c.ID).WithHint("`sacct -j %d` shows how", c.ID)
	case c.Operator:
		r.HeldBy = reasonHeldAdmin
	default:
		r.HeldBy = reasonHeldUser
	}
	return nil
}

// holdAll holds the jobs of a backup, because they may have run or been cancelled since.
func holdAll(backup *barn.Tx) error {
	ids, err := liveJobs.List(backup, "")
	if err != nil {
		return err
	}
	for _, id := range ids {
		r, err := find(backup, id)
		if err != nil {
			return err
		}
		backlogs.Delete(backup, r.backlogKey())
		fronts.Delete(backup, r.Line+key(id))
		r.HeldBy, r.Line, r.Behind = cmp.Or(r.HeldBy, reasonRestored), "", false
		tasks, err := activeTasks.List(backup, key(id))
		for _, t := range tasks {
			err = cmp.Or(err, lifecycle.HoldProgram(backup, t.Run, r.HeldBy))
		}
		if err := cmp.Or(err, records.Put(backup, key(id), r)); err != nil {
			return err
		}
	}
	return nil
}
