package main

import (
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
	// run is nil for a part of long tests (see longPart). It leaves the long tests out.
	run func(ctx context.Context, t *tally, long []longTest) error
}

var parts = []part{
	{name: "unit", what: "the quick tests of every module", root: true, run: unit},
	{name: "race", what: "the control plane, the agent and the engine under the race detector", root: true, run: race},
	{name: "fuzz", what: "each fuzz target for a few seconds", withNext: true, run: fuzz},
	{name: "vm", what: "tests that need a machine of their own", run: inVM},
	{name: "image", root: true},
	{name: "cluster"},
	{name: "bench", root: true},
}

func partNames() []string {
	names := make([]string, len(parts))
	for i, p := range parts {
		names[i] = p.name
	}
	return names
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

// wholeInUnit are the packages of the part unit whose tests boot machines, start a cluster's own programs or other
// people's servers, or have replicas: their deadlines go by the clock of a busy host.
var wholeInUnit = []string{"init", "qemu", "init/devnode", "controlplane/apiserver", "controlplane/barn", "internal/apiclient"}

func isWhole(pkg string) bool {
	return slices.Contains(wholeInUnit, pkg) || strings.HasPrefix(pkg, "cmd/runink-connect-")
}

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
func unit(ctx context.Context, t *tally, long []longTest) error {
	for _, m := range modules {
		s := suite{
			dir: m, flags: []string{"-p=" + strconv.Itoa(2*runtime.NumCPU()), "-vet=off", "-count=1", "-timeout=10m"}, skip: []string{pattern(long)},
			whole: isWhole,
		}
		var err error
		if m == "." {
			err = s.testInShards(ctx, t, append(slices.Clone(longest), "./...")...)
		} else {
			err = s.test(ctx, t, "./...")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// racy are the packages that run under the race detector. Those that take longest come first.
var racy = []string{
	"./controlplane/apiserver/...", "./controlplane/barn/...", "./agent/...", "./controlplane/runs/...", "./controlplane/services/...",
	"./pipeline/engine/...", "./pipeline/operator/...", "./pipeline/spill/...",
}

// notRaced are tests that send thousands of requests one after the other, or measure the memory and time of a request,
// which the race detector multiplies.
const notRaced = "^(TestEveryRPCEveryRole|TestEvery.*IsBounded|Test(LineageEvents|Plans|ValidPlans)AreBounded)$"

// race needs cgo for the test programs themselves. The programs that these tests build are static, as always.
func race(ctx context.Context, t *tally, long []longTest) error {
	s := suite{
		dir: ".", env: []string{"CGO_ENABLED=1"}, mark: "(race) ", skip: []string{pattern(long), notRaced}, whole: isWhole,
		flags: []string{"-race", "-exec=env CGO_ENABLED=0", "-p=" + strconv.Itoa(runtime.NumCPU()), "-vet=off", "-count=1", "-timeout=20m"},
	}
	return s.testInShards(ctx, t, racy...)
}

func inVM(ctx context.Context, t *tally, _ []longTest) error {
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
	out, err := git(ctx, dir, "grep", "-l", "--untracked", "^//go:build "+tag+"$", "--", "*_test.go") // It fails when nothing matches.
	if err != nil {
		return nil, fmt.Errorf("look for tests with build tag %s (they begin with //go:build %s): %w", tag, tag, err)
	}
	var dirs []string
	seen := map[string]bool{}
	for f := range strings.FieldsSeq(out) {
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
	env   []string              // beside and over those of sharedBuilds
	mark  string                // see source
	skip  []string              // patterns of tests that do not run
	whole func(pkg string) bool // see source
}

// command is `go test` with these arguments.
func (s suite) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := command(ctx, s.dir, "go", append([]string{"test"}, args...)...)
	cmd.Env = append(cmd.Env, s.env...)
	return cmd
}

func (s suite) test(ctx context.Context, t *tally, pkgs ...string) error {
	args := append([]string{"-json"}, s.flags...)
	if len(s.skip) > 0 {
		args = append(args, "-skip="+strings.Join(s.skip, "|"))
	}
	cmd := s.command(ctx, append(args, pkgs...)...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	told, readErr := t.read(out, source{mark: s.mark, whole: s.whole, again: s.again})
	if err := cmd.Wait(); err != nil && told == 0 {
		return fmt.Errorf("go test in %s: %w", s.dir, err)
	}
	return readErr
}

// again runs those tests of a package that choice names, and that were not to be skipped before.
func (s suite) again(ctx context.Context, t *tally, importPath string, choice ...string) error {
	next := suite{dir: s.dir, env: s.env, mark: s.mark, flags: slices.Clone(s.flags), skip: slices.Clone(s.skip)}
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
// already done most of: without cgo, paths and debugging information, as `make build` does. What is
// compiled otherwise is compiled again, with all its dependencies.
func sharedBuilds() []string {
	flags := strings.TrimSpace(os.Getenv("GOFLAGS") + " -trimpath -gcflags=all=-dwarf=false")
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
