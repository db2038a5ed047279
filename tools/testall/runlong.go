package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// exclusivePackages lists the packages that run on their own. tools/e2e emulates three machines, which keeps two CPUs
// busy, and its tests wait for leases that expire by the host's clock. The other packages' tests mostly use one CPU,
// so two of those packages run at a time.
var exclusivePackages = []string{"tools/e2e"}

// longPart returns the part that a long test belongs to: image, bench or cluster.
func longPart(l longTest) string {
	switch {
	case l.test == "TestReproducible":
		return "image"
	case l.pkg == "tools/bench":
		return "bench"
	}
	return "cluster"
}

// longRun selects long tests, runs them and records those that passed.
type longRun struct {
	root     string
	all      []longTest
	record   record
	costs    costs // from the record, or else from costsFile
	history  history
	ran      []longTest
	measured costs // of the tests in ran
}

func newLongRun(ctx context.Context, root, since string) (*longRun, error) {
	all, err := findLong(ctx, root)
	if err != nil {
		return nil, err
	}
	rec, err := readRecord(root + "/" + recordFile)
	if err != nil {
		return nil, err
	}
	known, err := readCosts(root + "/" + costsFile)
	if err != nil {
		return nil, err
	}
	for name, p := range rec {
		if p.cost > 0 {
			known[name] = p.cost
		}
	}
	h, err := readHistory(ctx, root, since)
	if err != nil {
		return nil, err
	}
	return &longRun{root: root, all: all, record: rec, costs: known, history: h, measured: costs{}}, nil
}

// run runs tests in sequential batches of packages.
func (r *longRun) run(ctx context.Context, t *tally, tests []longTest) {
	for _, name := range append(slices.Clone(exclusivePackages), "") {
		batch := slices.DeleteFunc(slices.Clone(tests), func(l longTest) bool {
			return l.pkg != name && (name != "" || slices.Contains(exclusivePackages, l.pkg))
		})
		if len(batch) == 0 || ctx.Err() != nil {
			continue
		}
		if name == "" {
			name = "other packages"
		}
		t.print(fmt.Sprintf("== long: %d tests in %s\n", len(batch), name))
		start := time.Now()
		if err := r.runBatch(ctx, t, batch); err != nil {
			t.failPart("long tests in "+name, err)
		}
		t.recordTime("long: "+name, time.Since(start))
		r.apportionCost(t, batch, time.Since(start))
	}
}

func (r *longRun) runBatch(ctx context.Context, t *tally, batch []longTest) error {
	var pkgs []string
	byPackage := map[string]time.Duration{}
	for _, l := range batch {
		if byPackage["./"+l.pkg] == 0 {
			pkgs = append(pkgs, "./"+l.pkg)
		}
		byPackage["./"+l.pkg] += r.costs.of(l)
	}
	slices.SortStableFunc(pkgs, func(a, b string) int { return int(byPackage[b] - byPackage[a]) }) // start the slowest package first
	timeout := 10*time.Minute + 4*byPackage[pkgs[0]]
	if slices.ContainsFunc(batch, func(l longTest) bool { _, known := r.costs[l.name()]; return !known }) {
		timeout += unknownTimeout
	}
	s := suite{
		dir: r.root, isSystem: func(string) bool { return true },
		flags: []string{"-p=2", "-vet=off", "-count=1", "-timeout=" + timeout.String(), "-tags=cluster,bench," + sharedTag, "-run=" + pattern(batch)},
	}
	return s.test(ctx, t, pkgs...)
}

// apportionCost divides a batch's elapsed time among its tests in proportion to their durations. The costs therefore
// include shared builds and boots, and do not count time twice when two tests overlapped.
func (r *longRun) apportionCost(t *tally, batch []longTest, took time.Duration) {
	sum := 0.0
	for _, l := range batch {
		sum += t.seconds[l.name()]
	}
	for _, l := range batch {
		cost := time.Duration(float64(took) * t.seconds[l.name()] / max(sum, 1))
		r.measured[l.name()] = max(cost.Round(time.Second), time.Second)
	}
	r.ran = append(r.ran, batch...)
}

// save records the tests that passed, either at once or on retry, and those that failed.
func (r *longRun) save(t *tally, at time.Time) error {
	if len(r.ran) == 0 {
		return nil
	}
	commit := r.history.head[:8]
	for _, l := range r.ran {
		broke := slices.ContainsFunc(t.failures, func(f failure) bool { return f.name == l.pkg })
		switch result := t.byTest[l.name()]; {
		case result == "pass" && !broke:
			retries := r.record[l.name()].retries
			if slices.ContainsFunc(t.flaky, func(f failure) bool { return f.name == l.name() || f.name == l.pkg }) {
				retries++
			}
			r.record[l.name()] = pass{at: at, commit: commit, digest: l.digest, cost: r.measured[l.name()], retries: retries}
		case result == "fail":
			p := r.record[l.name()]
			p.commit = commit
			p.digest = failedDigest
			r.record[l.name()] = p
		}
	}
	return r.record.write(r.root+"/"+recordFile, r.all)
}

// pattern returns a regular expression that matches the tests' names, for go test's -run and -skip flags.
func pattern(tests []longTest) string {
	var names []string
	for _, l := range tests {
		names = append(names, l.test)
	}
	return "^(" + strings.Join(names, "|") + ")$"
}
