package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/agent/systems"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/cores"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/sandbox"
)

// jobGrace is how long the keeper leaves a job's first process to end the job in order.
const jobGrace = job.KillWait + 5*time.Second

// jobThreads limits the threads of a job that has so many CPUs on this node. Linux has 1,024 pids for each processor by default,
// so even a job with the whole node leaves half of them.
func jobThreads(cpus int32) int64 { return 4096 + 512*int64(max(0, cpus-1)) }

// batchJob is the workload of a batch job on one of its nodes.
type batchJob struct {
	*attempt
	allowed     []string // what it may reach outside the cluster
	scratchSize int64
	system      systems.Mount // if this agent has launched it on one

	signals chan []slicechan.Signal // the newest that were not sent yet
	limit   chan int64              // the newest time limit, in seconds

	prepared chan struct{}           // closed when it is attended, or will never be
	prepare  sync.Once               // closes prepared
	process  atomic.Pointer[os.File] // a pidfd of its first process while it runs
}

func newBatchJob(t *attempt, as *apiv1.SliceAssignment) *batchJob {
	j := &batchJob{
		attempt: t, allowed: as.GetEgress().GetAllowed(), scratchSize: as.GetLimits().GetDisk(),
		signals: make(chan []slicechan.Signal, 1), limit: make(chan int64, 1), prepared: make(chan struct{}),
	}
	j.reclaim()
	return j
}

// jobs returns the batch jobs among the attempts.
func (a *Agent) jobs() (all []*batchJob) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.attempts {
		if j, ok := t.work.(*batchJob); ok {
			all = append(all, j)
		}
	}
	return all
}

func (t *batchJob) change(as *apiv1.SliceAssignment) {
	t.wantLimit(as.TimeLimitSeconds)
	t.wantSignals(as.Signals)
}

func (t *batchJob) instruct(ctx context.Context, conn *slicechan.Conn) {
	t.a.wg.Go(func() { t.sendSignals(ctx, conn) })
	t.a.wg.Go(func() { t.keepLimit(ctx, conn) })
}

func (t *batchJob) finish(ctx context.Context, exit *keeper.Exit) (*slicechan.Fail, error) {
	if exit.Reason == keeper.ReasonOOM {
		t.tellOwner(ctx, "out of memory on node "+t.a.cfg.Node+": "+exit.Detail+"; raise --mem")
	}
	return nil, t.afterJob(ctx, exit)
}

func (t *batchJob) release() {
	t.prepare.Do(func() { close(t.prepared) })
	t.a.inUse.Delete(t)
	t.unclaim()
}

// jobRecord is what serving a job and ending it need, under another agent too.
type jobRecord struct {
	System *apiv1.SystemVersion `json:"system,omitempty"`
	Env    []string             `json:"env,omitempty"` // of its hooks; nil: it has neither hooks nor a system

	UID      uint32        `json:"uid,omitempty"`
	Nodes    []string      `json:"nodes,omitempty"`
	Routable []string      `json:"routable,omitempty"` // as JobLaunch.routable_addresses
	Network  string        `json:"network,omitempty"`
	Key      []byte        `json:"key,omitempty"` // on the node's network
	CPUs     []int32       `json:"cpus,omitempty"`
	Launched time.Duration `json:"launched,omitempty"` // since the boot
}

// jobRecord returns nil before the launch, and for a job that an earlier release has launched.
func (t *batchJob) jobRecord() *jobRecord {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rec.Job
}

// recordLaunch gives a job its processors, and records what it has.
func (t *batchJob) recordLaunch(l *apiv1.JobLaunch) error {
	if l.Network != job.NodeNetwork {
		l.Script.Key = nil
	} else if len(l.Script.Key) == 0 {
		return errors.New("the job was submitted before the upgrade, and has no key for the node's network; submit it again")
	}
	r := *cmp.Or(t.jobRecord(), &jobRecord{})
	r.UID, r.Nodes, r.Network, r.Key, r.Launched = l.User.GetUid(), job.Nodes(l.Job), l.Network, l.Script.Key, keeper.Boottime()
	r.Routable = l.RoutableAddresses
	err := t.claim(l, &r)
	l.Cpus = r.CPUs
	return errors.Join(err, t.update(func(rec *record) { rec.Job = &r }))
}

// launch has the keeper start a batch job. Its first process reads the JobLaunch from its first descriptor.
func (t *batchJob) launch(ctx context.Context, as *apiv1.SliceAssignment) (*keeper.Handle, error) {
	tools, err := t.a.jobTools.folder(t.a.cfg.Dir, t.a.cfg.Engine)
	if err != nil {
		return nil, errs.Wrap("provide the commands of jobs", err)
	}
	l, err := t.askForJob(ctx)
	if err != nil {
		return nil, err
	}
	l.Gpus = as.Gpus
	root, err := t.beforeJob(ctx, l)
	if err != nil {
		return nil, err
	}
	ls := t.launchSpec(as, tools)
	ls.Kind, ls.Args, ls.Env = sandbox.Program, []string{sandbox.BundleDir + "/" + job.InitName}, []string{"GOMAXPROCS=1"}
	ls.Limits.Pids, ls.Limits.TmpBytes = jobThreads(l.Job.Shares[l.Share].Cpus), ls.Limits.Memory
	ls.TimeLimit = 0 // see keepLimit
	ls.Host = &sandbox.Host{
		Name: t.a.cfg.Node, System: root, UID: l.User.GetUid(), GID: l.User.GetGid(), Groups: l.User.GetGroups(),
		Own:    l.User.GetUid() == t.a.cfg.OwnUser,
		Mounts: []sandbox.Mount{{Path: filepath.Dir(job.Socket), ReadOnly: true}},
	}
	files := jobFiles{nil}
	defer files.close()
	if err := t.furnishJob(ctx, l, ls, &files); err != nil {
		return nil, err
	}
	if err := cmp.Or(t.connectJob(as, l, ls), t.recordLaunch(l)); err != nil {
		return nil, t.nodeFault(err)
	}
	ls.CPUs = cores.List(l.Cpus)
	if files[0], err = inMemory(l); err != nil {
		return nil, err
	}
	// The conflict is with its fenced attempt, which has not ended yet. A pipeline has retries for that.
	h, err := t.startSlice(ctx, ls, files, errs.Conflict)
	if err != nil {
		return nil, t.nodeFault(err)
	}
	return h, nil
}

func (t *batchJob) askForJob(ctx context.Context) (l *apiv1.JobLaunch, err error) {
	run, slice, epoch := t.key()
	err = t.askWhilePlaced(ctx, "ask for the job", func(ctx context.Context) (err error) {
		l, err = apiv1.NewJobServiceClient(t.a.cfg.API).Launch(ctx, &apiv1.LaunchJobRequest{Key: &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch}})
		return err
	})
	return l, err
}

// inMemory returns a file with a launch that never reaches a disk. It is JSON, because the first use of protobuf would cost the
// job's first process a sixth of its time.
func inMemory(l *apiv1.JobLaunch) (*os.File, error) {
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

func (t *batchJob) warn(ctx context.Context, kill func(context.Context) error) bool {
	if t.a.cfg.Keeper.Signal(ctx, t.id, syscall.SIGTERM) != nil {
		return false // the caller kills at once, and handles a keeper that does not answer
	}
	t.a.wg.Go(func() {
		select {
		case <-t.done:
		case <-t.a.life.Done():
		case <-time.After(t.a.scaled(jobGrace)):
			t.insist(kill)
		}
	})
	return true
}

func (*batchJob) exit(e *keeper.Exit, r *record) *apiv1.SliceExit {
	done, fail := r.Done, r.Fail
	x := exitOf(e, nil, fail)
	if done != nil && done.Script != nil && e.Reason != keeper.ReasonOOM {
		s := done.Script
		x = &apiv1.SliceExit{Reason: exitSuccess, Code: s.Code, Signal: s.Signal}
		switch {
		case s.TimedOut:
			x.Reason, x.Hint = exitReasons[keeper.ReasonTimeLimit], "raise --time"
		case s.Signal != 0:
			x.Reason = exitReasons[keeper.ReasonSignal]
		case s.Code != 0:
			x.Reason = exitCode
		}
	} else if fail != nil && e.Reason == keeper.ReasonExited {
		x.Reason, x.Code = exitReasons[keeper.ReasonFailed], 0
	}
	if r.TimedOut {
		x.Reason, x.Hint = exitReasons[keeper.ReasonTimeLimit], "raise --time"
	} else if r.Dropped != "" {
		x.Reason, x.Message = exitReasons[keeper.ReasonKilled], r.Dropped
	} else if r.Fault != "" {
		x.Reason, x.Message = exitReasons[keeper.ReasonLost], r.Fault
	}
	x.Usage = usageOf(e.Usage)
	return x
}

// jobTools is the folder that jobs see as /bundle: a copy of jobProgram, under the names that jobs call it by.
type jobTools struct {
	mu    sync.Mutex
	ready bool
}

// folder fills the folder when the first job of this agent starts. Running jobs keep the folder, and get the new copy.
func (j *jobTools) folder(agentDir, engine string) (string, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	dir := filepath.Join(agentDir, "job-tools")
	if j.ready {
		return dir, nil
	}
	if err := errors.Join(publicFolder(dir), publicFolder(filepath.Join(dir, "bin")), copyProgram(jobProgram(engine), filepath.Join(dir, job.InitName))); err != nil {
		return "", err
	}
	for _, name := range job.Commands() {
		if err := provideCommand(filepath.Join(dir, "bin"), name, engine); err != nil {
			return "", err
		}
	}
	j.ready = true
	return dir, nil
}

// publicFolder makes a folder that every user can read, whatever the umask is.
func publicFolder(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

func copyProgram(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to + ".new")
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err := errors.Join(err, out.Chmod(0o755), out.Close()); err != nil {
		return err
	}
	return os.Rename(out.Name(), to)
}
