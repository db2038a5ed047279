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
	root   string
	all    []longTest
	record record
	commit string
	ran    []longTest
	costs  map[string]time.Duration // measured costs of the tests in ran, by name
}

func newLongRun(ctx context.Context, root string) (*longRun, error) {
	all, err := findLong(ctx, root)
	if err != nil {
		return nil, err
	}
	rec, err := readRecord(root + "/" + recordFile)
	if err != nil {
		return nil, err
	}
	commit, err := git(ctx, root, "rev-parse", "--short=8", "HEAD")
	return &longRun{root: root, all: all, record: rec, commit: strings.TrimSpace(commit), costs: map[string]time.Duration{}}, err
}

// pick returns the tests to run according to o, and records the tests that it leaves out in t.
func (r *longRun) pick(t *tally, o options, spent time.Duration) []longTest {
	asked := slices.DeleteFunc(slices.Clone(r.all), func(l longTest) bool {
		return !slices.Contains(o.chosen, longPart(l)) || !o.run.MatchString(l.name())
	})
	var chosen, left []longTest
	switch o.long {
	case longAll:
		chosen = asked
	case longBudget:
		chosen, left = r.record.choose(asked, longTestBudget(o.budget, spent))
	case longChanged:
		for _, l := range asked {
			if r.record.changed(l) {
				chosen = append(chosen, l)
			} else {
				left = append(left, l)
			}
		}
	}
	for _, l := range left {
		why := "unchanged since it passed at " + r.record[l.name()].commit
		if r.record.changed(l) {
			why = "NOT PASSED with these files"
		}
		t.leftOut = append(t.leftOut, leftOut{l, fmt.Sprintf("%s; takes %s", why, r.record.cost(l))})
	}
	return chosen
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
	costs := map[string]time.Duration{}
	for _, l := range batch {
		if costs["./"+l.pkg] == 0 {
			pkgs = append(pkgs, "./"+l.pkg)
		}
		costs["./"+l.pkg] += r.record.cost(l)
	}
	slices.SortStableFunc(pkgs, func(a, b string) int { return int(costs[b] - costs[a]) }) // start the slowest package first
	timeout := 10*time.Minute + 4*costs[pkgs[0]]
	if slices.ContainsFunc(batch, func(l longTest) bool { _, known := r.record[l.name()]; return !known }) {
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
		r.costs[l.name()] = max(cost.Round(time.Second), time.Second)
	}
	r.ran = append(r.ran, batch...)
}

// save records the tests that passed, either at once or on retry.
func (r *longRun) save(t *tally, at time.Time) error {
	if len(r.ran) == 0 {
		return nil
	}
	for _, l := range r.ran {
		broke := slices.ContainsFunc(t.failures, func(f failure) bool { return f.name == l.pkg })
		switch result := t.byTest[l.name()]; {
		case result == "pass" && !broke:
			retries := r.record[l.name()].retries
			if slices.ContainsFunc(t.flaky, func(f failure) bool { return f.name == l.name() || f.name == l.pkg }) {
				retries++
			}
			r.record[l.name()] = pass{at: at, commit: r.commit, digest: l.digest, cost: r.costs[l.name()], retries: retries}
		case result == "fail" && !r.record.changed(l): // the earlier pass with these files must no longer count
			p := r.record[l.name()]
			p.digest = "failed"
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
