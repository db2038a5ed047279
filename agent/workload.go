package agent

import (
	"context"
	"log/slog"
	"syscall"

	"github.com/runink/runink/agent/job"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/slice/keeper"
)

// newWorkload returns the workload that runs an assignment.
func (a *Agent) newWorkload(t *attempt, assignment *apiv1.SliceAssignment) workload.Workload {
	if assignment.Job {
		return a.jobs.NewJob(t, assignment)
	}
	return a.pipelines.NewSlice(t, assignment)
}

// batchJobs returns the batch jobs among the attempts.
func (a *Agent) batchJobs() (all []*job.Job) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.attempts {
		if j, ok := t.work.(*job.Job); ok {
			all = append(all, j)
		}
	}
	return all
}

// The methods below implement the parts of workload.Attempt that only workloads use.

func (t *attempt) ID() string            { return t.id }
func (t *attempt) Dir() string           { return t.dir }
func (t *attempt) Log() *slog.Logger     { return t.log }
func (t *attempt) Adopted() bool         { return !t.createdHere }
func (t *attempt) Superseded() bool      { return t.superseded.Load() }
func (t *attempt) Done() <-chan struct{} { return t.done }
func (t *attempt) MarkFetched()          { t.times.fetched.mark() }
func (t *attempt) MarkLaunched()         { t.times.launched.mark() }

func (t *attempt) Record() workload.Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rec
}

func (t *attempt) Phase() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.status.GetPhase()
}

func (t *attempt) AllowTraffic(assignment *apiv1.SliceAssignment, n *keeper.Net) error {
	t.peersMu.Lock()
	defer t.peersMu.Unlock()
	return t.a.cfg.Network.AddSlice(t.policy(assignment, n, t.Record().Peers))
}

func (t *attempt) Signal(ctx context.Context, sig syscall.Signal) error {
	return t.a.cfg.Keeper.Signal(ctx, t.id, sig)
}

func (t *attempt) Kill(ctx context.Context, reason string) error {
	return t.a.cfg.Keeper.Kill(ctx, t.id, reason)
}
