package rules

import (
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// SimplifyOuterJoins makes a join inner where a later condition removes its unmatched rows.
//
//	a LEFT JOIN b ON … WHERE b.x > 0
//	→ a JOIN b ON … WHERE b.x > 0
const SimplifyOuterJoins Rule = "simplify outer joins"

// withoutNeedlessNulls simplifies an outer join whose unmatched rows the conditions above it would remove.
func (o *Optimizer) withoutNeedlessNulls(j *logical.Join, above []*logical.Expr) *logical.Join {
	if !o.applies(SimplifyOuterJoins) || j.Kind != logical.LeftJoin && j.Kind != logical.FullJoin {
		return j
	}
	keepsLeft := !slices.ContainsFunc(above, logical.SetOf(logical.Outputs(j.Right)).RejectsNulls)
	keepsRight := j.Kind == logical.FullJoin && !slices.ContainsFunc(above, logical.SetOf(logical.Outputs(j.Left)).RejectsNulls)
	switch {
	case keepsLeft && keepsRight:
		return j
	case keepsLeft:
		return &logical.Join{Kind: logical.LeftJoin, Left: j.Left, Right: j.Right, Conditions: j.Conditions, At: j.At}
	case keepsRight:
		return &logical.Join{Kind: logical.LeftJoin, Left: j.Right, Right: j.Left, Conditions: j.Conditions, At: j.At}
	}
	return &logical.Join{Kind: logical.InnerJoin, Left: j.Left, Right: j.Right, Conditions: j.Conditions, At: j.At}
}
