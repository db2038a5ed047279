package sql

import (
	"strconv"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// limited applies ORDER BY, LIMIT and OFFSET.
func (e *exprBinder) limited(s *syntax.Query, rel logical.Relation, keys []logical.SortKey) logical.Relation {
	s = e.withBoundCounts(s)
	at := s.Pos()
	if len(s.OrderBy) > 0 {
		at = s.OrderBy[0].Value.Pos()
	}
	if s.WithTies && len(keys) == 0 {
		fail(s.Limit.Pos(), "add ORDER BY", "WITH TIES needs an order")
	}
	if s.WithTies || isComputed(s.Limit) || isComputed(s.Offset) {
		return e.limitedByFilter(at, s, rel, keys)
	}
	limit, skip := rowCount(s.Limit), max(rowCount(s.Offset), 0)
	switch {
	case limit == 0:
		return logical.Where(rel, boolLiteral(false, at))
	case limit > 0:
		rel = &logical.Order{In: rel, Keys: keys, Limit: limit + skip, At: at}
	case len(keys) > 0 && skip == 0:
		rel = &logical.Order{In: rel, Keys: keys, Limit: 0, At: at}
	}
	if skip > 0 {
		rel = firstRows(at, rel, nil, keys, skip, 0)
	}
	return rel
}

// limitedByFilter filters on the numbers of the rows, because a limit step needs its count at compile time.
func (e *exprBinder) limitedByFilter(at offset, s *syntax.Query, rel logical.Relation, keys []logical.SortKey) logical.Relation {
	if logical.IsUnbounded(rel) {
		refuse(at, "write the number", "WITH TIES, an expression or a parameter in LIMIT or OFFSET on an unbounded stream")
	}
	rel, number := numberRows(at, rel, nil, keys)
	place := number
	if s.WithTies {
		place = addResult(at, &rel.(*logical.Window).Calls, logical.Result{Column: &logical.Column{Hint: "rank", Type: types.Int64}, Function: "rank"})
	}
	var conditions []*logical.Expr
	if skip := e.rowCountValue(s.Offset, 0); skip != nil {
		conditions = append(conditions, compare(at, ">", number, skip))
		place = infallible(call(at, "-", place, skip)) // The sum of the counts could overflow.
	}
	if limit := e.rowCountValue(s.Limit, maxRows); limit != nil {
		conditions = append(conditions, compare(at, "<=", place, limit))
		if s.WithTies { // Without a last row, nothing ties with it.
			conditions = append(conditions, compare(at, ">", limit, logical.IntLiteral(0, at)))
		}
	}
	return restrict(rel, conditions)
}

func isComputed(n syntax.Expr) bool {
	_, isLiteral := n.(*syntax.Literal)
	return n != nil && !isLiteral
}

// rowCountValue returns the value after LIMIT or OFFSET, or nil if there is none.
func (e *exprBinder) rowCountValue(n syntax.Expr, ifNull int64) *logical.Expr {
	if !isComputed(n) {
		if count := rowCount(n); count >= 0 {
			return logical.IntLiteral(count, n.Pos())
		}
		return nil
	}
	outside := &exprBinder{binder: e.binder, scope: &scope{outer: e.scope.outer}, with: e.with, clause: "LIMIT"}
	count := outside.bind(n)
	if !logical.IsInteger(count.Type) {
		fail(count.At, "cast it, or use a parameter of type int", "a row count must be a whole number, not %s", typeName(count.Type))
	}
	if count.Nullable() {
		count = coalesce(count.At, count, logical.IntLiteral(ifNull, count.At))
	}
	return callAs(count.At, "$check_row_count", types.Int64, count)
}

// maxRows keeps the sum of a limit and an offset from overflowing.
const maxRows = 1 << 60

// rowCount returns the literal after LIMIT or OFFSET, or -1 if there is none.
func rowCount(n syntax.Expr) int64 {
	l, ok := n.(*syntax.Literal)
	if !ok || l.Kind == syntax.Null {
		return -1
	}
	count, err := strconv.ParseInt(literalOf(l).Literal, 10, 64)
	if err != nil || count < 0 {
		refuse(n.Pos(), "write a whole number from 0", "this row count")
	}
	return min(count, maxRows)
}

// firstRows numbers the rows of each key in some order. It keeps those after skip, up to last unless that is 0.
func firstRows(at offset, rel logical.Relation, keys []*logical.Column, by []logical.SortKey, skip, last int64) logical.Relation {
	rel, number := numberRows(at, rel, keys, by)
	conditions := []*logical.Expr{compare(at, ">", number, logical.IntLiteral(skip, at))}
	if last > 0 {
		conditions = append(conditions, compare(at, "<=", number, logical.IntLiteral(last, at)))
	}
	return logical.Where(rel, conditions...)
}

func numberRows(at offset, rel logical.Relation, keys []*logical.Column, by []logical.SortKey) (logical.Relation, *logical.Expr) {
	number := &logical.Column{Hint: "row_number", Type: types.Int64}
	return &logical.Window{In: rel, Keys: keys, Order: by, Calls: []logical.Result{{Column: number, Function: "row_number"}}, At: at}, logical.ColumnRef(number, at)
}
