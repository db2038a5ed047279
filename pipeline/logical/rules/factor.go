package rules

import (
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// FactorConditions takes out of an OR what all its alternatives have.
//
//	(a.k = b.k AND x) OR (a.k = b.k AND y)
//	→ a.k = b.k AND (x OR y)
const FactorConditions Rule = "factor conditions"

func (o *Optimizer) factors(conditions []*logical.Expr) []*logical.Expr {
	if !o.applies(FactorConditions) {
		return slices.Clone(conditions)
	}
	return FactorAll(conditions)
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
