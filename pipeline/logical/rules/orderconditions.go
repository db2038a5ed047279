package rules

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/vector"
)

// OrderConditions tests the cheapest conditions first.
//
//	WHERE s LIKE '%a%' AND x > 0
//	→ WHERE x > 0 AND s LIKE '%a%'
const OrderConditions Rule = "order conditions"

// cheapestFirst sorts conditions so that those that search texts see the fewest rows. A condition that can fail keeps its
// place, because the earlier ones may guard it.
func (o *Optimizer) cheapestFirst(conditions []*logical.Expr) []*logical.Expr {
	if !o.applies(OrderConditions) {
		return conditions
	}
	cost := func(c *logical.Expr) int {
		return vector.Bit(c.Contains(func(part *logical.Expr) bool {
			return part.Op == logical.OpCall && !logical.IsInList(part) && slices.ContainsFunc(part.Args, func(a *logical.Expr) bool { return !a.Constant && logical.AreHeldAlike(a.Type, types.Text) })
		}))
	}
	end := slices.IndexFunc(conditions, func(c *logical.Expr) bool { return c.CanFail })
	if end < 0 {
		end = len(conditions)
	}
	slices.SortStableFunc(conditions[:end], func(a, b *logical.Expr) int { return cost(a) - cost(b) })
	return conditions
}

// withoutDuplicates returns the first of each group of equal conditions.
func withoutDuplicates(conditions []*logical.Expr) (unique []*logical.Expr) {
	for _, c := range conditions {
		if !slices.ContainsFunc(unique, c.Equal) {
			unique = append(unique, c)
		}
	}
	return unique
}
