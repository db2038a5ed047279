// Package rules rewrites a logical plan to a cheaper one with the same rows. Each rule has a file, and can be disabled.
//
// No rule makes a plan reject a row that it would not otherwise reject. The plan of a stream never depends on estimates,
// because its checkpoints hold the state of its steps.
package rules

import (
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// Rule names an optimization.
type Rule string

// UnorderGroups lets an aggregate emit its groups in any order if nothing can see it. The planner applies it, because it
// depends on what each operator does with ties.
const UnorderGroups Rule = "unorder groups"

// ChangesSteps reports whether the rule shows in the steps that a query compiles to.
func (r Rule) ChangesSteps() bool { return r != UnorderGroups }

// All returns the rules.
func All() []Rule {
	return []Rule{
		PushFilters, FactorConditions, InferFilters, OrderConditions, SimplifyOuterJoins, OrderJoins, ChooseBuildSide,
		Preaggregate, RestrictGroups, KeepTopGroups, LimitRank, ExtractMembers, FilterSharedResults, UnorderGroups,
	}
}

// Optimizer applies the rules to one plan.
type Optimizer struct {
	*estimator
	disabled []Rule
	expand   func(logical.Relation) logical.Relation
	// shared holds the nodes that appear in several places and are computed only once.
	shared map[logical.Relation]*logical.SharedResult
	// These rules change the order of rows. They are nil for steps, so the engine does not link them.
	reorder func(*logical.Join, []*logical.Expr) logical.Relation
	regroup func(*logical.Aggregate) *logical.Aggregate
	steps   Steps

	isStream bool // A query reads an unbounded table.

	readers      readerConditions
	findsReaders bool // This optimizer only fills readers, and its plan is discarded.
}

// New returns the optimizer for a query. expand replaces a node that no step computes with simpler ones, and returns nil for any other.
func New(expand func(logical.Relation) logical.Relation, disabled []Rule) *Optimizer {
	o := &Optimizer{estimator: newEstimator(), disabled: disabled, expand: expand, shared: map[logical.Relation]*logical.SharedResult{}}
	o.reorder = o.orderJoins
	o.regroup = o.preaggregate
	return o
}

func (o *Optimizer) applies(rule Rule) bool { return !slices.Contains(o.disabled, rule) }

// Optimize applies the rules that change the tree. The others are applied while it is lowered to steps.
func (o *Optimizer) Optimize(r logical.Relation) logical.Relation {
	o.isStream = logical.IsUnbounded(r)
	o.readers = o.findReaders(r)
	o.findShared(r)
	return o.pushDown(r, nil)
}

// findShared records the nodes of a tree that have several parents, such as the outer side of a correlated subquery.
func (o *Optimizer) findShared(root logical.Relation) {
	parents := map[logical.Relation]int{}
	var visit func(logical.Relation)
	visit = func(r logical.Relation) {
		switch parents[r]++; {
		case parents[r] == 1:
			for _, in := range logical.Inputs(r) {
				visit(in)
			}
		case o.shared[r] == nil && logical.WorthSharing(r):
			o.shared[r] = &logical.SharedResult{Rel: r, Columns: logical.SetOf(logical.Outputs(r)).List}
		}
	}
	visit(root)
}
