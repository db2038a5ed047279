package rules

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// FactorConditions takes out of an OR what all its alternatives have.
//
//	(a.k = b.k AND x) OR (a.k = b.k AND y)
//	→ a.k = b.k AND (x OR y)
//
// It also recognizes the OR with which a join matches nulls, so that the join need not test each pair of rows.
//
//	a.k = b.k OR (a.k IS NULL AND b.k IS NULL)
//	→ a.k IS NOT DISTINCT FROM b.k
const FactorConditions Rule = "factor conditions"

func (o *Optimizer) factors(conditions []*logical.Expr) []*logical.Expr {
	if !o.applies(FactorConditions) {
		return slices.Clone(conditions)
	}
	return o.withNullMatches(FactorAll(conditions))
}

// withNullMatches returns conditions with the same true rows, in which IS NOT DISTINCT FROM replaces its long form. A
// stream keeps the long form, because its checkpoints hold the state of a join by key.
func (o *Optimizer) withNullMatches(conditions []*logical.Expr) []*logical.Expr {
	conditions = slices.Clone(conditions)
	if o.isStream || !o.applies(FactorConditions) {
		return conditions
	}
	for i, c := range conditions {
		if c.Op != logical.OpOr || c.Node != nil || c.CanFail {
			continue
		}
		equality, nulls := c.Args[0], c.Args[1]
		if nulls.Op == logical.OpEqual {
			equality, nulls = nulls, equality
		}
		if equality.Op == logical.OpEqual && testsBothForNull(nulls, equality.Args[0], equality.Args[1]) {
			conditions[i] = logical.Combine(equality.At, "$same", types.Boolean, equality.Args...).With(logical.OpSame)
		}
	}
	return conditions
}

// testsBothForNull reports whether c is a IS NULL AND b IS NULL, in either order.
func testsBothForNull(c, a, b *logical.Expr) bool {
	if c.Op != logical.OpAnd || c.Args[0].Op != logical.OpIsNull || c.Args[1].Op != logical.OpIsNull {
		return false
	}
	x, y := c.Args[0].Args[0], c.Args[1].Args[0]
	return x.Equal(a) && y.Equal(b) || x.Equal(b) && y.Equal(a)
}

// FactorAll splits conditions as far as possible into conditions that must all hold.
func FactorAll(conditions []*logical.Expr) (factors []*logical.Expr) {
	for _, c := range conditions {
		factors = append(factors, factor(c)...)
	}
	return factors
}

// factor splits a condition into conditions that must all hold. It takes those out of an OR that all its
// alternatives have, because they are often the keys of a join.
func factor(c *logical.Expr) []*logical.Expr {
	if c.Op == logical.OpAnd {
		return slices.Concat(factor(c.Args[0]), factor(c.Args[1]))
	}
	if c.Op != logical.OpOr {
		return []*logical.Expr{c}
	}
	alternatives := logical.Operands(logical.OpOr, c)
	common := slices.DeleteFunc(logical.Operands(logical.OpAnd, alternatives[0]), func(part *logical.Expr) bool {
		return !logical.MayMove(part) || slices.ContainsFunc(alternatives, func(a *logical.Expr) bool {
			return !slices.ContainsFunc(logical.Operands(logical.OpAnd, a), part.Equal)
		})
	})
	if len(common) == 0 {
		return []*logical.Expr{c}
	}
	for i, a := range alternatives {
		rest := slices.DeleteFunc(logical.Operands(logical.OpAnd, a), func(part *logical.Expr) bool { return slices.ContainsFunc(common, part.Equal) })
		if len(rest) == 0 {
			return common
		}
		alternatives[i] = logical.And(rest...)
	}
	return append(common, logical.Or(alternatives...))
}
