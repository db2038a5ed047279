package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// fuzzTime is how long each target runs, on one CPU.
	fuzzTime = 2 * time.Second
	// fuzzGracePeriod is how long a target may overrun fuzzTime, which happens on a busy machine or with a large
	// cached corpus.
	fuzzGracePeriod = 2 * time.Minute
)

// fuzzPackage is a package with fuzz targets.
type fuzzPackage struct {
	module, dir string // relative to the repository root; module is an element of modules
	targets     []string
	binary      string // set by buildFuzz
}

// fuzz runs every fuzz target of every module.
//
// `go test -fuzz` handles one package and one target at a time and instruments all dependencies, which takes minutes
// to compile. So fuzz first builds the test binaries in bulk and instruments only the project's own packages, which
// are what the targets test. It then runs one target per CPU. Everything runs at low priority, because the tests
// running alongside have deadlines.
func fuzz(ctx context.Context, t *tally, _ []longTest) error {
	pkgs, err := fuzzPackages()
	if err != nil {
		return err
	}
	bin, err := os.MkdirTemp("", "fuzz-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(bin)
	started := time.Now()
	if err := buildFuzz(ctx, pkgs, bin); err != nil {
		return err
	}
	t.print(fmt.Sprintf("built %d packages in %s\n", len(pkgs), time.Since(started).Round(time.Second)))
	cache, err := exec.CommandContext(ctx, "go", "env", "GOCACHE").Output()
	if err != nil {
		return err
	}

	free := make(chan struct{}, runtime.NumCPU())
	var wg sync.WaitGroup
	var mu sync.Mutex // guards failed
	var failed []error
	for _, p := range pkgs {
		for _, target := range p.targets {
			free <- struct{}{}
			wg.Go(func() {
				defer func() { <-free }()
				events, err := fuzzTarget(ctx, p, target, strings.TrimSpace(string(cache)))
				reported, readErr := t.read(bytes.NewReader(events), source{prefix: "(fuzz) "})
				mu.Lock()
				defer mu.Unlock()
				if readErr != nil {
					failed = append(failed, readErr)
				}
				if err != nil && reported == 0 {
					failed = append(failed, fmt.Errorf("%s %s: %w", p.dir, target, err))
				}
			})
		}
	}
	wg.Wait()
	return errors.Join(failed...)
}

// fuzzTarget runs one target and returns its events in the format of `go test -json`. As with `go test -fuzz`, a
// failing input is saved in the package's testdata.
func fuzzTarget(ctx context.Context, p *fuzzPackage, target, cache string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fuzzTime+fuzzGracePeriod)
	defer cancel()
	cmd := command(ctx, p.dir, "nice", "go", "tool", "test2json", "-t", "-p", p.importPath(), p.binary,
		"-test.v=test2json", "-test.paniconexit0", "-test.run=^$", "-test.fuzz=^"+target+"$",
		"-test.fuzztime="+fuzzTime.String(), "-test.parallel=1",
		"-test.fuzzcachedir="+filepath.Join(cache, "fuzz", p.importPath()))
	var events bytes.Buffer
	cmd.Stdout, cmd.Stderr = &events, os.Stderr
	err := cmd.Run()
	if ctx.Err() != nil {
		err = fmt.Errorf("timed out: %w", context.Cause(ctx))
	}
	return events.Bytes(), err
}

// buildFuzz builds the test binaries of pkgs and records their paths.
func buildFuzz(ctx context.Context, pkgs []*fuzzPackage, bin string) error {
	type group struct{ module, out string }
	var groups []group
	members := map[group][]string{}
	for _, p := range pkgs {
		rel, err := filepath.Rel(p.module, p.dir)
		if err != nil {
			return err
		}
		// One command builds many binaries into a directory, naming each after the last element of its package path,
		// so names in a group must be unique.
		g := group{p.module, filepath.Join(bin, strings.ReplaceAll(p.module, "/", "-"))}
		name := filepath.Base(p.dir) + ".test"
		for slices.ContainsFunc(pkgs, func(o *fuzzPackage) bool { return o.binary == filepath.Join(g.out, name) }) {
			g.out += "-"
		}
		p.binary = filepath.Join(g.out, name)
		if members[g] == nil {
			groups = append(groups, g)
		}
		members[g] = append(members[g], "./"+rel)
	}
	for _, g := range groups {
		if err := os.MkdirAll(g.out, 0o755); err != nil {
			return err
		}
		args := []string{"go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-gcflags=" + modulePath + "/...=-d=libfuzzer", "-o", g.out + "/"}
		if out, err := command(ctx, g.module, "nice", append(args, members[g]...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("build fuzz targets: %w\n%s", err, out)
		}
	}
	return nil
}

var fuzzFunc = regexp.MustCompile(`^(.*_test\.go):func (Fuzz[A-Za-z0-9_]+)\(`)

// fuzzPackages finds the fuzz targets in tracked and untracked files that git does not ignore.
func fuzzPackages() ([]*fuzzPackage, error) {
	out, err := exec.Command("git", "grep", "--untracked", "-E", `^func Fuzz[A-Za-z0-9_]+\(`, "--", "*_test.go").Output()
	if err != nil {
		return nil, fmt.Errorf("find fuzz targets: %w", err)
	}
	var pkgs []*fuzzPackage
	for line := range strings.Lines(string(out)) {
		m := fuzzFunc.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf("find fuzz targets: unexpected line %q", line)
		}
		dir := filepath.Dir(m[1])
		i := slices.IndexFunc(pkgs, func(p *fuzzPackage) bool { return p.dir == dir })
		if i < 0 {
			pkgs = append(pkgs, &fuzzPackage{module: moduleOf(m[1]), dir: dir})
			i = len(pkgs) - 1
		}
		pkgs[i].targets = append(pkgs[i].targets, m[2])
	}
	return pkgs, nil
}

// moduleOf returns the module that contains file.
func moduleOf(file string) string {
	best := "."
	for _, m := range modules {
		if m != "." && strings.HasPrefix(file, m+"/") {
			best = m
		}
	}
	return best
}

func (p *fuzzPackage) importPath() string { return modulePath + "/" + filepath.ToSlash(p.dir) }
