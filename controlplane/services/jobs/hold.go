package jobs

import (
	"cmp"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// holdOf returns the reason while an index is held, with its whole job or by itself.
func (r *record) holdOf(index int) string {
	switch {
	case r.HeldByOperator.Has(index):
		return reasonHeldAdmin
	case r.HeldBy == "" && r.Held.Has(index):
		return reasonHeldUser
	}
	return r.HeldBy
}

// park keeps r.Parked up to date for a task that has changed.
func (r *record) park(t task) {
	if r.Parked.Remove(t.Index); t.State == job.Pending && r.Held.Has(t.Index) {
		r.Parked.Add(t.Index)
	}
}

// setHold holds or releases what the change names in the record. The caller passes holdOf on to the runs of the tasks that
// it returns.
func (c change) setHold(tx *barn.Tx, m barn.Meta, control lifecycle.Control, r *record, tasks []task) (_ []task, err error) {
	releases := c.Action == "release"
	switch {
	case !c.isWhole(r) && tx.StateVersion() < 4:
		return nil, needsVersion(4, "holding single elements of an array")
	case r.HeldBy == reasonHeldAdmin && !c.Operator:
		return nil, heldByOperator(c.ID)
	case r.over() && (!releases || tx.StateVersion() >= 4):
		return nil, hasEnded(c.ID)
	case !c.isWhole(r):
		err = c.holdElements(tx, r, tasks)
	case releases && c.Operator:
		r.HeldBy, r.Held, r.HeldByOperator = "", nil, nil
	case releases:
		r.HeldBy, r.Held = "", slices.Clone(r.HeldByOperator)
	case c.Operator:
		r.HeldBy = reasonHeldAdmin
	default:
		r.HeldBy = reasonHeldUser
	}
	var kept []task
	for i := 0; err == nil && i < len(tasks); i++ {
		// Other elements have taken the place of a parked one under the throttle, so it queues again.
		if t := tasks[i]; r.Parked.Has(t.Index) && !r.Held.Has(t.Index) {
			err = r.withdraw(tx, m, control, t)
			r.putBack(t)
		} else {
			r.park(t)
			kept = append(kept, t)
		}
	}
	return kept, err
}

func (c change) holdElements(tx *barn.Tx, r *record, tasks []task) error {
	named, err := c.liveIndexes(r, tasks)
	if err != nil {
		return err
	}
	if byOperator, _ := named.Split(r.HeldByOperator.Has); len(byOperator) > 0 && !c.Operator {
		return heldByOperator(c.ID)
	}
	if c.Action != "release" {
		if r.Held = r.Held.Union(named); c.Operator {
			r.HeldByOperator = r.HeldByOperator.Union(named)
		}
		return nil
	}
	if r.HeldBy != "" {
		if err := r.holdOneByOne(tx); err != nil {
			return err
		}
	}
	_, r.Held = r.Held.Split(named.Has)
	_, r.HeldByOperator = r.HeldByOperator.Split(named.Has)
	return nil
}

// holdOneByOne replaces the hold of a whole array by one of each element.
func (r *record) holdOneByOne(tx *barn.Tx) error {
	tasks, err := activeTasks.List(tx, key(r.ID))
	r.Held = slices.Clone(r.Left)
	for _, t := range tasks {
		r.Held.Add(t.Index)
		r.park(t)
	}
	if r.HeldBy == reasonHeldAdmin {
		r.HeldByOperator = slices.Clone(r.Held)
	}
	r.HeldBy = ""
	return err
}

func heldByOperator(id uint64) error {
	return errs.E(errs.Denied, accessDenied, "an operator holds job %d", id).WithHint("ask an operator to release it")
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
