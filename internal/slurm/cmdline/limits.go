package cmdline

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/slurm/job/plain"
)

// exportLimits adds the soft resource limits of the calling shell to the environment of a job or step, as Slurm
// does.
func exportLimits(o *Options, env Environment) {
	wanted := strings.FieldsFunc(strings.ToUpper(o.Text("propagate")), func(r rune) bool { return r == ',' })
	for _, name := range wanted {
		// NPROC and RSS are accepted but not propagated: the job's cgroup limits its processes, and Linux ignores
		// the limit on resident memory.
		if _, known := plain.Limits()[name]; !known && !slices.Contains([]string{"ALL", "NONE", "NPROC", "RSS"}, name) {
			o.Fail("propagate", errors.New("expected ALL, NONE, or names of limits such as STACK,NOFILE"))
		}
	}
	delete(env, plain.ChosenLimits)
	if o.Has("propagate") && !slices.Equal(wanted, []string{"NONE"}) {
		env[plain.ChosenLimits] = "1"
	}
	for name, resource := range plain.Limits() {
		delete(env, plain.LimitPrefix+name)
		if len(wanted) > 0 && !slices.Contains(wanted, name) && !slices.Contains(wanted, "ALL") {
			continue
		}
		// The Go runtime raises its own limit on open files, so read that limit from the parent process if the
		// kernel permits it.
		var limit unix.Rlimit
		if resource == unix.RLIMIT_NOFILE && unix.Prlimit(os.Getppid(), resource, nil, &limit) == nil || unix.Getrlimit(resource, &limit) == nil {
			env[plain.LimitPrefix+name] = strconv.FormatUint(limit.Cur, 10)
		}
	}
}
