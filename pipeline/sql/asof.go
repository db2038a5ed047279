package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

func joinAsOf(j *syntax.Join, left, right logical.Relation, conditions []*logical.Expr) logical.Relation {
	at := j.Keyword.Pos()
	if j.Kind != syntax.Inner && j.Kind != syntax.Left || slices.ContainsFunc(conditions, hasSubquery) {
		refuse(at, "use an inner or left join, without a subquery in its condition", "this form of ASOF JOIN")
	}
	if last := len(j.Using) - 1; last >= 0 && last < len(conditions) {
		conditions[last] = compare(at, ">=", conditions[last].Args[0], conditions[last].Args[1])
	}
	leftColumns, rightColumns := logical.SetOf(logical.Outputs(left)), logical.SetOf(logical.Outputs(right))
	others := slicesx.Without(conditions, func(c *logical.Expr) bool { return joinKeys(c, leftColumns, rightColumns) != nil })
	if len(others) != 1 || !slices.Contains([]string{"<", "<=", ">", ">="}, logical.Infix(others[0])) || joinKeys(others[0].With(logical.OpEqual), leftColumns, rightColumns) == nil {
		fail(at, "write ON t.symbol = p.symbol AND t.at >= p.at", "the condition of an ASOF join must compare its sides with equalities and one inequality")
	}
	if j.Kind == syntax.Left {
		return logical.NewJoin(at, logical.AsOfJoin, left, right, conditions...)
	}
	right, matched := logical.Extend(right, boolLiteral(true, at))
	return logical.Where(logical.NewJoin(at, logical.AsOfJoin, left, right, conditions...), logical.ColumnRef(matched[0], at))
}

// eventTimes returns the columns that the inequality of an ASOF join between two unbounded streams compares.
func eventTimes(j *logical.Join, inequality *logical.Expr) (left, right *logical.Column) {
	later, earlier := inequality.Args[0], inequality.Args[1]
	if strings.HasPrefix(logical.Infix(inequality), "<") {
		later, earlier = earlier, later
	}
	if later.Op != logical.OpColumn || earlier.Op != logical.OpColumn || !later.Type.HasDate() || !slices.Contains(logical.Outputs(j.Left), later.Column) {
		refuse(inequality.At, "compare two timestamp columns, and look back from the left side, as in t.at >= p.at", "this ASOF condition between unbounded streams")
	}
	return later.Column, earlier.Column
}

// operationColumns returns the columns that mark the deletes of the changing tables in a tree.
func operationColumns(r logical.Relation) (columns []*logical.Column) {
	logical.Walk(r, func(node logical.Relation) {
		if s, ok := node.(*logical.Scan); ok && s.Table.Operation != "" {
			if i := plan.FieldIndex(s.Table.Fields, s.Table.Operation); i >= 0 {
				columns = append(columns, s.Columns[i])
			}
		}
	})
	return columns
}
