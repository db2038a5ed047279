package pid1

import (
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// reaper is the only part of PID 1 that starts processes and waits for them.
//
// PID 1 inherits every orphan, so it must wait for any child with Wait4(-1). If other code, such as os/exec, waited
// for a child by pid, Wait4(-1) could steal that child's exit status. Starting, waiting and signalling are therefore
// all done here, on a single goroutine. This guarantees that a child is not reaped before it is in the table, that
// its pid is not reused before it has left the table, and that a signal never reaches an unrelated process.
type reaper struct {
	log      *slog.Logger
	ops      chan func()
	chld     chan os.Signal
	stop     chan struct{}
	children map[int]*child // owned by the run goroutine
}

// A child is a process started by the reaper. done is closed after status is set.
type child struct {
	pid     int
	started time.Time
	done    chan struct{}
	status  unix.WaitStatus
}

// A processSpec describes a process to start.
type processSpec struct {
	argv   []string
	env    []string
	cgroup string // directory of the cgroup to start in; empty means PID 1's cgroup
	output *os.File
}

// newReaper subscribes to SIGCHLD before any child can exist. The caller must then call run.
func newReaper(log *slog.Logger) *reaper {
	r := &reaper{
		log: log, ops: make(chan func()), chld: make(chan os.Signal, 1),
		stop: make(chan struct{}), children: map[int]*child{},
	}
	signal.Notify(r.chld, unix.SIGCHLD)
	return r
}

// run is the reaper's event loop. It returns after close. A buffer of one SIGCHLD is enough, because each signal
// triggers the reaping of all exited children.
func (r *reaper) run() {
	for {
		select {
		case <-r.chld:
			r.collect()
		case op := <-r.ops:
			op()
		case <-r.stop:
			signal.Stop(r.chld)
			return
		}
	}
}

// close stops run. No children are reaped afterwards.
func (r *reaper) close() { close(r.stop) }

func (r *reaper) collect() {
	for {
		var ws unix.WaitStatus
		pid, err := unix.Wait4(-1, &ws, unix.WNOHANG, nil)
		if err == unix.EINTR {
			continue
		}
		if err != nil || pid <= 0 {
			return // ECHILD means no children; pid 0 means that none has exited
		}
		c := r.children[pid]
		if c == nil { // an orphan
			continue
		}
		delete(r.children, pid)
		c.status = ws
		close(c.done)
	}
}

// do runs f on the event loop and waits for it to finish. It returns false if the loop has stopped.
func (r *reaper) do(f func()) bool {
	done := make(chan struct{})
	select {
	case r.ops <- func() { defer close(done); f() }:
		<-done
		return true
	case <-r.stop:
		return false
	}
}

// start starts p with /dev/null as its stdin and p.output as its stdout and stderr.
func (r *reaper) start(p processSpec) (*child, error) {
	null, err := os.OpenFile("/dev/null", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	sys := &syscall.SysProcAttr{Setsid: true}
	if p.cgroup != "" {
		dir, err := os.Open(p.cgroup)
		if err != nil {
			return nil, err
		}
		defer dir.Close()
		sys.UseCgroupFD, sys.CgroupFD = true, int(dir.Fd())
	}
	attr := &syscall.ProcAttr{
		Dir: "/", Env: p.env, Sys: sys,
		Files: []uintptr{null.Fd(), p.output.Fd(), p.output.Fd()},
	}
	var c *child
	ok := r.do(func() {
		var pid int
		pid, _, err = syscall.StartProcess(selfExe, p.argv, attr)
		if err == nil {
			c = &child{pid: pid, started: time.Now(), done: make(chan struct{})}
			r.children[pid] = c
		}
	})
	if !ok {
		return nil, os.ErrClosed
	}
	return c, err
}

// selfExe refers to this binary even if its file was renamed or removed.
const selfExe = "/proc/self/exe"

// signal sends sig to c, unless c has already been reaped.
func (r *reaper) signal(c *child, sig unix.Signal) {
	r.do(func() {
		if r.children[c.pid] != c {
			return
		}
		if err := unix.Kill(c.pid, sig); err != nil {
			r.log.Warn("cannot send signal", "pid", c.pid, "signal", sig, "err", err)
		}
	})
}
