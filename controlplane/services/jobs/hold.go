package jobs

import (
	"cmp"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slurm/job"
)

// holdReason returns why an index is held, either individually or as part of the whole job. It returns "" if the
// index is not held.
func (r *record) holdReason(index int) string {
	switch {
	case r.HeldByOperator.Has(index):
		return reasonHeldAdmin
	case r.HoldReason == "" && r.Held.Has(index):
		return reasonHeldUser
	}
	return r.HoldReason
}

// updateParked updates r.Parked and r.Queued after a task has changed. An element is parked if it is held individually while its
// run is pending.
func (r *record) updateParked(t task) {
	r.Parked.Remove(t.Index)
	r.Queued.Remove(t.Index)
	if t.State == job.Pending && r.Held.Has(t.Index) {
		r.Parked.Add(t.Index)
	} else if t.State == job.Pending && len(r.Variants) > 0 {
		r.Queued.Add(t.Index)
	}
}

// setHold updates the record to hold or release the job or elements that the change applies to. The caller must
// apply holdReason to the runs of the returned tasks.
func (c change) setHold(tx *barn.Tx, m barn.Meta, control lifecycle.Control, r *record, tasks []task) (_ []task, err error) {
	isRelease := c.Action == "release"
	switch {
	case !c.coversWholeJob(r) && !tx.Has(feature.ArrayElements):
		return nil, feature.ArrayElements.Missing("holding individual elements of an array")
	case r.HoldReason == reasonHeldAdmin && !c.Operator:
		return nil, errHeldByOperator(c.ID)
	case r.finished() && (!isRelease || tx.Has(feature.ArrayElements)):
		return nil, errJobEnded(c.ID)
	case !c.coversWholeJob(r):
		err = c.holdElements(tx, r, tasks)
	case isRelease && c.Operator:
		r.HoldReason, r.Held, r.HeldByOperator = "", nil, nil
	case isRelease:
		r.HoldReason, r.Held = "", slices.Clone(r.HeldByOperator)
	case c.Releasable:
		r.HoldReason, r.HeldByOperator = reasonHeldUser, nil
	case c.Operator:
		r.HoldReason = reasonHeldAdmin
	default:
		r.HoldReason = reasonHeldUser
	}
	var stillActive []task
	for i := 0; err == nil && i < len(tasks); i++ {
		// A parked element (one that is held while its run is pending) does not count towards the throttle, so other
		// elements may have taken its place. When it is released, delete its run and queue it again.
		if t := tasks[i]; r.Spec.Throttle > 0 && r.Parked.Has(t.Index) && !r.Held.Has(t.Index) {
			err = r.withdraw(tx, m, control, t)
			r.putBack(t)
		} else {
			r.updateParked(t)
			stillActive = append(stillActive, t)
		}
	}
	return stillActive, err
}

func (c change) holdElements(tx *barn.Tx, r *record, tasks []task) error {
	affected, err := c.liveIndexes(r, tasks)
	if err != nil {
		return err
	}
	if byOperator, _ := affected.Split(r.HeldByOperator.Has); len(byOperator) > 0 && !c.Operator {
		return errHeldByOperator(c.ID)
	}
	if c.Action != "release" && !c.Releasable {
		r.Held = r.Held.Union(affected)
		if c.Operator {
			r.HeldByOperator = r.HeldByOperator.Union(affected)
		}
		return nil
	}
	if r.HoldReason != "" {
		if err := r.holdEachElement(tx); err != nil {
			return err
		}
	}
	_, r.Held = r.Held.Split(affected.Has)
	_, r.HeldByOperator = r.HeldByOperator.Split(affected.Has)
	if c.Releasable {
		r.Held = r.Held.Union(affected)
	}
	return nil
}

// holdEachElement replaces the hold on a whole array with a hold on each of its elements.
func (r *record) holdEachElement(tx *barn.Tx) error {
	tasks, err := activeTasks.List(tx, key(r.ID))
	r.Held = slices.Clone(r.Remaining)
	for _, t := range tasks {
		r.Held.Add(t.Index)
		r.updateParked(t)
	}
	if r.HoldReason == reasonHeldAdmin {
		r.HeldByOperator = slices.Clone(r.Held)
	}
	r.HoldReason = ""
	return err
}

func errHeldByOperator(id uint64) error {
	return errs.E(errs.Denied, accessDenied, "job %d is held by an operator", id).WithHint("ask an operator to release it")
}

// holdAll holds all live jobs in a backup that is being restored, because they may have run or been cancelled since
// the backup was taken.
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
		backlogJobs.Delete(backup, r.backlogKey())
		windowJobs.Delete(backup, r.Shape+key(id))
		r.HoldReason, r.Shape, r.InBacklog = cmp.Or(r.HoldReason, reasonRestored), "", false
		tasks, err := activeTasks.List(backup, key(id))
		for _, t := range tasks {
			err = cmp.Or(err, lifecycle.HoldProgram(backup, t.Run, r.HoldReason))
		}
		if err := cmp.Or(err, records.Put(backup, key(id), r)); err != nil {
			return err
		}
	}
	return nil
}
