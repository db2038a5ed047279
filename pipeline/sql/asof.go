package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/sql/syntax"
)

func joinAsOf(j *syntax.Join, left, right relation, conditions []*scalar) relation {
	at := j.Keyword.Pos()
	if j.Kind != syntax.Inner && j.Kind != syntax.Left || slices.ContainsFunc(conditions, hasSubquery) {
		refuse(at, "use an inner or left join, without a subquery in its condition", "this form of ASOF JOIN")
	}
	if last := len(j.Using) - 1; last >= 0 && last < len(conditions) {
		conditions[last] = compare(at, ">=", conditions[last].args[0], conditions[last].args[1])
	}
	leftColumns, rightColumns := setOf(outputs(left)), setOf(outputs(right))
	others := slices.DeleteFunc(slices.Clone(conditions), func(c *scalar) bool { return joinKeys(c, leftColumns, rightColumns) != nil })
	if len(others) != 1 || !slices.Contains([]string{"<", "<=", ">", ">="}, infix(others[0])) || joinKeys(others[0].with(opEqual), leftColumns, rightColumns) == nil {
		fail(at, "write ON t.symbol = p.symbol AND t.at >= p.at", "the condition of an ASOF join must compare its sides with equalities and one inequality")
	}
	if j.Kind == syntax.Left {
		return newJoin(at, asOfJoin, left, right, conditions...)
	}
	right, matched := extend(right, boolLiteral(true, at))
	return where(newJoin(at, asOfJoin, left, right, conditions...), columnRef(matched[0], at))
}

// eventTimes returns the columns that the inequality of an ASOF join between two unbounded streams compares.
func (j *join) eventTimes(inequality *scalar) (left, right *column) {
	later, earlier := inequality.args[0], inequality.args[1]
	if strings.HasPrefix(infix(inequality), "<") {
		later, earlier = earlier, later
	}
	if later.op != opColumn || earlier.op != opColumn || !later.typ.HasDate() || !slices.Contains(outputs(j.left), later.column) {
		refuse(inequality.at, "compare two timestamp columns, and look back from the left side, as in t.at >= p.at", "this ASOF condition between unbounded streams")
	}
	return later.column, earlier.column
}

// operationColumns returns the columns that mark the deletes of the changing tables in a tree.
func operationColumns(r relation) (columns []*column) {
	walk(r, func(node relation) {
		if s, ok := node.(*scan); ok && s.table.Operation != "" {
			if i := plan.FieldIndex(s.table.Fields, s.table.Operation); i >= 0 {
				columns = append(columns, s.columns[i])
			}
		}
	})
	return columns
}
