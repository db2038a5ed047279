package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/runink/runink/agent/systems"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/cores"
	"github.com/runink/runink/internal/job/notation"
	"github.com/runink/runink/internal/system"
	"github.com/runink/runink/slice/keeper"
)

const (
	// hookTimeout bounds a prolog or an epilog that has no limit of its own.
	hookTimeout = 2 * time.Minute
	// unhealthyAfter is how long a node needs to tell the leader that it takes no new work.
	unhealthyAfter = 3 * time.Second
)

// beforeJob waits for a job's system, runs the prolog, and returns the folder of the system, if the job has one.
func (t *batchJob) beforeJob(ctx context.Context, l *apiv1.JobLaunch) (root string, err error) {
	if l.System == nil && !t.a.hook("", system.Prolog).exists() && !t.a.hook("", system.Epilog).exists() {
		return "", nil
	}
	if l.System.GetHooks() && !t.a.cfg.Hooks {
		return "", t.nodeFault(errors.New("the job's system has hooks, which a control node does not run"))
	}
	r := &jobRecord{System: l.System, Env: hookVariables(l, t.a.cfg.Node)}
	if err := t.update(func(rec *record) { rec.Job = r }); err != nil {
		return "", t.nodeFault(err)
	}
	if l.System != nil {
		if t.system, err = t.awaitSystem(ctx, l.System); err != nil {
			return "", t.requeue(errors.Join(err, sleep(ctx, t.a.scaled(unhealthyAfter))))
		}
		root = t.system.Root()
	}
	if err := t.runHook(root, system.Prolog, r.Env); err != nil {
		return "", t.requeue(err)
	}
	return root, nil
}

// afterJob runs the epilog. A job that has failed on a damaged system starts again.
func (t *batchJob) afterJob(ctx context.Context, exit *keeper.Exit) error {
	t.mu.Lock()
	r, done := t.rec.Job, t.rec.Done
	t.mu.Unlock()
	if r == nil || r.Env == nil {
		return nil
	}
	root := ""
	if r.System != nil {
		if t.exit(exit, &record{Done: done}).Reason != exitSuccess && damaged(t.system) {
			t.log.Warn("the job starts again", "why", t.requeue(errors.New("a block of its system is damaged")))
			if err := sleep(ctx, t.a.scaled(unhealthyAfter)); err != nil {
				return err
			}
		}
		if !r.System.Hooks {
			return ctx.Err()
		}
		m, err := t.awaitSystem(ctx, r.System)
		if err != nil {
			t.log.Warn("the epilog cannot run", "err", t.drain(system.Epilog, err))
			return ctx.Err()
		}
		root = m.Root()
	}
	if err := t.runHook(root, system.Epilog, r.Env); err != nil {
		t.log.Warn("the epilog has failed", "err", err)
	}
	return ctx.Err()
}

// damaged reports whether a mount has met a damaged block. The device of one that was removed for that is gone.
func damaged(m systems.Mount) bool {
	if m == nil {
		return false
	}
	found, err := m.Damaged()
	return found || err != nil
}

// requeue records that the job ends by a fault of this node, so that it starts again.
func (t *batchJob) requeue(cause error) error {
	err := t.nodeFault(cause)
	return errors.Join(err, t.update(func(r *record) { r.Fault = err.Error() }))
}

// runHook runs a prolog or an epilog, if there is one. If that fails, the node is drained.
func (t *batchJob) runHook(root, name string, env []string) (err error) {
	h := t.a.hook(root, name)
	if !h.exists() {
		return nil
	}
	limit, err := h.limit(t.a.scaled(hookTimeout))
	if err != nil {
		return t.drain(name, err)
	}
	// A cancelled job does not cut its prolog short, which would leave the node half prepared.
	limited, cancel := context.WithTimeout(t.a.life, limit)
	defer cancel()
	select {
	case err = <-h.start(limited, append(env, "SLURM_SCRIPT_CONTEXT="+name+"_slurmd")):
	case <-limited.Done():
	}
	switch {
	case t.a.life.Err() != nil:
		return t.a.life.Err()
	case limited.Err() != nil:
		err = tooLate(limit)
	case err == nil:
		return nil
	}
	return t.drain(name, err)
}

// drain has the node drained for a hook that has failed, and returns the reason.
func (t *batchJob) drain(hook string, cause error) error {
	reason := fmt.Errorf("%s: %w", hook, cause)
	return errors.Join(reason, t.a.retry(t.a.life, t.log, "drain the node", func(ctx context.Context) error {
		_, err := apiv1.NewJobServiceClient(t.a.cfg.API).DrainCaller(ctx, &apiv1.DrainCallerRequest{Reason: reason.Error()})
		return err
	}))
}

// hookVariables returns the variables that Slurm gives to its Prolog and Epilog.
func hookVariables(l *apiv1.JobLaunch, node string) []string {
	j := l.Job
	return []string{
		"SLURMD_NODENAME=" + node, "SLURM_CLUSTER_NAME=" + l.Cluster, fmt.Sprint("SLURM_JOB_ID=", j.Id), fmt.Sprint("SLURM_JOBID=", j.Id),
		"SLURM_JOB_USER=" + j.User, fmt.Sprint("SLURM_JOB_UID=", l.User.GetUid()), fmt.Sprint("SLURM_JOB_GID=", l.User.GetGid()),
		"SLURM_JOB_ACCOUNT=" + j.Spec.GetHerd(), "SLURM_JOB_PARTITION=" + j.Spec.GetPartition(), "SLURM_JOB_WORK_DIR=" + j.Spec.GetWorkDir(),
		"SLURM_JOB_NODELIST=" + notation.CompressHosts(job.Nodes(j)), "SLURM_JOB_GPUS=" + cores.List(l.Gpus), fmt.Sprint("SLURM_RESTART_COUNT=", j.Restarts),
	}
}
