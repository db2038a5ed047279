package rules

import "github.com/runink/runink/pipeline/logical"

// InferFilters adds the conditions on one table that follow from those on several.
//
//	a.k = b.k AND a.k > 5 AND (a.x = 1 AND b.y = 2 OR a.x = 3)
//	→ … AND b.k > 5 AND (a.x = 1 OR a.x = 3)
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
