package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/errs"
)

// part is one category of tests. Parts run sequentially, because the machine is small and a test that shares it with
// another cluster produces meaningless measurements.
type part struct {
	name  string
	root  bool     // its tests create namespaces, cgroups and processes of other users
	needs []string // keys of preparations
	// The estimates are for a machine of slowness 1 with cold caches.
	compile time.Duration // for what only this part compiles
	perTest time.Duration // for each test of a task that has not been measured
}

// The parts that do not consist of long tests.
const (
	partShort = "short"
	partQuick = "quick"
	partRace  = "race"
	partFuzz  = "fuzz"
	partVM    = "vm"
)

var parts = []part{
	{name: partShort},
	{name: partQuick, root: true, needs: []string{"setup", "image"}, perTest: 2 * time.Second},
	{name: partRace, root: true, needs: []string{"setup", "image"}, compile: 4 * time.Minute, perTest: time.Second},
	{name: partFuzz, compile: 2 * time.Minute, perTest: fuzzTime},
	{name: partVM, needs: []string{"setup", "image"}, compile: time.Minute, perTest: 3 * time.Second},
	{name: "image", root: true, needs: []string{"setup", "image", "metal"}, perTest: 2 * time.Minute},
	{name: "cluster", needs: []string{"setup", "image", "metal"}, perTest: 2 * time.Minute},
	{name: "bench", root: true, needs: []string{"setup", "image", "metal"}, perTest: 2 * time.Minute},
}

// preparations holds the make targets that tests need, and their estimated costs.
var preparations = map[string]time.Duration{"setup": 6 * time.Minute, "image": 90 * time.Second, "metal": time.Minute}

func partNamed(name string) part {
	return parts[slices.IndexFunc(parts, func(p part) bool { return p.name == name })]
}

// partsOf returns the parts that run a test that is not long. tag is the build tag of its file.
func partsOf(pkg, test, tag string) []string {
	switch {
	case tag == "vm":
		return []string{partVM}
	case tag != "":
		return nil
	}
	names := []string{partQuick}
	if slices.ContainsFunc(racePackages, func(dir string) bool { return covered(dir, pkg) }) && !raceSkipPattern.MatchString(test) {
		names = append(names, partRace)
	}
	if strings.HasPrefix(test, "Fuzz") {
		names = append(names, partFuzz)
	}
	return names
}

// longPart returns the part that a long test belongs to.
func longPart(pkg, test string) string {
	switch {
	case test == "TestReproducible":
		return "image"
	case pkg == "tools/bench":
		return "bench"
	}
	return "cluster"
}

// runBatch runs tasks of one part.
func runBatch(ctx context.Context, t *tally, root string, batch []task) error {
	switch batch[0].part {
	case partQuick:
		return quick(ctx, t, root, batch)
	case partRace:
		return race(ctx, t, root, batch)
	case partFuzz:
		return fuzz(ctx, t, batch)
	case partVM:
		return inVM(ctx, t, batch)
	}
	return long(ctx, t, root, batch)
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
	return err.WithHint(`to run all tests: sudo env "PATH=$PATH" make test; without root: make test ARGS="-parts %s", or go test on individual packages`,
		strings.Join(others, ","))
}

// systemPackages lists the packages whose short or quick tests include system tests: tests that boot machines, start
// cluster processes or third-party servers, or run replicas. Their deadlines depend on the wall clock of a busy
// host.
var systemPackages = []string{
	"init", "qemu", "init/devnode", "controlplane/barn", "internal/apiclient", "tools/testcluster/inprocess",
	"controlplane/apiserver", "controlplane/apiserver/rest", "controlplane/apiserver/ui",
	"controlplane/services/annotations", "controlplane/services/blobs", "controlplane/services/catalog",
	"controlplane/services/events", "controlplane/services/herds", "controlplane/services/jobs",
	"controlplane/services/machines", "controlplane/services/openlineage", "controlplane/services/pipelines",
	"controlplane/services/schedules", "controlplane/services/secrets", "controlplane/services/slicetokens",
	"controlplane/services/streams", "controlplane/services/traces",
}

func isSystemPackage(pkg string) bool {
	return slices.Contains(systemPackages, pkg) || strings.HasPrefix(pkg, "connectors/")
}

// sharedTag is the build tag that the Makefile uses for everything. It must be repeated because -tags overrides the
// tags in GOFLAGS.
const sharedTag = "grpcnotrace"

// modulePath is the import path of the main module.
const modulePath = "github.com/runink/runink"

// modules lists the module roots, relative to the repository root.
var modules = []string{".", "examples/flights"}

// toDirectories replaces the import paths of the modules' packages with their directories.
var toDirectories = strings.NewReplacer(modulePath+"/", "", "example.com/flights", "examples/flights")

// short runs the README's command. Root runs it as an ordinary user who has only Go.
func short(ctx context.Context, t *tally, patterns []string) error {
	s := suite{
		dir: ".", prefix: prefixOf(partShort), isSystem: isSystemPackage,
		flags: []string{"-short", "-p=" + strconv.Itoa(runtime.NumCPU()+1), "-timeout=20m"}, // many tests mostly wait
	}
	if os.Geteuid() == 0 {
		s.launcher = []string{"go", "run", "./tools/minimalroot"}
	}
	return s.test(ctx, t, patterns...)
}

// quick runs more packages concurrently than there are CPUs, because the slow packages mostly wait for elections,
// deadlines and machines.
func quick(ctx context.Context, t *tally, root string, batch []task) error {
	return eachPackage(ctx, t, 2*runtime.NumCPU(), batch, suite{dir: root, prefix: prefixOf(partQuick)})
}

// racePackages lists the directories whose packages run under the race detector.
var racePackages = []string{
	"controlplane/apiserver", "controlplane/barn", "agent", "controlplane/runs", "controlplane/services",
	"pipeline/engine", "pipeline/local", "pipeline/operator", "pipeline/spill",
}

// raceSkipPattern matches tests that send thousands of sequential requests, read large stored states, or measure a
// request's memory and time. The race detector multiplies those costs.
var raceSkipPattern = regexp.MustCompile("^Test(EveryRPCEveryRole|RandomConfigurations|(States|Jobs)OfReleases|REST(Limits|Callers)|Lint|Every.*IsBounded|(LineageEvents|Plans|ValidPlans)AreBounded)$")

// race runs tests under the race detector. The test binaries need cgo, but the binaries that the tests build remain
// static.
func race(ctx context.Context, t *tally, root string, batch []task) error {
	s := suite{dir: root, env: []string{"CGO_ENABLED=1"}, prefix: prefixOf(partRace), flags: []string{"-race", "-exec=env CGO_ENABLED=0"}}
	// Concurrent go commands would each compile the same dependencies.
	build := command(ctx, root, "go", append([]string{"list", "-race", "-test", "-deps", "-export"}, packagesOf(batch)...)...)
	build.Env = append(build.Env, s.env...)
	build.Stderr = os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("compile with the race detector: %w", err)
	}
	return eachPackage(ctx, t, runtime.NumCPU(), batch, s)
}

// eachPackage gives each task its own go command, because packages have tests of the same name.
func eachPackage(ctx context.Context, t *tally, concurrency int, batch []task, shared suite) error {
	var g errgroup.Group
	g.SetLimit(concurrency)
	for _, k := range batch {
		s := shared
		s.dir = filepath.Join(shared.dir, k.pkg)
		s.isSystem = isSystemPackage
		s.flags = append(slices.Clone(shared.flags), "-timeout=1h", "-run="+cmp.Or(k.selection, exactly(k.tests)))
		g.Go(func() error { return s.test(ctx, t, ".") })
	}
	return g.Wait()
}

// exclusivePackage runs on its own. It emulates three machines, which keeps two CPUs busy, and its tests wait for
// leases that expire by the host's clock. Other long tests mostly use one CPU, so two packages run at a time.
const exclusivePackage = "tools/e2e"

func long(ctx context.Context, t *tally, root string, batch []task) error {
	var names []string
	for _, k := range batch {
		names = append(names, k.tests...)
	}
	s := suite{
		dir: root, isSystem: func(string) bool { return true },
		flags: []string{"-p=2", "-timeout=6h", "-tags=cluster,bench," + sharedTag, "-run=" + exactly(names)},
	}
	return s.test(ctx, t, packagesOf(batch)...)
}

func inVM(ctx context.Context, t *tally, batch []task) error {
	return vmtest(ctx, t, source{
		prefix: prefixOf(partVM), isSystem: func(string) bool { return true },
		retry: func(ctx context.Context, t *tally, importPath string, choice ...string) error {
			return vmtest(ctx, t, source{prefix: prefixOf(partVM)}, append(choice, importPath)...)
		},
	}, packagesOf(batch)...)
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
	reported, err := t.read(untilDone{ctx, f}, from)
	if err == nil && reported == 0 {
		return runErr
	}
	return err
}
