package llm

import (
	"cmp"
	"fmt"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/internal/job"
)

// This file words the state and the failures of a program for users.

// outputOf returns the file with the errors of a job that has had a node.
func outputOf(j *v1.Job) string {
	if j.GetNode() == "" {
		return ""
	}
	_, _, stderr := job.Files(j)
	return stderr
}

// failureOf judges a job that has ended. It returns nil if the program is not to blame.
func failureOf(j *v1.Job) *failure {
	switch j.GetState() {
	case "", job.Cancelled, job.Preempted, job.NodeFail:
		return nil
	}
	return &failure{What: fmt.Sprintf("job %d ended on %s: %s", j.Id, j.Node, cmp.Or(j.Message, "exit code 0")), Output: outputOf(j)}
}

func (f *failure) String() string {
	if f.Output == "" {
		return f.What
	}
	return f.What + "; its output is in " + f.Output
}

// obstacle says why a step gets no connection.
func (h *hosting) obstacle(j jobs.Status) string {
	switch {
	case h.Job == 0 && h.Failure != nil:
		return h.Failure.String()
	case h.Job == 0:
		return "its program is being started"
	case h.Stopping || j.GetState() == job.Completing:
		return fmt.Sprintf("its former job %d is being stopped", h.Job)
	case j.GetState() == job.Pending:
		return fmt.Sprintf("job %d is pending: %s", h.Job, cmp.Or(j.Waits, "it waits for a node"))
	}
	return fmt.Sprintf("job %d on %s does not listen on port %d; its output is in %s", h.Job, j.GetNode(), h.Program.Port, outputOf(j.Job))
}

// givesUp returns why a run has to fail and what to do about it, or "" while the run may go on.
func (h *hosting) givesUp(u use, j jobs.Status, timeScale float64) (reason, hint string) {
	if u.Waits.IsZero() {
		return "", ""
	}
	put := fmt.Sprintf("`runink llm provider put %s --herd %s`", h.Name, h.Herd)
	if u.Failures >= maxFailures {
		return fmt.Sprintf("the program of provider %s failed %d times in a row; the last time, %s", h.Name, u.Failures, h.Failure),
			"correct the cause and run again; an admin changes the program with " + put
	}
	since := u.Waits
	if started := j.GetStarted(); started != nil && started.AsTime().After(since) {
		since = started.AsTime()
	}
	limit := scaled(h.Program.StartTimeout, timeScale)
	if u.Asked.Sub(since) < limit {
		return "", ""
	}
	hint = "an admin corrects --port or raises --start-timeout with " + put
	if j.GetState() == job.Pending {
		hint = "runs keep their own slices while they wait, so nodes and quota need room for both; make room, or an admin changes the needs or --start-timeout with " + put
	}
	return fmt.Sprintf("provider %s did not start within %s: %s", h.Name, limit, h.obstacle(j)), hint
}

func (h *hosting) status(j jobs.Status) *v1.LLMProgramStatus {
	s := &v1.LLMProgramStatus{State: "stopped", User: h.Program.Owner.User, Job: h.Job, Node: j.GetNode(), Output: outputOf(j.Job), Runs: h.runs()}
	switch {
	case h.Job == 0 && h.Failure != nil:
		s.State, s.Reason, s.Output = "failed", h.Failure.What, h.Failure.Output
	case h.Job == 0:
	case !h.Stopping && j.GetState() == job.Pending:
		s.State, s.Reason = "pending", j.Waits
	case !h.Stopping && j.GetState() == job.Running:
		s.State = "running"
	default:
		s.State = "stopping"
	}
	return s
}
