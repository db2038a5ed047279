package jobs

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/job"
)

// requeueWithin is how long a failed task stays in the queue, where it can be requeued. A task cannot be requeued
// after it has moved to the ledger.
const requeueWithin = 5 * time.Minute

func (t task) failed() bool {
	return t.State != job.Completed && t.State != job.Cancelled && t.State != job.Deadline
}

// requeueEnded makes the finished tasks that the change applies to pending again. For a whole array it requeues only
// the failed elements, and only if no element is running.
func (c change) requeueEnded(tx *barn.Tx, m barn.Meta, control lifecycle.Control, r *record, active []task) error {
	wholeArray := r.isArray() && c.coversWholeJob(r)
	notRunningErr := c.requireRunning(active)
	if !tx.Has(feature.RequeueEnded) || wholeArray && notRunningErr == nil {
		return notRunningErr
	}
	ended, err := endedTasks.List(tx, c.prefix(r))
	formerJobID, _, formerErr := formerJobs.Get(tx, r.Spec.Herd)
	if err := cmp.Or(err, formerErr); err != nil {
		return err
	}
	ended = slices.DeleteFunc(ended, func(t task) bool { return !c.covers(t.Index) || wholeArray && !t.failed() })
	wanted, err := c.endedCount(tx, r, wholeArray)
	switch {
	case err != nil:
		return err
	case max(wanted, len(ended)) == 0:
		return notRunningErr
	case len(ended) < wanted || r.finished() && (!r.Failed || r.ID <= formerJobID):
		return errs.E(errs.Conflict, "", "job %d completed successfully or ended too long ago, so it cannot be requeued", c.ID).
			WithHint("submit the job again, or specify elements that failed in the last %.0f minutes", requeueWithin.Minutes())
	}
	for _, t := range ended {
		endedTasks.Delete(tx, key(r.ID, t.ID))
		if !t.Started.IsZero() {
			reason := t.State + job.ThenRequeuedBy + m.Principal
			err = recordAttempt(tx, r.taskRow(t), timestamppb.New(t.Ended), job.Requeued, reason, t.Usage.API())
			t.Restarts++
		}
		if err := cmp.Or(err, control.DeleteEnded(tx, m, []string{t.Run})); err != nil {
			return err
		}
		r.putBack(t)
	}
	return r.reopen(tx)
}

// endedCount counts the affected tasks that had a run and have ended, including those in the ledger.
func (c change) endedCount(tx *barn.Tx, r *record, wholeArray bool) (n int, err error) {
	if c.ID != r.ID {
		// The change names an element by its own job ID. That ID resolves to the array only until the element moves
		// to the ledger, so the ledger need not be searched.
		return 0, nil
	}
	err = eachEnded(tx, r, func(indexes job.Indexes, state string) {
		for index := range indexes.All() {
			if c.covers(index) && (!wholeArray || (task{State: state}).failed()) {
				n++
			}
		}
	})
	return n, err
}

// putBack returns a task to the remaining indexes. Its next run keeps the task's ID and restart count.
func (r *record) putBack(t task) {
	r.Remaining.Add(t.Index)
	if r.FollowedArray != 0 {
		r.Ready.Add(t.Index)
	}
	mapsx.Set(&r.ReturnedTasks, t.Index, task{ID: t.ID, Index: t.Index, Run: t.Run, State: job.Pending, Restarts: t.Restarts, Limit: t.Limit})
}

// withdraw deletes the run of a pending task. The caller must return the task to the remaining indexes.
func (r *record) withdraw(tx *barn.Tx, m barn.Meta, control lifecycle.Control, t task) error {
	r.forgetPending(tx, t)
	return cmp.Or(control.Cancel(tx, m, t.Run), control.DeleteEnded(tx, m, []string{t.Run}))
}

func (r *record) forgetPending(tx *barn.Tx, t task) {
	activeTasks.Delete(tx, key(r.ID, t.ID))
	r.Active--
	r.Waiting--
	r.Parked.Remove(t.Index)
	r.Queued.Remove(t.Index)
}

// enforceThrottle withdraws the last pending runs of each variant that exceed the throttle, because the scheduler
// starts every run that fits.
func (r *record) enforceThrottle(tx *barn.Tx) error {
	allowed := r.allowedStarts()
	if !tx.Has(feature.ArrayElements) || r.Waiting-r.Parked.Count() <= allowed {
		return nil
	}
	tasks, err := activeTasks.List(tx, key(r.ID))
	slices.SortFunc(tasks, func(a, b task) int { return a.Index - b.Index })
	queued := map[int]int{} // by variant
	for _, t := range tasks {
		if err != nil || t.State != job.Pending || r.Parked.Has(t.Index) {
			continue
		}
		at := slices.IndexFunc(r.Variants, func(x variant) bool { return x.Indexes.Has(t.Index) })
		if queued[at]++; queued[at] > allowed {
			r.forgetPending(tx, t)
			r.putBack(t)
			err = lifecycle.WithdrawProgram(tx, t.Run)
		}
	}
	return err
}

// allowedStarts returns how many more elements the throttle allows to run now.
func (r *record) allowedStarts() int {
	if r.Spec.Throttle == 0 {
		return math.MaxInt
	}
	return max(0, int(r.Spec.Throttle)-(r.Active-r.Waiting))
}

// reopen makes a job live again after tasks were put back.
func (r *record) reopen(tx *barn.Tx) error {
	if r.finished() {
		endedJobs.Delete(tx, r.endedKey())
		r.Ended, r.Eligible = time.Time{}, time.Time{}
	}
	r.Started, r.Failed = false, false
	err := eachEnded(tx, r, func(_ job.Indexes, state string) { r.Failed = r.Failed || state != job.Completed })
	return cmp.Or(err, liveJobs.Put(tx, key(r.ID), r.ID), jobsByName.Put(tx, r.nameKey()+key(r.ID), r.ID))
}

// endDropped marks tasks as finished if they were put back and then cancelled. They are stored as tasks, and not as
// dropped indexes, so that the accounting keeps their earlier attempts.
func (r *record) endDropped(tx *barn.Tx, now time.Time) error {
	for _, index := range slices.Sorted(maps.Keys(r.ReturnedTasks)) {
		if t := r.ReturnedTasks[index]; t.State == job.Cancelled {
			delete(r.ReturnedTasks, index)
			err := endedTasks.Put(tx, key(r.ID, t.ID), t)
			if err == nil && r.isArray() {
				err = elementChanged(tx, now, r, t)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
