package jobinit

import (
	"errors"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/job/plain"
)

// limits are the soft limits of a child, by resource. None is raised above the node's hard limit.
type limits map[int]uint64

// takeLimits removes the variables that carry limits from an environment.
func takeLimits(env []string) ([]string, limits) {
	l, resources := limits{}, plain.Limits()
	return slices.DeleteFunc(slices.Clone(env), func(e string) bool {
		rest, carries := strings.CutPrefix(e, plain.LimitPrefix)
		name, text, _ := strings.Cut(rest, "=")
		if resource, known := resources[name]; carries && known {
			if n, err := strconv.ParseUint(text, 10, 64); err == nil {
				l[resource] = n
			}
		}
		return carries
	}), l
}

// harmful reports whether a limit could end this process. A child gets such limits from forkExec.
func harmful(resource int) bool {
	return resource == unix.RLIMIT_AS || resource == unix.RLIMIT_DATA || resource == unix.RLIMIT_CPU
}

// lend sets the harmless limits in this process, for a child to inherit, until restore is called.
func (l limits) lend() (restore func() error, err error) {
	before := map[int]*syscall.Rlimit{}
	restore = func() (err error) {
		for resource, limit := range before {
			err = errors.Join(err, syscall.Setrlimit(resource, limit))
		}
		return os.NewSyscallError("setrlimit", err)
	}
	for resource, soft := range l {
		if harmful(resource) {
			continue
		}
		own := &syscall.Rlimit{}
		if err = syscall.Getrlimit(resource, own); err == nil {
			before[resource] = own
			err = syscall.Setrlimit(resource, &syscall.Rlimit{Cur: min(soft, own.Max), Max: own.Max})
		}
		if err != nil {
			return nil, errors.Join(os.NewSyscallError("setrlimit", err), restore())
		}
	}
	return restore, nil
}

// forkExec starts a child with the harmful limits, and its pid in taskPID. It traces the child, which then stops before its first
// instruction. Where the host forbids tracing, the child gets the limits just after its start, and no such variable.
func (l limits) forkExec(path string, args []string, attr *syscall.ProcAttr) (pid int, err error) {
	l = maps.Clone(l)
	maps.DeleteFunc(l, func(resource int, soft uint64) bool { return !harmful(resource) || soft == unix.RLIM_INFINITY })
	runtime.LockOSThread() // The tracer is a thread.
	defer runtime.UnlockOSThread()
	env := slices.DeleteFunc(slices.Clone(attr.Env), func(e string) bool { return strings.HasPrefix(e, taskPID) })
	attr.Sys.Ptrace, attr.Env = true, append(env, taskPID+strings.Repeat(" ", pidDigits))
	if pid, err = syscall.ForkExec(path, args, attr); err == syscall.EPERM {
		attr.Sys.Ptrace, attr.Env = false, env
		pid, err = syscall.ForkExec(path, args, attr)
	}
	if err != nil {
		return 0, err
	}
	if !attr.Sys.Ptrace {
		err = l.impose(pid)
	} else if err = awaitStop(pid); err == nil {
		err = errors.Join(l.impose(pid), writePID(pid))
		if detached := syscall.PtraceDetach(pid); detached != syscall.ESRCH {
			err = errors.Join(err, os.NewSyscallError("ptrace", detached))
		}
	}
	if err != nil {
		return 0, errors.Join(err, kill(pid, syscall.SIGKILL))
	}
	return pid, nil
}

// awaitStop waits until a traced child has stopped or ended, and leaves its end for Children.Reap.
func awaitStop(pid int) error {
	for {
		if err := unix.Waitid(unix.P_PID, pid, &unix.Siginfo{}, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil); err != unix.EINTR {
			return os.NewSyscallError("waitid", err)
		}
	}
}

func (l limits) impose(pid int) error {
	for resource, soft := range l {
		var its unix.Rlimit
		err := unix.Prlimit(pid, resource, nil, &its)
		if its.Cur = min(soft, its.Max); err == nil {
			err = unix.Prlimit(pid, resource, &its, nil)
		}
		if err != nil && err != unix.ESRCH {
			return os.NewSyscallError("prlimit", err)
		}
	}
	return nil
}
