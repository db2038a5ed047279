package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
)

// part is one kind of tests. Parts run one after the other: the machine is small, and a
// test that shares it with another cluster measures nothing. But some leave it idle.
type part struct {
	name, what string
	root       bool // its tests make namespaces, cgroups and processes of other users
	withNext   bool // it runs beside the next part
	run        func(context.Context, *tally) error
}

var parts = []part{
	{name: "unit", what: "unit and property tests of every module", root: true, run: unit},
	{name: "fuzz", what: "each fuzz target for a few seconds", withNext: true, run: fuzz},
	{name: "vm", what: "tests that need a machine of their own", run: inVM},
	{name: "image", what: "the image built twice, without a cache, as two users", root: true, withNext: true, run: reproducible},
	{name: "cluster", what: "tests on whole clusters of machines", run: cluster},
	{name: "bench", what: "the commands of docs/reference/benchmarks.md, with small sizes", root: true, run: benchmarks},
}

// permitted says whether the user with uid may run the chosen parts: a plain user is told
// so before anything is built, and what to type instead.
func permitted(uid int, chosen []string) error {
	var need, others []string
	for _, p := range parts {
		switch {
		case !p.root:
			others = append(others, p.name)
		case slices.Contains(chosen, p.name):
			need = append(need, p.name)
		}
	}
	if uid == 0 || len(need) == 0 {
		return nil
	}
	err := errs.E(errs.Denied, "run all tests", "root is needed for %s: tests make namespaces, cgroups and processes of other users, and install peers", strings.Join(need, ", "))
	return err.WithHint(`all of them: sudo env "PATH=$PATH" make test; without root: make image && bin/testall -parts %s, or go test of single packages`,
		strings.Join(others, ","))
}

// clusterPackages boot whole clusters; their tests carry the build tag cluster. Those of one
// list run side by side, the lists one after the other: faults are injected, and leases
// measured, on a machine that has nothing else to do but what yields to them (see buildsTwice),
// while machines on their way in are firmware and kernels that start, which use one processor. The
// longest comes first.
var clusterPackages = [][]string{
	{"./tools/e2e"},
	{"./tools/e2e/processes"},
	{"./tools/e2e/media", "./tools/e2e/systemd", "./tools/packages", "./tools/e2e/netboot", "./tools/e2e/command", "./tools/e2e/clocks"},
}

// wholeInUnit are the packages of the part unit whose tests boot machines, start a cluster's own programs or other
// people's servers, or have replicas: their deadlines go by the clock of a busy host.
var wholeInUnit = []string{"init", "qemu", "cmd/runink/devnode", "controlplane/apiserver", "controlplane/barn", "internal/apiclient"}

// sharedTag is the tag with which the Makefile compiles everything; -tags replaces those of GOFLAGS.
const sharedTag = "grpcnotrace"

// modulePath is what the import paths of all modules begin with.
const modulePath = "github.com/runink/runink"

// modules are the module roots, relative to the repository's.
var modules = []string{".", "examples/flights"}

// longest are the packages that take longest; they begin first.
var longest = []string{"./init", "./image", "./qemu"}

// unit runs more packages at once than there are processors, because those that take long
// mostly wait: for elections, deadlines, machines (alone, barn's tests are busy for 20 s of
// 60, apiserver's for 8 of 40). It leaves vet to `make check`, which runs all of it.
func unit(ctx context.Context, t *tally) error {
	for _, m := range modules {
		s := suite{
			dir: m, flags: []string{"-p=" + strconv.Itoa(2*runtime.NumCPU()), "-vet=off", "-count=1", "-timeout=10m"}, skip: []string{buildsTwice},
			whole: func(pkg string) bool {
				return slices.Contains(wholeInUnit, pkg) || strings.HasPrefix(pkg, "cmd/runink-connect-")
			},
		}
		var first []string
		if m == "." {
			first = longest
		}
		if err := s.test(ctx, t, append(slices.Clone(first), "./...")...); err != nil {
			return err
		}
	}
	return nil
}

// buildsTwice is the test that compiles for minutes, at the lowest priority: it has what the
// whole clusters leave idle, a quarter of two processors, instead of half of the part unit.
const buildsTwice = "^TestReproducible$"

func reproducible(ctx context.Context, t *tally) error {
	s := suite{dir: ".", flags: []string{"-vet=off", "-count=1", "-timeout=40m", "-run=" + buildsTwice}, skip: notIn(t.turn)}
	return s.test(ctx, t, "./image")
}

func cluster(ctx context.Context, t *tally) error {
	s := suite{
		dir: ".", flags: []string{"-p=2", "-vet=off", "-count=1", "-timeout=40m", "-tags=cluster," + sharedTag}, skip: notIn(t.turn),
		whole: func(string) bool { return true },
	}
	for _, pkgs := range clusterPackages {
		if err := s.test(ctx, t, pkgs...); err != nil {
			return err
		}
	}
	return nil
}

// benchmarks comes last and alone, as who measures would have it.
func benchmarks(ctx context.Context, t *tally) error {
	s := suite{dir: ".", flags: []string{"-vet=off", "-count=1", "-timeout=20m", "-tags=bench," + sharedTag, "-run=^TestBenchmarksPage$"}, skip: notIn(t.turn)}
	return s.test(ctx, t, "./tools/docs")
}

func inVM(ctx context.Context, t *tally) error {
	pkgs, err := taggedPackages(ctx, ".", "vm")
	if err != nil {
		return err
	}
	return vmtest(ctx, t, source{
		mark: "(vm) ", whole: func(string) bool { return true },
		again: func(ctx context.Context, t *tally, importPath string, choice ...string) error {
			return vmtest(ctx, t, source{mark: "(vm) "}, append(choice, importPath)...)
		},
	}, pkgs...)
}

// vmtest runs packages in a machine; args are its flags, then the packages.
func vmtest(ctx context.Context, t *tally, from source, args ...string) error {
	events := filepath.Join(os.TempDir(), fmt.Sprintf("vm-tests-%d.json", os.Getpid()))
	defer os.Remove(events)
	cmd := command(ctx, ".", "go", append([]string{"run", "./tools/vmtest", "-json", events}, args...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	runErr := cmd.Run()
	f, err := os.Open(events)
	if err != nil {
		return fmt.Errorf("no result of the virtual machine: %w", errors.Join(runErr, err))
	}
	defer f.Close()
	told, err := t.read(f, from)
	if err == nil && told == 0 {
		return runErr
	}
	return err
}

// taggedPackages finds the folders below dir with test files for a build tag. That there is
// none is an error: the tests of a part do not vanish.
func taggedPackages(ctx context.Context, dir, tag string) ([]string, error) {
	cmd := exec.CommandContext(ctx, "git", "grep", "-l", "--untracked", "^//go:build "+tag+"$", "--", "*_test.go")
	cmd.Dir = dir
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(exit.Stderr)) // 1, silently, when nothing matches
	}
	if err == nil && len(out) == 0 {
		err = errors.New("git grep named no file")
	}
	if err != nil {
		return nil, fmt.Errorf("look for tests with build tag %s (they begin with //go:build %s): %w", tag, tag, err)
	}
	var dirs []string
	seen := map[string]bool{}
	for f := range strings.FieldsSeq(string(out)) {
		d := "./" + filepath.Dir(f)
		if !seen[d] {
			seen[d] = true
			dirs = append(dirs, d)
		}
	}
	return dirs, nil
}

// suite is how `go test` runs packages of one module.
type suite struct {
	dir   string
	flags []string
	skip  []string              // patterns of tests that do not run
	whole func(pkg string) bool // see source
}

func (s suite) test(ctx context.Context, t *tally, pkgs ...string) error {
	args := append([]string{"test", "-json"}, s.flags...)
	if len(s.skip) > 0 {
		args = append(args, "-skip="+strings.Join(s.skip, "|"))
	}
	cmd := command(ctx, s.dir, "go", append(args, pkgs...)...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	told, readErr := t.read(out, source{whole: s.whole, again: s.again})
	if err := cmd.Wait(); err != nil && told == 0 {
		return fmt.Errorf("go test in %s: %w", s.dir, err)
	}
	return readErr
}

// again runs those tests of a package that choice names, and that were not to be skipped before.
func (s suite) again(ctx context.Context, t *tally, importPath string, choice ...string) error {
	next := suite{dir: s.dir, flags: slices.Clone(s.flags), skip: slices.Clone(s.skip)}
	for _, c := range choice {
		if pattern, ok := strings.CutPrefix(c, "-skip="); ok {
			next.skip = append(next.skip, pattern) // of two flags, only the last one counts
		} else {
			next.flags = append(next.flags, c)
		}
	}
	return next.test(ctx, t, importPath)
}

// sharedBuilds makes every build of a test run one that the build of the product has
// already done most of: without cgo and paths, as `make build` does. What is compiled
// otherwise is compiled again, with all its dependencies.
func sharedBuilds() []string {
	flags := strings.TrimSpace(os.Getenv("GOFLAGS") + " -trimpath")
	return []string{"CGO_ENABLED=0", "GOFLAGS=" + flags}
}

// command makes a command that is asked to end, with its children, when ctx does.
func command(ctx context.Context, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), sharedBuilds()...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second
	return cmd
}
