package jobs

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// isSuspended reports whether a task is shown as SUSPENDED. Its stored state stays RUNNING, because it keeps its nodes.
func (t task) isSuspended() bool { return t.State == job.Running && t.Suspension.Since != 0 }

// checkMaySuspend validates the actions suspend and resume. A user could otherwise keep memory and GPUs for free, beyond
// the time limit.
func (c change) checkMaySuspend() error {
	switch {
	case c.Action != "suspend" && c.Action != "resume":
	case !c.Operator:
		return errs.E(errs.Denied, accessDenied, "only an operator can %s a job", c.Action).WithHint("ask an operator, or send STOP and CONT with `scancel --full --signal`")
	}
	return nil
}

// toggleSuspension suspends the running tasks, or resumes the suspended tasks.
func (c change) toggleSuspension(tx *barn.Tx, m barn.Meta, control lifecycle.Control, r *record, tasks []task) error {
	resume, problem := c.Action == "resume", "Job is not running"
	if resume {
		problem = "Job is not suspended"
	} else if !r.finished() && !slices.ContainsFunc(tasks, task.hasNodes) {
		problem = "Job is pending execution"
	}
	tasks = slices.DeleteFunc(tasks, func(t task) bool { return t.State != job.Running || t.isSuspended() != resume })
	if len(tasks) == 0 {
		elements := ""
		if len(c.Indexes) > 0 {
			elements = "_[" + c.Indexes.String() + "]"
		}
		return errs.E(errs.Conflict, problem, "cannot %s job %d%s", c.Action, c.ID, elements).WithHint("run `sacct -j %d` to see its state", c.ID)
	}
	for _, t := range tasks {
		if resume {
			t.recordSuspension(m.Time.Unix())
		}
		t.Suspension = t.Suspension.Toggled(m.Time)
		sized := r.forIndex(t.Index)
		sharesNodes := !sized.WholeNodes && !sized.Spec.Exclusive
		if err := cmp.Or(control.SetSuspension(tx, m, t.Run, t.Suspension, sharesNodes), activeTasks.Put(tx, key(r.ID, t.ID), t)); err != nil {
			return err
		}
	}
	return nil
}

// refuseSuspended returns an error if a task is suspended. A signal could continue its processes.
func (c change) refuseSuspended(tasks []task) error {
	if slices.ContainsFunc(tasks, task.isSuspended) {
		return errs.E(errs.Conflict, disabled, "job %d is suspended", c.ID).WithHint("ask an operator to resume the job, or cancel it")
	}
	return nil
}

// maxSuspensions limits the size of a task's record.
const maxSuspensions = 100

// suspendedPeriod is the stored form of v1.JobSuspension.
type suspendedPeriod struct {
	Start   int64 `json:"start"`
	Seconds int64 `json:"seconds"`
}

func (t task) earlierSuspensions() []suspendedPeriod {
	if t.EarlierSuspensions == nil {
		return nil
	}
	return *t.EarlierSuspensions
}

// recordSuspension records the suspension that ends now. Merging the oldest periods keeps the total exact.
func (t *task) recordSuspension(now int64) {
	all := append(slices.Clone(t.earlierSuspensions()), suspendedPeriod{t.Suspension.Since, max(0, now-t.Suspension.Since)})
	if len(all) > maxSuspensions {
		all[0].Seconds += all[1].Seconds
		all = slices.Delete(all, 1, 2)
	}
	t.EarlierSuspensions = &all
}

func (t task) showSuspension(row *v1.Job) {
	row.SuspendedSeconds = t.Suspension.Earlier
	for _, p := range t.earlierSuspensions() {
		row.Suspensions = append(row.Suspensions, &v1.JobSuspension{Start: p.Start, Seconds: p.Seconds})
	}
	if t.Suspension.Since != 0 {
		row.Suspended = &timestamppb.Timestamp{Seconds: t.Suspension.Since}
	}
	if t.isSuspended() {
		row.State = job.Suspended
	}
}
