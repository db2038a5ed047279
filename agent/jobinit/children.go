package jobinit

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/job/cores"
)

// allProcesses is the PID that stands for all other processes of the job in kill(2) and wait4(2).
const allProcesses = -1

// Children starts and reaps all child processes. A job's init process also inherits orphans, so it must call wait4
// for any child. That call would also collect the exit statuses that package os/exec waits for, so os/exec cannot be
// used. The zero value is ready to use.
type Children struct {
	mu        sync.Mutex
	running   map[int]*child
	closed    bool
	suspended bool          // new children are stopped too
	resumed   chan struct{} // closed when the latest suspension ends
	expected  int           // see expect

	recent recentProcesses
}

// child is a child process. It leads its own session and process group.
type child struct {
	pid   int
	task  bool          // kill the rest of the process group when the child exits
	ended chan struct{} // closed when the fields below are set
	end   *v1.JobEnd
	usage *v1.Usage
}

// processSpec describes how to start a child.
type processSpec struct {
	path       string
	args, env  []string
	dir        string
	files      []*os.File
	terminal   bool // files[0] becomes the controlling terminal
	task       bool
	umask      uint32
	cpus       []int32  // empty means all CPUs
	nodeLimits []string // see JobPolicy.node_limits
	stack      uint64   // soft stack limit, from an srun version that does not pass limits in environment variables; 0 means unchanged
}

// start starts a child. If the program cannot be executed, it returns the unwrapped errno.
func (c *Children) start(p processSpec) (*child, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errs.E(errs.Conflict, "", "the job has ended")
	}
	// Set the umask and limits in this process for the child to inherit, because Go cannot set them between fork and
	// exec.
	defer syscall.Umask(syscall.Umask(int(p.umask)))
	env, limits := extractLimits(p.env)
	if _, hasStackLimit := limits[syscall.RLIMIT_STACK]; !hasStackLimit && p.stack != 0 {
		limits[syscall.RLIMIT_STACK] = p.stack
	}
	limits.keepNodeLimits(p.nodeLimits, p.env)
	restore, err := limits.applyToSelf()
	if err != nil {
		return nil, err
	}
	attr := &syscall.ProcAttr{Dir: p.dir, Env: env, Sys: &syscall.SysProcAttr{Setsid: true, Setctty: p.terminal}}
	for _, f := range p.files {
		attr.Files = append(attr.Files, f.Fd())
	}
	var pid int
	err = cores.WithAffinity(p.cpus, func() (err error) {
		pid, err = limits.forkExec(p.path, p.args, attr)
		return err
	})
	if restoreErr := restore(); err != nil {
		return nil, err
	} else if restoreErr != nil {
		return nil, errors.Join(restoreErr, kill(pid, syscall.SIGKILL))
	}
	if c.suspended {
		if err := kill(-pid, syscall.SIGSTOP); err != nil {
			return nil, err
		}
	}
	mapsx.Set(&c.running, pid, &child{pid: pid, task: p.task, ended: make(chan struct{})})
	return c.running[pid], nil
}

// Reap collects the children that have exited, and reports whether any remain. Call it after each SIGCHLD.
func (c *Children) Reap() (childrenRemain bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		var status syscall.WaitStatus
		var rusage syscall.Rusage
		pid, err := syscall.Wait4(allProcesses, &status, syscall.WNOHANG, &rusage)
		switch {
		case errors.Is(err, syscall.ECHILD):
			return c.expected > 0, nil
		case err != nil || pid == 0:
			return true, os.NewSyscallError("wait4", err)
		}
		x := c.running[pid]
		if x == nil {
			continue
		}
		delete(c.running, pid)
		x.end = &v1.JobEnd{Code: int32(max(0, status.ExitStatus())), Signal: int32(max(0, status.Signal()))}
		x.usage = &v1.Usage{UserMicros: micros(rusage.Utime), SystemMicros: micros(rusage.Stime), PeakMemory: rusage.Maxrss << 10}
		if x.task {
			err = kill(-pid, syscall.SIGKILL)
		}
		close(x.ended)
		if err != nil {
			return true, err
		}
	}
}

// expect makes Reap report that children remain until done is called, so that the job does not end between a task and
// its epilog.
func (c *Children) expect() (done func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expected++
	return func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.expected--
		return kill(os.Getpid(), syscall.SIGCHLD)
	}
}

func micros(t syscall.Timeval) int64 { return time.Duration(t.Nano()).Microseconds() }

// close makes all later calls to start fail.
func (c *Children) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
}
