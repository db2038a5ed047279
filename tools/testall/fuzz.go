package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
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

// fuzz runs the fuzz targets of the tasks.
//
// `go test -fuzz` handles one package and one target at a time and instruments all dependencies, which takes minutes
// to compile. So fuzz first builds the test binaries in bulk and instruments only the project's own packages, which
// are what the targets test. It then runs one package per CPU.
func fuzz(ctx context.Context, t *tally, batch []task) error {
	var pkgs []*fuzzPackage
	for _, k := range batch {
		pkgs = append(pkgs, &fuzzPackage{module: moduleOf(k.pkg + "/"), dir: k.pkg, targets: k.tests})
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

	var g errgroup.Group
	g.SetLimit(runtime.NumCPU())
	for _, p := range pkgs {
		g.Go(func() error { return p.run(ctx, t, strings.TrimSpace(string(cache))) })
	}
	return g.Wait()
}

// run reports its targets together, so that a package that was stopped does not count as finished.
func (p *fuzzPackage) run(ctx context.Context, t *tally, cache string) error {
	var events bytes.Buffer
	var failure error
	for _, target := range p.targets {
		out, err := fuzzTarget(ctx, p, target, cache)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		events.Write(out)
		if err != nil {
			failure = fmt.Errorf("%s %s: %w", p.dir, target, err)
			break
		}
	}
	reported, err := t.read(&events, source{prefix: prefixOf(partFuzz)})
	if err == nil && reported == 0 {
		return failure
	}
	return err
}

// fuzzTarget runs one target and returns its events in the format of `go test -json`. As with `go test -fuzz`, a
// failing input is saved in the package's testdata.
func fuzzTarget(ctx context.Context, p *fuzzPackage, target, cache string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fuzzTime+fuzzGracePeriod)
	defer cancel()
	cmd := command(ctx, p.dir, "go", "tool", "test2json", "-t", "-p", p.importPath(), p.binary,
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
		args := []string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-gcflags=" + modulePath + "/...=-d=libfuzzer", "-o", g.out + "/"}
		if out, err := command(ctx, g.module, "go", append(args, members[g]...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("build fuzz targets: %w\n%s", err, out)
		}
	}
	return nil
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
