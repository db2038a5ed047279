package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/agent/systems"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/cores"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/sandbox"
)

// jobGrace is how long a job's init process has to shut the job down gracefully before the keeper kills it.
const jobGrace = job.KillWait + 5*time.Second

// jobThreads returns the thread limit for a job with the given number of CPUs on this node. The limit grows by 512
// per CPU, which is half of the 1,024 PIDs per CPU that Linux allows by default. So even a job that has the whole
// node leaves about half of the PIDs free.
func jobThreads(cpus int32) int64 { return 4096 + 512*int64(max(0, cpus-1)) }

// Job is the workload of a batch job on one of its nodes.
type Job struct {
	workload.Attempt
	runner *Runner
	node   workload.Node

	herd        string
	address     string   // the overlay address of the slice
	egressRules []string // egress rules: the addresses outside the cluster that the job may reach
	scratchSize int64
	system      systems.Mount // set if this agent launched the job on a system

	signals   chan []slicechan.Signal // the latest signal list, if not sent yet
	timeLimit chan workload.TimeLimit // the latest time limit
	suspended atomic.Bool

	latestLimit *workload.TimeLimit // used only by UpdateAssignment
	spool       stepSpool

	prepared     chan struct{}           // closed once the job is being served, or has ended without being served
	preparedOnce sync.Once               // closes prepared
	process      atomic.Pointer[os.File] // pidfd of the job's init process while it is running
}

// NewJob returns the workload of an attempt. It restores the claims of a job that a previous agent launched.
func (rn *Runner) NewJob(t workload.Attempt, assignment *apiv1.SliceAssignment) *Job {
	j := &Job{
		Attempt: t, runner: rn, node: rn.node, herd: assignment.Herd, address: assignment.Address,
		egressRules: assignment.GetEgress().GetAllowed(), scratchSize: assignment.GetLimits().GetDisk(),
		signals: make(chan []slicechan.Signal, 1), timeLimit: make(chan workload.TimeLimit, 1), prepared: make(chan struct{}),
	}
	j.restoreClaim()
	return j
}

// UpdateAssignment implements workload.Workload.
func (t *Job) UpdateAssignment(assignment *apiv1.SliceAssignment) {
	t.setTimeLimit(workload.TimeLimit{Seconds: assignment.TimeLimitSeconds, Suspended: assignment.Suspended})
	t.setSignals(assignment.Signals)
}

// StartUpdates implements workload.Workload.
func (t *Job) StartUpdates(ctx context.Context, conn *slicechan.Conn) {
	t.node.Go(func() { t.sendSignals(ctx, conn) })
	t.node.Go(func() { t.enforceTimeLimit(ctx, conn) })
}

// Finish implements workload.Workload.
func (t *Job) Finish(ctx context.Context, exit *keeper.Exit) (*slicechan.Fail, error) {
	if exit.Reason == keeper.ReasonOOM {
		t.notifyOwner(ctx, "out of memory on node "+t.node.Name()+": "+exit.Detail+"; raise --mem")
	}
	// The init process waits for an agent and for srun before it exits, so after an outage the job seems to end too late.
	if done := t.Record().Done; t.callersMayBeAbsent() && done != nil && done.Script != nil {
		if ended := time.Unix(0, done.Script.Ended); ended.After(exit.Started) && ended.Before(exit.Ended) {
			exit.Ended = ended
		}
	}
	return nil, t.afterJob(ctx, exit)
}

// reconnectTime is how long commands on submit hosts may take to reach their jobs again after an outage.
const reconnectTime = 2 * time.Minute

// callersMayBeAbsent reports whether there is an outage, or one has just ended. Only then is the init process, which
// the job's user controls, trusted to say that the work ended before the process did.
func (t *Job) callersMayBeAbsent() bool { return t.node.ConnectedFor() < t.node.Scaled(reconnectTime) }

// Release implements workload.Workload.
func (t *Job) Release() {
	t.preparedOnce.Do(func() { close(t.prepared) })
	t.runner.ReleaseSystem(t)
	t.releaseClaim()
	t.flushSteps(t.node.Context()) // The leader accepts steps only until it learns of the exit.
}

// launchRecord returns the job's record. It returns nil before the launch.
func (t *Job) launchRecord() *workload.JobRecord {
	return t.Record().Job
}

// recordLaunch assigns CPUs to the job and saves the job's resources in its record.
func (t *Job) recordLaunch(l *apiv1.JobLaunch) error {
	if l.Network != job.NodeNetwork {
		l.Script.Key = nil
	} else if len(l.Script.Key) == 0 {
		return errors.New("the job was submitted before the upgrade and has no key for the node's network; resubmit it")
	}
	r := *cmp.Or(t.launchRecord(), &workload.JobRecord{})
	r.UID, r.Nodes, r.Network, r.Key, r.Launched = l.User.GetUid(), job.Nodes(l.Job), l.Network, l.Script.Key, t.node.Boottime()
	r.ID = l.Job.Id
	r.Held = l.Script.Kind == job.KindAllocation && !l.Script.Unheld
	r.Routable = l.RoutableAddresses
	err := t.claimResources(l, &r)
	l.Cpus = r.CPUs
	return errors.Join(err, t.Update(func(rec *workload.Record) { rec.Job = &r }))
}

// Launch asks the keeper to start a batch job. The job's init process reads the JobLaunch from its first passed
// descriptor.
func (t *Job) Launch(ctx context.Context, assignment *apiv1.SliceAssignment) (*keeper.Handle, error) {
	tools, err := t.runner.jobTools.ensureDir(t.runner.deps.Dir, t.runner.deps.Engine)
	if err != nil {
		return nil, errs.Wrap("install job commands", err)
	}
	l, err := t.fetchLaunch(ctx)
	if err != nil {
		return nil, err
	}
	l.Gpus = assignment.Gpus
	l.OutageGraceMs = assignment.Outage.GetGraceMs()
	root, err := t.beforeJob(ctx, l)
	if err != nil {
		return nil, err
	}
	ls := workload.NewLaunchSpec(t.ID(), assignment, tools) // no time limit here; enforceTimeLimit enforces it
	ls.Kind, ls.Args, ls.Env = sandbox.Program, []string{sandbox.BundleDir + "/" + job.InitName}, []string{"GOMAXPROCS=1"}
	ls.Limits.Pids, ls.Limits.TmpBytes = jobThreads(l.Job.Shares[l.Share].Cpus), ls.Limits.Memory
	ls.Host = &sandbox.Host{
		Name: t.node.Name(), System: root, UID: l.User.GetUid(), GID: l.User.GetGid(), Groups: l.User.GetGroups(),
		Own:    l.User.GetUid() == t.runner.cfg.OwnUser,
		Mounts: []sandbox.Mount{{Path: filepath.Dir(job.Socket), ReadOnly: true}},
	}
	files := jobFiles{nil}
	defer files.close()
	if err := t.configureSandbox(ctx, l, ls, &files); err != nil {
		return nil, err
	}
	if err := cmp.Or(t.configureNetwork(assignment, l, ls), t.recordLaunch(l)); err != nil {
		return nil, t.nodeFault(err)
	}
	ls.CPUs = cores.List(l.Cpus)
	if files[0], err = launchMemfd(l); err != nil {
		return nil, err
	}
	// A Conflict means that an earlier attempt of this job has been fenced but has not exited yet, so retry the
	// launch. (Pipeline slices do not retry here, because pipelines have their own retries.)
	h, err := t.StartSlice(ctx, ls, files, errs.Conflict)
	if err != nil {
		return nil, t.nodeFault(err)
	}
	if err := t.Update(func(r *workload.Record) { r.Launched = true }); err != nil {
		t.Log().Error("failed to save attempt record", "err", err)
	}
	return h, nil
}

func (t *Job) fetchLaunch(ctx context.Context) (l *apiv1.JobLaunch, err error) {
	run, slice, epoch := t.Key()
	err = t.RetryWhilePlaced(ctx, "fetch job", func(ctx context.Context) (err error) {
		l, err = apiv1.NewJobServiceClient(t.node.API()).Launch(ctx, &apiv1.LaunchJobRequest{Key: &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch}})
		return err
	})
	return l, err
}

// launchMemfd returns an in-memory file that holds l, so that l never reaches a disk. The encoding is JSON, because
// initializing protobuf would take a sixth of the init process's run time.
func launchMemfd(l *apiv1.JobLaunch) (*os.File, error) {
	data, err := json.Marshal(l)
	if err != nil {
		return nil, err
	}
	fd, err := unix.MemfdCreate("job", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), "job")
	if _, err := f.WriteAt(data, 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// StopGracefully implements workload.Workload.
func (t *Job) StopGracefully(ctx context.Context, kill func(context.Context) error) bool {
	if t.Signal(ctx, syscall.SIGTERM) != nil {
		return false // the caller kills the job immediately, and handles an unresponsive keeper
	}
	t.node.Go(func() {
		select {
		case <-t.Done():
		case <-t.node.Context().Done():
		case <-time.After(t.node.Scaled(jobGrace)):
			t.RetryKill(kill)
		}
	})
	return true
}

// Exit implements workload.Workload.
func (*Job) Exit(e *keeper.Exit, r *workload.Record) *apiv1.SliceExit {
	done, fail := r.Done, r.Fail
	x := workload.ClassifyExit(e, nil, fail)
	if done != nil && done.Script != nil && e.Reason != keeper.ReasonOOM {
		s := done.Script
		x = &apiv1.SliceExit{Reason: workload.ExitSuccess, Code: s.Code, Signal: s.Signal}
		switch {
		case s.TimedOut:
			x.Reason, x.Hint = workload.ExitReason(keeper.ReasonTimeLimit), "raise --time"
		case s.Signal != 0:
			x.Reason = workload.ExitReason(keeper.ReasonSignal)
		case s.Code != 0:
			x.Reason = workload.ExitCode
		}
	} else if fail != nil && e.Reason == keeper.ReasonExited {
		x.Reason, x.Code = workload.ExitReason(keeper.ReasonFailed), 0
	}
	if r.TimedOut {
		x.Reason, x.Hint = workload.ExitReason(keeper.ReasonTimeLimit), "raise --time"
	} else if r.Dropped != "" {
		x.Reason, x.Message = workload.ExitReason(keeper.ReasonKilled), r.Dropped
	} else if r.Fault != "" {
		x.Reason, x.Message = workload.ExitReason(keeper.ReasonLost), r.Fault
	}
	x.Usage = workload.UsageOf(e.Usage)
	return x
}
