package jobinit

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job/cores"
)

// everybody is the pid by which kill(2) and wait4(2) mean all other processes of the job.
const everybody = -1

// Children starts and reaps all child processes. The first process of a job also inherits orphans, so it has to wait for
// any child, and package os/exec would lose its own to that. The zero value is ready.
type Children struct {
	mu      sync.Mutex
	running map[int]*child
	closed  bool
}

// child leads a session and a process group.
type child struct {
	pid   int
	task  bool          // the rest of its process group is killed when it ends
	ended chan struct{} // closed when the fields below are set
	end   *v1.JobEnd
	usage *v1.Usage
}

// program says how to start a child.
type program struct {
	path      string
	args, env []string
	dir       string
	files     []*os.File
	terminal  bool // files[0] becomes its controlling terminal
	task      bool
	umask     uint32
	cpus      []int32 // empty: all
	stack     uint64  // the soft limit, from an srun that sets no variables for limits; 0: unchanged
}

// start returns the bare error number if the program cannot be executed.
func (c *Children) start(p program) (*child, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errs.E(errs.Conflict, "", "the job has ended")
	}
	// A child inherits umask and limits, and Go has no way to set them between fork and exec.
	defer syscall.Umask(syscall.Umask(int(p.umask)))
	env, limits := takeLimits(p.env)
	if _, given := limits[syscall.RLIMIT_STACK]; !given && p.stack != 0 {
		limits[syscall.RLIMIT_STACK] = p.stack
	}
	restore, err := limits.lend()
	if err != nil {
		return nil, err
	}
	attr := &syscall.ProcAttr{Dir: p.dir, Env: env, Sys: &syscall.SysProcAttr{Setsid: true, Setctty: p.terminal}}
	for _, f := range p.files {
		attr.Files = append(attr.Files, f.Fd())
	}
	var pid int
	err = cores.On(p.cpus, func() (err error) {
		pid, err = limits.forkExec(p.path, p.args, attr)
		return err
	})
	if restoreErr := restore(); err != nil {
		return nil, err
	} else if restoreErr != nil {
		return nil, errors.Join(restoreErr, kill(pid, syscall.SIGKILL))
	}
	if c.running == nil {
		c.running = map[int]*child{}
	}
	c.running[pid] = &child{pid: pid, task: p.task, ended: make(chan struct{})}
	return c.running[pid], nil
}

// Reap collects the children that have ended, and reports whether any are left. Call it after each SIGCHLD.
func (c *Children) Reap() (left bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		var status syscall.WaitStatus
		var used syscall.Rusage
		pid, err := syscall.Wait4(everybody, &status, syscall.WNOHANG, &used)
		switch {
		case errors.Is(err, syscall.ECHILD):
			return false, nil
		case err != nil || pid == 0:
			return true, os.NewSyscallError("wait4", err)
		}
		x := c.running[pid]
		if x == nil {
			continue
		}
		delete(c.running, pid)
		x.end = &v1.JobEnd{Code: int32(max(0, status.ExitStatus())), Signal: int32(max(0, status.Signal()))}
		x.usage = &v1.Usage{UserMicros: micros(used.Utime), SystemMicros: micros(used.Stime), PeakMemory: used.Maxrss << 10}
		if x.task {
			err = kill(-pid, syscall.SIGKILL)
		}
		close(x.ended)
		if err != nil {
			return true, err
		}
	}
}

func micros(t syscall.Timeval) int64 { return time.Duration(t.Nano()).Microseconds() }

// close refuses further starts.
func (c *Children) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
}
