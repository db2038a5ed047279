package rules

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/logical"
)

// ChooseBuildSide holds the smaller side of a join in memory.
//
//	few LEFT JOIN many
//	→ many RIGHT JOIN few
const ChooseBuildSide Rule = "choose build side"

// The left side of a join is indexed instead of the right side if that has at least swapRows rows, and swapFactor times
// as many as the left side.
const (
	swapRows   = 100_000
	swapFactor = 3
)

// BuildSide keeps the engine from holding a large right side in memory, for the joins whose sides the join order
// cannot swap.
func (o *Optimizer) BuildSide(j *logical.Join) (*logical.Join, plan.BuildSide) {
	const mostKeys = 0.5
	switch {
	case logical.Iterates(j):
		return withConstantRight(j), plan.BuildRight
	case !o.applies(ChooseBuildSide) || logical.IsUnbounded(j) || !logical.HasKnownSize(j):
		return j, ""
	case !o.BuildsLeft(j.Left, j.Right):
		return j, plan.BuildRight
	}
	// Filtering the right side by the left side's keys helps only if it lacks most of them.
	swapped := &logical.Join{Kind: logical.SemiJoin, Left: j.Right, Right: j.Left, Conditions: j.Conditions, At: j.At}
	if j.Kind != logical.FullJoin && (j.Kind != logical.LeftJoin || o.fanOut(swapped) < mostKeys) || slices.ContainsFunc(j.Conditions, func(c *logical.Expr) bool { return c.CanFail }) {
		return j, plan.BuildLeft
	}
	if swapped.Kind = logical.FullJoin; j.Kind == logical.LeftJoin {
		swapped.Kind = logical.RightJoin
	}
	return swapped, plan.BuildRight
}

// BuildsLeft reports whether a join should index its left side first. The sizes of both sides must be known.
func (o *Optimizer) BuildsLeft(left, right logical.Relation) bool {
	return o.applies(ChooseBuildSide) && o.Rows(right) >= max(swapRows, swapFactor*o.Rows(left))
}
