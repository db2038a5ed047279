package main

import (
	"hash/crc32"
	"slices"
	"time"
)

const (
	// defaultBudget is the target duration of `make test`. In .ci/run, it includes `make setup` and `make check`.
	defaultBudget = 40 * time.Minute
	// unknownTimeout is added to the timeout for a test that has not been measured, because the test may boot guests.
	unknownTimeout = 30 * time.Minute
)

// longTestBudget returns the total recorded cost of long tests that fits into a run that has already used spent.
//
// On a slow machine, the tests that always run use up the whole budget. Long tests then still get a quarter of the
// budget, provided that they would finish within 1.7 times the budget at half their recorded speed. That leaves time
// for retries within twice the budget.
func longTestBudget(budget, spent time.Duration) time.Duration {
	return max(budget-spent, min(budget/4, (budget*17/10-spent)/2), 0)
}

// changed reports whether a test's files have changed since it last passed. For a test that has not run in this
// checkout, it reports whether they have changed since the base commit.
func (r *longRun) changed(l longTest) bool {
	if p, ok := r.record[l.name()]; ok {
		return p.digest != l.digest
	}
	return r.history.touches(l)
}

// rotate returns the tests in their order, from a starting point that depends only on the commit. Tests of one package
// stay together, because they share builds and boots.
func rotate(tests []longTest, commit string) []longTest {
	if len(tests) == 0 {
		return nil
	}
	start := crc32.ChecksumIEEE([]byte(commit)) % uint32(len(tests))
	return slices.Concat(tests[start:], tests[:start])
}

// choose selects tests whose costs fit into available. Those that passed longest ago come first, and in a fresh clone
// the rotation alone decides. Changed tests take precedence until they have used three quarters of the time. Without
// that limit, a long series of commits would leave no time for any other test.
func (r *longRun) choose(tests []longTest, available time.Duration) []longTest {
	queue := rotate(tests, r.history.head)
	slices.SortStableFunc(queue, func(a, b longTest) int { return r.record[a.name()].at.Compare(r.record[b.name()].at) })
	reserved := available / 4
	var chosen, others []longTest
	for _, l := range queue {
		if cost := r.costs.of(l); available > reserved && cost <= available && r.changed(l) {
			available -= cost
			chosen = append(chosen, l)
		} else {
			others = append(others, l)
		}
	}
	for _, l := range others {
		if cost := r.costs.of(l); cost <= available {
			available -= cost
			chosen = append(chosen, l)
		}
	}
	return chosen
}

// pick divides the tests that o names into those to run and those that are left out.
func (r *longRun) pick(o options, spent time.Duration) (chosen []longTest, left []leftOut) {
	asked := slices.DeleteFunc(slices.Clone(r.all), func(l longTest) bool {
		return !slices.Contains(o.chosen, longPart(l)) || !o.run.MatchString(l.name())
	})
	chosen = slices.Clone(asked)
	switch {
	case o.long == longBudget:
		chosen = r.choose(asked, longTestBudget(o.budget, spent))
	case o.long == longChanged:
		chosen = slices.DeleteFunc(chosen, func(l longTest) bool { return !r.changed(l) })
	case o.since != "":
		chosen = slices.DeleteFunc(chosen, func(l longTest) bool {
			p := r.record[l.name()]
			return p.digest != failedDigest && r.history.includes(p.commit)
		})
	}
	for _, l := range asked {
		if !slices.ContainsFunc(chosen, func(c longTest) bool { return c.name() == l.name() }) {
			left = append(left, leftOut{l, r.status(l)})
		}
	}
	return chosen, left
}

// status describes what is known about a test.
func (r *longRun) status(l longTest) string {
	p, ran := r.record[l.name()]
	result := "not run in this checkout"
	switch {
	case p.digest == failedDigest:
		result = "FAILED at " + p.commit
	case ran:
		result = "passed at " + p.commit
	}
	if p.digest != failedDigest && r.changed(l) {
		result += ", and its files have CHANGED"
	}
	return result + "; takes " + r.costs.of(l).String()
}
