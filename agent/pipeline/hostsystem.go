package pipeline

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/slice/keeper"
)

// describePython prints an interpreter's path, the base of the user's packages, and the directories that it needs.
const describePython = `import site, sys
print(sys.executable, site.getuserbase(), sys.prefix, sys.base_prefix, sep="\0", end="")
if site.getusersitepackages() in sys.path:
    print("\0" + site.getusersitepackages(), end="")
`

// useHostSystem gives the slice of an external step this machine's own programs, in place of a system.
func useHostSystem(ctx context.Context, step *plan.External, ls *keeper.LaunchSpec) error {
	ls.System = "/"
	if step.Script == "" {
		return nil
	}
	python := cmp.Or(os.Getenv(plan.PythonVariable), "python3")
	out, err := exec.CommandContext(ctx, python, "-c", describePython).Output()
	paths := strings.Split(string(out), "\x00")
	if err == nil && len(paths) < 4 {
		err = errs.E(errs.Invalid, "", "it is not a Python interpreter")
	}
	if err != nil {
		return errs.E(errs.Invalid, "start "+python, "%w", err).WithHint("install Python 3.10 or later, or start `runink dev` with $%s", plan.PythonVariable)
	}
	executable, userBase, dirs := paths[0], paths[1], paths[2:]
	ls.Env = append(ls.Env, plan.PythonVariable+"="+executable, "PYTHONUSERBASE="+userBase)
	// The interpreter of a virtual environment is a link to another installation.
	target, err := filepath.EvalSymlinks(executable)
	if err != nil {
		return errs.WrapAs(errs.Invalid, "start "+python, err)
	}
	ls.SystemDirs = outermost(append(dirs, filepath.Dir(filepath.Dir(target))))
	return nil
}

// outermost returns the directories that are neither within another one nor part of a system.
func outermost(dirs []string) (kept []string) {
	slices.Sort(dirs)
	for _, dir := range dirs {
		contains := func(parent string) bool { return strings.HasPrefix(dir+"/", parent+"/") }
		if dir != "/" && !slices.ContainsFunc(kept, contains) && !slices.ContainsFunc(system.Directories(), contains) {
			kept = append(kept, dir)
		}
	}
	return kept
}
