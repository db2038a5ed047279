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

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// limits maps each resource to a child's soft limit. Values are capped at the node's hard limit.
type limits map[int]uint64

// extractLimits returns env without the variables that carry resource limits, and the limits parsed from them.
func extractLimits(env []string) ([]string, limits) {
	l, resources := limits{}, plain.Limits()
	return slicesx.Without(env, func(e string) bool {
		nameAndValue, isLimit := strings.CutPrefix(e, plain.LimitPrefix)
		name, text, _ := strings.Cut(nameAndValue, "=")
		if resource, known := resources[name]; isLimit && known {
			if n, err := strconv.ParseUint(text, 10, 64); err == nil {
				l[resource] = n
			}
		}
		return isLimit
	}), l
}

// keepNodeLimits removes the named limits, so that the child inherits the node's, unless env has --propagate's choice.
func (l limits) keepNodeLimits(names, env []string) {
	if len(names) == 0 || slices.Contains(env, plain.ChosenLimits+"=1") {
		return
	}
	for name, resource := range plain.Limits() {
		if slices.Contains(names, name) {
			delete(l, resource)
		}
	}
}

// unsafeForSelf reports whether limiting the resource could kill this process. forkExec sets such limits directly on
// the child.
func unsafeForSelf(resource int) bool {
	return resource == unix.RLIMIT_AS || resource == unix.RLIMIT_DATA || resource == unix.RLIMIT_CPU
}

// applyToSelf sets the safe limits on this process, so that a child inherits them, until restore is called.
func (l limits) applyToSelf() (restore func() error, err error) {
	oldLimits := map[int]*syscall.Rlimit{}
	restore = func() (err error) {
		for resource, limit := range oldLimits {
			err = errors.Join(err, syscall.Setrlimit(resource, limit))
		}
		return os.NewSyscallError("setrlimit", err)
	}
	for resource, soft := range l {
		if unsafeForSelf(resource) {
			continue
		}
		current := &syscall.Rlimit{}
		if err = syscall.Getrlimit(resource, current); err == nil {
			oldLimits[resource] = current
			err = syscall.Setrlimit(resource, &syscall.Rlimit{Cur: min(soft, current.Max), Max: current.Max})
		}
		if err != nil {
			return nil, errors.Join(os.NewSyscallError("setrlimit", err), restore())
		}
	}
	return restore, nil
}

// forkExec starts a child, sets the unsafeForSelf limits on it, and writes its PID into the taskPID variable. It
// uses ptrace to stop the child before its first instruction. If the host forbids ptrace, the limits are set just
// after the child starts, and the variable is omitted.
func (l limits) forkExec(path string, args []string, attr *syscall.ProcAttr) (pid int, err error) {
	l = maps.Clone(l)
	maps.DeleteFunc(l, func(resource int, soft uint64) bool { return !unsafeForSelf(resource) || soft == unix.RLIM_INFINITY })
	runtime.LockOSThread() // ptrace requests must come from the thread that started the child.
	defer runtime.UnlockOSThread()
	env := slicesx.Without(attr.Env, func(e string) bool { return strings.HasPrefix(e, taskPID) })
	attr.Sys.Ptrace, attr.Env = true, append(env, taskPID+strings.Repeat(" ", pidDigits))
	if pid, err = syscall.ForkExec(path, args, attr); err == syscall.EPERM {
		attr.Sys.Ptrace, attr.Env = false, env
		pid, err = syscall.ForkExec(path, args, attr)
	}
	if err != nil {
		return 0, err
	}
	if !attr.Sys.Ptrace {
		err = l.applyTo(pid)
	} else if err = awaitStop(pid); err == nil {
		err = errors.Join(l.applyTo(pid), writePID(pid))
		if detachErr := syscall.PtraceDetach(pid); detachErr != syscall.ESRCH {
			err = errors.Join(err, os.NewSyscallError("ptrace", detachErr))
		}
	}
	if err != nil {
		return 0, errors.Join(err, kill(pid, syscall.SIGKILL))
	}
	return pid, nil
}

// awaitStop waits until a traced child stops or exits. It leaves the exit status for Children.Reap.
func awaitStop(pid int) error {
	for {
		if err := unix.Waitid(unix.P_PID, pid, &unix.Siginfo{}, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil); err != unix.EINTR {
			return os.NewSyscallError("waitid", err)
		}
	}
}

func (l limits) applyTo(pid int) error {
	for resource, soft := range l {
		var limit unix.Rlimit
		err := unix.Prlimit(pid, resource, nil, &limit)
		limit.Cur = min(soft, limit.Max)
		if err == nil {
			err = unix.Prlimit(pid, resource, &limit, nil)
		}
		if err != nil && err != unix.ESRCH {
			return os.NewSyscallError("prlimit", err)
		}
	}
	return nil
}
