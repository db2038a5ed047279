package jobinit

import (
	"errors"
	"os"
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

// harmful reports whether a limit could end this process. A child gets such limits just after its start.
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

// impose gives a child the other limits.
func (l limits) impose(pid int) error {
	for resource, soft := range l {
		if !harmful(resource) || soft == unix.RLIM_INFINITY {
			continue
		}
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
