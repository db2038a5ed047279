package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/runink/runink/agent/systems"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/cores"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/slice/keeper"
)

const (
	// hookTimeout is the default timeout for a prolog or epilog.
	hookTimeout = 2 * time.Minute
	// healthReportDelay is how long it takes the node to report to the leader that it is unhealthy.
	healthReportDelay = 3 * time.Second
)

// beforeJob waits until the job's system image (its root file system) is mounted, and runs the prolog. It returns
// the image's mount point, if the job has an image. Control nodes do not run hooks, so on a control node beforeJob
// fails if the image has a prolog or epilog.
func (t *Job) beforeJob(ctx context.Context, l *apiv1.JobLaunch) (root string, err error) {
	if l.System == nil && !t.runner.hook("", system.Prolog).exists() && !t.runner.hook("", system.Epilog).exists() {
		return "", nil
	}
	if l.System.GetHooks() && !t.runner.cfg.Hooks {
		return "", t.nodeFault(errors.New("the job's system has hooks, and control nodes do not run hooks"))
	}
	r := &workload.JobRecord{System: l.System, Env: hookVariables(l, t.node.Name())}
	if err := t.Update(func(rec *workload.Record) { rec.Job = r }); err != nil {
		return "", t.nodeFault(err)
	}
	if l.System != nil {
		if t.system, err = t.runner.awaitSystem(ctx, t, l.System); err != nil {
			return "", t.requeue(errors.Join(err, retry.Sleep(ctx, t.node.Scaled(healthReportDelay))))
		}
		root = t.system.Root()
	}
	if err := t.runHook(root, system.Prolog, r.Env); err != nil {
		return "", t.requeue(err)
	}
	return root, nil
}

// afterJob runs the epilog. It requeues a failed job if the job's system image has a corrupt block.
func (t *Job) afterJob(ctx context.Context, exit *keeper.Exit) error {
	rec := t.Record()
	r, done := rec.Job, rec.Done
	if r == nil || r.Env == nil {
		return nil
	}
	root := ""
	if r.System != nil {
		if t.Exit(exit, &workload.Record{Done: done}).Reason != workload.ExitSuccess && isCorrupt(t.system) {
			t.Log().Warn("requeueing job", "why", t.requeue(errors.New("a block of the job's system is corrupt")))
			if err := retry.Sleep(ctx, t.node.Scaled(healthReportDelay)); err != nil {
				return err
			}
		}
		if !r.System.Hooks {
			return ctx.Err()
		}
		m, err := t.runner.awaitSystem(ctx, t, r.System)
		if err != nil {
			t.Log().Warn("cannot run epilog", "err", t.drain(system.Epilog, err))
			return ctx.Err()
		}
		root = m.Root()
	}
	if err := t.runHook(root, system.Epilog, r.Env); err != nil {
		t.Log().Warn("epilog failed", "err", err)
	}
	return ctx.Err()
}

// isCorrupt reports whether a mount has hit a corrupt block. It also returns true if Damaged fails, because the
// cache unmounts corrupt images, and Damaged fails once the device is gone.
func isCorrupt(m systems.Mount) bool {
	if m == nil {
		return false
	}
	corrupt, err := m.Damaged()
	return corrupt || err != nil
}

// requeue records that the job ended because of a fault of this node, which causes the job to be requeued.
func (t *Job) requeue(cause error) error {
	err := t.nodeFault(cause)
	return errors.Join(err, t.Update(func(r *workload.Record) { r.Fault = err.Error() }))
}

// runHook runs a prolog or epilog, if it exists, and drains the node if the hook fails.
func (t *Job) runHook(root, name string, env []string) (err error) {
	h := t.runner.hook(root, name)
	if !h.exists() {
		return nil
	}
	limit, err := h.timeout(t.node.Scaled(hookTimeout))
	if err != nil {
		return t.drain(name, err)
	}
	// Cancelling the job does not interrupt its prolog, because that would leave the node half prepared.
	hookCtx, cancel := context.WithTimeout(t.node.Context(), limit)
	defer cancel()
	select {
	case err = <-h.start(hookCtx, append(env, "SLURM_SCRIPT_CONTEXT="+name+"_slurmd")):
	case <-hookCtx.Done():
	}
	switch {
	case t.node.Context().Err() != nil:
		return t.node.Context().Err()
	case hookCtx.Err() != nil:
		err = timeoutError(limit)
	case err == nil:
		return nil
	}
	return t.drain(name, err)
}

// drain asks the leader to drain the node because a hook failed, and returns the reason.
func (t *Job) drain(hook string, cause error) error {
	reason := fmt.Errorf("%s: %w", hook, cause)
	return errors.Join(reason, t.node.Retry(t.node.Context(), t.Log(), "drain the node", func(ctx context.Context) error {
		_, err := apiv1.NewJobServiceClient(t.node.API()).DrainCaller(ctx, &apiv1.DrainCallerRequest{Reason: reason.Error()})
		return err
	}))
}

// hookVariables returns the environment variables that Slurm passes to its Prolog and Epilog.
func hookVariables(l *apiv1.JobLaunch, node string) []string {
	j := l.Job
	return []string{
		"SLURMD_NODENAME=" + node, "SLURM_CLUSTER_NAME=" + l.Cluster, fmt.Sprint("SLURM_JOB_ID=", j.Id), fmt.Sprint("SLURM_JOBID=", j.Id),
		"SLURM_JOB_USER=" + j.User, fmt.Sprint("SLURM_JOB_UID=", l.User.GetUid()), fmt.Sprint("SLURM_JOB_GID=", l.User.GetGid()),
		"SLURM_JOB_ACCOUNT=" + j.Spec.GetHerd(), "SLURM_JOB_PARTITION=" + j.Spec.GetPartition(), "SLURM_JOB_WORK_DIR=" + j.Spec.GetWorkDir(),
		"SLURM_JOB_NODELIST=" + notation.CompressHosts(job.Nodes(j)), "SLURM_JOB_GPUS=" + cores.List(l.Gpus), fmt.Sprint("SLURM_RESTART_COUNT=", j.Restarts),
	}
}
