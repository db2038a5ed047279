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

// part is one category of tests. Parts run sequentially, because the machine is small and a test that shares it with
// another cluster produces meaningless measurements. The exception is a part that leaves the machine mostly idle,
// which may overlap with another.
type part struct {
	name, what string
	root       bool // its tests create namespaces, cgroups and processes of other users
	withNext   bool // runs concurrently with the next part
	// run runs the part, skipping the long tests. It is nil for a part that consists of long tests (see longPart).
	run func(ctx context.Context, t *tally, long []longTest) error
}

var parts = []part{
	{name: "unit", what: "the quick tests of every module", root: true, run: unit},
	{name: "race", what: "the control plane, the agent and the engine under the race detector", root: true, run: race},
	{name: "fuzz", what: "each fuzz target for a few seconds", withNext: true, run: fuzz},
	{name: "vm", what: "tests that need their own virtual machine", run: inVM},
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

// checkPrivileges returns an error if the user with uid cannot run the selected parts. This lets an unprivileged
// user find out before anything is built, with a hint about what to run instead.
func checkPrivileges(uid int, chosen []string) error {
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
	err := errs.E(errs.Denied, "run all tests", "root is required for %s: the tests create namespaces, cgroups and processes of other users, and install benchmark peers", strings.Join(need, ", "))
	return err.WithHint(`to run all tests: sudo env "PATH=$PATH" make test; without root: make image && bin/testall -parts %s, or go test on individual packages`,
		strings.Join(others, ","))
}

// unitSystemPackages lists the packages of the unit part that contain system tests: tests that boot machines, start
// cluster processes or third-party servers, or run replicas. Their deadlines depend on the wall clock of a busy
// host.
var unitSystemPackages = []string{
	"init", "qemu", "init/devnode", "controlplane/barn", "internal/apiclient", "tools/testcluster/inprocess",
	"controlplane/apiserver", "controlplane/apiserver/rest", "controlplane/apiserver/ui",
	"controlplane/services/annotations", "controlplane/services/blobs", "controlplane/services/catalog",
	"controlplane/services/events", "controlplane/services/herds", "controlplane/services/jobs",
	"controlplane/services/machines", "controlplane/services/openlineage", "controlplane/services/pipelines",
	"controlplane/services/schedules", "controlplane/services/secrets", "controlplane/services/slicetokens",
	"controlplane/services/streams", "controlplane/services/traces",
}

func isSystemPackage(pkg string) bool {
	return slices.Contains(unitSystemPackages, pkg) || strings.HasPrefix(pkg, "connectors/")
}

// sharedTag is the build tag that the Makefile uses for everything. It must be repeated because -tags overrides the
// tags in GOFLAGS.
const sharedTag = "grpcnotrace"

// modulePath is the import path prefix of all modules.
const modulePath = "github.com/runink/runink"

// modules lists the module roots, relative to the repository root.
var modules = []string{".", "examples/flights"}

// slowestPackages lists the packages that take longest, which are started first.
var slowestPackages = []string{"./init", "./image", "./qemu"}

// unit runs more packages concurrently than there are CPUs, because the slow packages mostly wait for elections,
// deadlines and machines. Run on their own, barn's tests are busy for 20 s out of 60, and apiserver's for 8 s out of
// 40. unit disables vet, because `make check` runs all of vet.
func unit(ctx context.Context, t *tally, long []longTest) error {
	for _, m := range modules {
		s := suite{
			dir: m, flags: []string{"-p=" + strconv.Itoa(2*runtime.NumCPU()), "-vet=off", "-count=1", "-timeout=20m"}, skip: []string{pattern(long)},
			isSystem: isSystemPackage,
		}
		var err error
		if m == "." {
			err = s.testInShards(ctx, t, append(slices.Clone(slowestPackages), "./...")...)
		} else {
			err = s.test(ctx, t, "./...")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// racePackages lists the packages that run under the race detector, slowest first.
var racePackages = []string{
	"./controlplane/apiserver/...", "./controlplane/barn/...", "./agent/...", "./controlplane/runs/...", "./controlplane/services/...",
	"./pipeline/engine/...", "./pipeline/local", "./pipeline/operator/...", "./pipeline/spill/...",
}

// raceSkipPattern matches tests that send thousands of sequential requests, read large stored states, or measure a
// request's memory and time. The race detector multiplies those costs.
const raceSkipPattern = "^Test(EveryRPCEveryRole|RandomConfigurations|(States|Jobs)OfReleases|REST(Limits|Callers)|Lint|Every.*IsBounded|(LineageEvents|Plans|ValidPlans)AreBounded)$"

// race runs tests under the race detector. The test binaries need cgo, but the binaries that the tests build remain
// static.
func race(ctx context.Context, t *tally, long []longTest) error {
	s := suite{
		dir: ".", env: []string{"CGO_ENABLED=1"}, prefix: "(race) ", skip: []string{pattern(long), raceSkipPattern}, isSystem: isSystemPackage,
		flags: []string{"-race", "-exec=env CGO_ENABLED=0", "-p=" + strconv.Itoa(runtime.NumCPU()), "-vet=off", "-count=1", "-timeout=20m"},
	}
	return s.testInShards(ctx, t, racePackages...)
}

func inVM(ctx context.Context, t *tally, _ []longTest) error {
	pkgs, err := taggedPackages(ctx, ".", "vm")
	if err != nil {
		return err
	}
	return vmtest(ctx, t, source{
		prefix: "(vm) ", isSystem: func(string) bool { return true },
		retry: func(ctx context.Context, t *tally, importPath string, choice ...string) error {
			return vmtest(ctx, t, source{prefix: "(vm) "}, append(choice, importPath)...)
		},
	}, pkgs...)
}

// vmtest runs packages in a virtual machine. args holds vmtest's flags followed by the packages.
func vmtest(ctx context.Context, t *tally, from source, args ...string) error {
	events := filepath.Join(os.TempDir(), fmt.Sprintf("vm-tests-%d.json", os.Getpid()))
	defer os.Remove(events)
	cmd := command(ctx, ".", "go", append([]string{"run", "./tools/vmtest", "-json", events}, args...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	runErr := cmd.Run()
	f, err := os.Open(events)
	if err != nil {
		return fmt.Errorf("no results from the virtual machine: %w", errors.Join(runErr, err))
	}
	defer f.Close()
	reported, err := t.read(f, from)
	if err == nil && reported == 0 {
		return runErr
	}
	return err
}

// taggedPackages finds the directories under dir that have test files with a build tag. Finding none is an error, so
// that a part's tests cannot disappear unnoticed.
func taggedPackages(ctx context.Context, dir, tag string) ([]string, error) {
	out, err := git(ctx, dir, "grep", "-l", "--untracked", "^//go:build "+tag+"$", "--", "*_test.go") // git grep fails if nothing matches
	if err != nil {
		return nil, fmt.Errorf("find tests with build tag %s (files that begin with //go:build %s): %w", tag, tag, err)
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

// suite describes how `go test` runs the packages of one module.
type suite struct {
	dir      string
	flags    []string
	env      []string              // extends and overrides sharedBuildEnv
	prefix   string                // see source
	skip     []string              // patterns of tests to skip
	isSystem func(pkg string) bool // see source
}

// command returns a `go test` command with the given arguments.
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
	reported, readErr := t.read(out, source{prefix: s.prefix, isSystem: s.isSystem, retry: s.retry})
	if err := cmd.Wait(); err != nil && reported == 0 {
		return fmt.Errorf("go test in %s: %w", s.dir, err)
	}
	return readErr
}

// retry reruns the tests of a package that the flags in selection match. Tests that the suite skips stay skipped.
func (s suite) retry(ctx context.Context, t *tally, importPath string, selection ...string) error {
	next := suite{dir: s.dir, env: s.env, prefix: s.prefix, flags: slices.Clone(s.flags), skip: slices.Clone(s.skip)}
	for _, c := range selection {
		if pattern, ok := strings.CutPrefix(c, "-skip="); ok {
			next.skip = append(next.skip, pattern) // merge the patterns, because only the last -skip flag counts
		} else {
			next.flags = append(next.flags, c)
		}
	}
	return next.test(ctx, t, importPath)
}

// sharedBuildEnv returns the environment that lets test builds reuse the build cache of `make build`: no cgo,
// trimmed paths and no debug information. With any other settings, every package and its dependencies would be
// compiled again.
func sharedBuildEnv() []string {
	flags := strings.TrimSpace(os.Getenv("GOFLAGS") + " -trimpath -gcflags=all=-dwarf=false")
	return []string{"CGO_ENABLED=0", "GOFLAGS=" + flags}
}

// command returns a command whose process group is sent SIGTERM when ctx is done.
func command(ctx context.Context, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), sharedBuildEnv()...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second
	return cmd
}
