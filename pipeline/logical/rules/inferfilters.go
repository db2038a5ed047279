package rules

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// InferFilters adds the conditions on one table that follow from those on several.
//
//	a.k = b.k AND a.k > 5 AND (a.x = 1 AND b.y = 2 OR a.x = 3)
//	→ … AND b.k > 5 AND (a.x = 1 OR a.x = 3)
//
//	a LEFT JOIN b ON a.k = b.k WHERE a.k > 5
//	→ a LEFT JOIN (b WHERE b.k > 5) ON a.k = b.k WHERE a.k > 5
const InferFilters Rule = "infer filters"

// withTransitiveFilters adds a copy of each condition on a key for the other columns of the key's class.
func (g *joinGraph) withTransitiveFilters(conditions []*logical.Expr) []*logical.Expr {
	for _, c := range conditions {
		read := logical.ColumnsOf(c)
		if c.CanFail || len(read) != 1 || g.classOf(read[0]) == nil {
			continue
		}
		for _, other := range g.classOf(read[0]).columns {
			if other != read[0] && other.Type == read[0].Type {
				conditions = append(conditions, c.Rewrite(logical.Replacing(read, []*logical.Column{other})))
			}
		}
	}
	return conditions
}

// conditionsOn returns the conditions that read only one column, and that may be tested on other rows too. One that can
// fail may rely on the conditions beside it.
func conditionsOn(column *logical.Column, conditions []*logical.Expr) []*logical.Expr {
	own, _ := partition(conditions, func(c *logical.Expr) bool {
		return !c.CanFail && slices.Equal(logical.ColumnsOf(c), []*logical.Column{column})
	})
	return own
}

// acrossKeys returns conditions for the right side of a left, semi or anti join. A row that fails one could match only
// the left rows that the given conditions remove.
func acrossKeys(on []*logical.Expr, right *logical.ColumnSet, conditions []*logical.Expr) (inferred []*logical.Expr) {
	for _, key := range on {
		r, l, isKey := logical.SidesOf(key, right)
		if !isKey || r.Op != logical.OpColumn || l.Op != logical.OpColumn || r.Type != l.Type || !hasIdenticalEquals(r.Type) {
			continue
		}
		toRight := logical.Replacing([]*logical.Column{l.Column}, []*logical.Column{r.Column})
		inferred = append(inferred, logical.RewriteAll(conditionsOn(l.Column, conditions), toRight)...)
	}
	return inferred
}

// hasIdenticalEquals reports whether no function can tell two equal values of a type apart, as it can 0 and -0.
func hasIdenticalEquals(t types.Type) bool {
	return t.Kind != types.FloatKind && t != types.Interval && !logical.IsJSON(t) && !t.IsNested()
}

// implied returns a condition on some columns that follows from an OR over several tables, or nil.
func implied(c *logical.Expr, columns *logical.ColumnSet) *logical.Expr {
	if c.Op != logical.OpOr {
		return nil
	}
	alternatives := logical.Operands(logical.OpOr, c)
	for i, a := range alternatives {
		own, _ := partition(logical.Operands(logical.OpAnd, a), columns.Covers)
		if len(own) == 0 {
			return nil
		}
		alternatives[i] = logical.And(own...)
	}
	return logical.Or(alternatives...)
}
