package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// deadlineJobs lists the jobs that have a deadline and pending tasks, by their latest start time and ID.
const deadlineJobs barn.Table[uint64] = "/job/deadline/"

// missedDeadline is the message of the cancelled tasks that are shown with the state DEADLINE.
const missedDeadline = "the job can no longer end before its deadline"

// checkDeadline rejects a job that could not meet its deadline even if it started as early as possible.
func checkDeadline(spec *v1.JobSpec) error {
	switch {
	case spec.Deadline == 0:
	case spec.TimeLimitSeconds == 0:
		return errs.E(errs.Invalid, invalidTimeLimit, "a job with a deadline requires a time limit").WithHint("add --time")
	case max(time.Now().Unix(), spec.Begin) > spec.Deadline-spec.TimeLimitSeconds:
		return errs.E(errs.Invalid, invalidTimeLimit, "the job cannot end before its deadline").WithHint("lower --time, or specify a later --deadline")
	}
	return nil
}

// trackDeadline updates the job's entry in deadlineJobs.
func (r *record) trackDeadline(tx *barn.Tx) error {
	if r.LatestStart != 0 {
		deadlineJobs.Delete(tx, key(uint64(r.LatestStart), r.ID))
		r.LatestStart = 0
	}
	if r.Spec.Deadline == 0 || len(r.Remaining)+r.Waiting == 0 {
		return nil
	}
	r.LatestStart = max(1, r.Spec.Deadline-r.Spec.TimeLimitSeconds)
	return deadlineJobs.Put(tx, key(uint64(r.LatestStart), r.ID), r.ID)
}

func (r *record) isOverdue(now time.Time) bool {
	return r.LatestStart != 0 && r.LatestStart < now.Unix()
}

func (s *server) expireOverdue(ctx context.Context, v barn.View) error {
	ids, err := leadingJobs(v, deadlineJobs, (*record).isOverdue, time.Now())
	if err != nil || len(ids) == 0 {
		return err
	}
	return s.h.ProposeAs(ctx, "system:jobs", cmdDeadline, ids, "", nil)
}

// cancelOverdue cancels the pending tasks of the jobs that are still overdue.
func cancelOverdue(tx *barn.Tx, m barn.Meta, control lifecycle.Control, ids []uint64) error {
	for _, id := range ids {
		r, err := find(tx, id)
		if errors.Is(err, errs.NotFound) || err == nil && !r.isOverdue(m.Time) {
			continue
		} else if err != nil {
			return err
		}
		tasks, err := activeTasks.List(tx, key(id))
		for _, t := range slices.DeleteFunc(tasks, task.hasNodes) {
			err = cmp.Or(err, r.withdraw(tx, m, control, t))
			r.putBack(t)
		}
		r.drop(m.Time, missedDeadline, func(int) bool { return true })
		if err := cmp.Or(err, advance(tx, m.Time, r)); err != nil {
			return err
		}
	}
	return nil
}

func showMissedDeadline(row *v1.Job) {
	if row.State == job.Cancelled && row.Message == missedDeadline {
		row.State, row.Reason = job.Deadline, "DeadLine"
	}
}
