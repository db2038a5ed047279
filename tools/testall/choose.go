package main

import (
	"slices"
	"time"
)

const (
	// defaultBudget is what `make test` takes. In .ci/run it includes `make setup` and `make check`.
	defaultBudget = 40 * time.Minute
	// unknownCost is assumed for a test that has never passed.
	unknownCost = 2 * time.Minute
	// unknownTimeout is added to the time limit for such a test, which may boot guests.
	unknownTimeout = 30 * time.Minute
)

// room is the recorded cost of long tests that fits into a run of which spent has passed.
//
// A slow machine uses up the budget with the tests that always run. It still gets a quarter of the budget for long
// tests, as far as they end within 1.7 times the budget at half the recorded speed. That leaves time for second tries
// within twice the budget.
func room(budget, spent time.Duration) time.Duration {
	return max(budget-spent, min(budget/4, (budget*17/10-spent)/2), 0)
}

// changed reports whether the files that a test covers differ from those with which it last passed.
func (r record) changed(l longTest) bool { return r[l.name()].digest != l.digest }

func (r record) cost(l longTest) time.Duration {
	if p, ok := r[l.name()]; ok {
		return p.cost
	}
	return unknownCost
}

// choose takes tests while their costs fit into room: first those whose files have changed, then the others, and in
// both groups those first that passed longest ago. Both results are in that order.
func (r record) choose(tests []longTest, room time.Duration) (chosen, left []longTest) {
	byNeed := slices.Clone(tests)
	slices.SortStableFunc(byNeed, func(a, b longTest) int {
		switch {
		case r.changed(a) == r.changed(b):
			return r[a.name()].at.Compare(r[b.name()].at)
		case r.changed(a):
			return -1
		}
		return 1
	})
	for _, l := range byNeed {
		if cost := r.cost(l); cost <= room {
			room -= cost
			chosen = append(chosen, l)
		} else {
			left = append(left, l)
		}
	}
	return chosen, left
}
