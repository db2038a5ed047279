package sql

import (
	"slices"
	"strings"

	pg "github.com/sqlc-dev/oliphant"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
)

// joinWord is a JOIN keyword of the query. kind is set if ASOF, SEMI or ANTI stood before it.
type joinWord struct {
	at   offset
	kind joinKind
}

// extractJoinWords blanks out DuckDB's ASOF, SEMI and ANTI before JOIN. PostgreSQL's grammar would take such a word for
// an alias, and run an inner join.
func extractJoinWords(text string, tokens []*pg.ScanToken) (string, []joinWord) {
	tokens = slices.DeleteFunc(slices.Clone(tokens), func(t *pg.ScanToken) bool { return t.Token == pg.Token_SQL_COMMENT || t.Token == pg.Token_C_COMMENT })
	word := func(i int) string {
		if i < 0 {
			return ""
		}
		return strings.ToLower(text[tokens[i].Start:tokens[i].End])
	}
	var joins []joinWord
	blanked := []byte(text)
	for i, t := range tokens {
		if t.Token != pg.Token_JOIN {
			continue
		}
		k := i - 1
		for slices.Contains([]string{"inner", "left", "right", "full", "outer"}, word(k)) {
			k--
		}
		kind := joinKind(word(k))
		isName := slices.Contains([]string{"as", "from", "join", ",", "."}, word(k-1))
		if isName || kind != asOfJoin && !(kind.onlyFilters() && k == i-1) {
			kind = ""
		} else {
			copy(blanked[tokens[k].Start:], strings.Repeat(" ", len(kind)))
		}
		joins = append(joins, joinWord{t.Start, kind})
	}
	return string(blanked), joins
}

// joinWordOf returns the keyword of a join, which is the last one before its right side.
func (b *binder) joinWordOf(j *pg.JoinExpr) (word joinWord) {
	right := tableStart(j.Rarg)
	for _, w := range b.joinWords {
		if w.at < right {
			word = w
		}
	}
	return word
}

// tableStart returns an offset in an item of FROM that precedes the item's own joins.
func tableStart(n *pg.Node) offset {
	switch n := n.Node.(type) {
	case *pg.Node_JoinExpr:
		return tableStart(n.JoinExpr.Larg)
	case *pg.Node_RangeFunction:
		return positionOf(n.RangeFunction.Functions[0].GetList().Items[0])
	case *pg.Node_RangeSubselect:
		s := n.RangeSubselect.Subquery.GetSelectStmt()
		for s.WithClause == nil && s.Larg != nil {
			s = s.Larg
		}
		if s.WithClause != nil {
			return s.WithClause.Location
		}
		if at := startOf(s); at > 0 || len(s.FromClause) == 0 {
			return at
		}
		return tableStart(s.FromClause[0]) // TABLE name
	}
	return positionOf(n)
}

// join returns an ASOF, SEMI or ANTI join.
func (w joinWord) join(j *pg.JoinExpr, left, right relation, conditions []*scalar) relation {
	if j.Jointype != pg.JoinType_JOIN_INNER && j.Jointype != pg.JoinType_JOIN_LEFT || slices.ContainsFunc(conditions, hasSubquery) {
		refuse(w.at, "use an inner or left join, without a subquery in its condition", "this form of %s JOIN", strings.ToUpper(string(w.kind)))
	}
	if w.kind != asOfJoin {
		return newJoin(w.at, w.kind, left, right, conditions...)
	}
	if last := len(j.UsingClause) - 1; last >= 0 && last < len(conditions) {
		conditions[last] = compare(w.at, ">=", conditions[last].args[0], conditions[last].args[1])
	}
	leftColumns, rightColumns := setOf(outputs(left)), setOf(outputs(right))
	others := slices.DeleteFunc(slices.Clone(conditions), func(c *scalar) bool { return joinKeys(c, leftColumns, rightColumns) != nil })
	if len(others) != 1 || !slices.Contains([]string{"<", "<=", ">", ">="}, infix(others[0])) || joinKeys(others[0].with(opEqual), leftColumns, rightColumns) == nil {
		fail(w.at, "write ON t.symbol = p.symbol AND t.at >= p.at", "the condition of an ASOF join must compare its sides with equalities and one inequality")
	}
	if j.Jointype == pg.JoinType_JOIN_LEFT {
		return newJoin(w.at, asOfJoin, left, right, conditions...)
	}
	right, matched := extend(right, boolLiteral(true, w.at))
	return where(newJoin(w.at, asOfJoin, left, right, conditions...), columnRef(matched[0], w.at))
}

// eventTimes returns the columns that the inequality of an ASOF join between two unbounded streams compares.
func (j *join) eventTimes(inequality *scalar) (left, right *column) {
	later, earlier := inequality.args[0], inequality.args[1]
	if strings.HasPrefix(infix(inequality), "<") {
		later, earlier = earlier, later
	}
	if later.op != opColumn || earlier.op != opColumn || later.typ.kind() != expr.Time || !slices.Contains(outputs(j.left), later.column) {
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
