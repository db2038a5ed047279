package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// query binds a query. outer is the scope of the enclosing query, or nil.
func (b *binder) query(q *syntax.Query, outer *scope, with *withQuery) query {
	at := q.Pos()
	b.countRelation(at)
	with = declare(q.With, outer, with)
	var result query
	switch body := q.Body.(type) {
	case *syntax.Select:
		from := b.from(body.From, at, outer, with)
		e := &exprBinder{binder: b, scope: &scope{from.columns, outer}, with: with, stmt: *body}
		return e.selectFrom(q, from.rel)
	case *syntax.SetOperation:
		result = b.setOperation(body, outer, with)
	case *syntax.Values:
		result = b.values(body, outer, with)
	case *syntax.Describe:
		result = b.describe(body, outer, with)
	case *syntax.Query:
		result = b.query(body, outer, with)
	}
	if len(q.OrderBy) == 0 && q.Limit == nil && q.Offset == nil {
		return result
	}
	all := syntax.Select{At: syntax.At(at), Targets: syntax.AllColumns(syntax.At(at))}
	e := &exprBinder{binder: b, scope: &scope{named(at, result, "", syntax.Alias{}).columns, outer}, with: with, stmt: all}
	return e.selectFrom(q, result.rel)
}

// declare adds the queries of a WITH clause to those that are visible.
func declare(tables []*syntax.CommonTable, outer *scope, with *withQuery) *withQuery {
	declared := map[string]bool{}
	for _, t := range tables {
		name := strings.ToLower(t.As)
		if declared[name] {
			fail(t.Pos(), "rename one of them", "two WITH queries are named %q", t.As)
		}
		declared[name] = true
		if t.Recursive { // Its own name hides a table of that name.
			with = &withQuery{CommonTable: t, earlier: with, isSelf: true}
		}
		with = &withQuery{CommonTable: t, scope: outer, earlier: with}
	}
	return with
}

// selectFrom binds the clauses that follow FROM, in the order in which they are evaluated.
func (e *exprBinder) selectFrom(q *syntax.Query, rel relation) query {
	s := &e.stmt
	at := s.Pos()
	if s.Where != nil {
		rel = restrict(rel, e.in("WHERE").conditions("WHERE", s.Where))
	}
	e.grouping, e.windows, e.expansion = &grouping{}, &windows{}, &expansion{}
	targets := e.targets(s.Targets)
	if len(targets) == 0 {
		fail(at, "list the columns, or write *", "SELECT has no columns")
	}
	groupBy := e.groupItems(targets)
	having := e.withoutWindows("HAVING").conditions("HAVING", s.Having)
	qualify := e.qualify()
	orderings := e.resultOrder(q.OrderBy, targets)
	distinct := e.distinctKeys(targets, orderings)

	// Everything that is evaluated after grouping may use only keys and aggregates.
	above := func(v *scalar) *scalar { return v }
	if len(groupBy)+len(e.grouping.calls)+len(e.grouping.masks)+len(having) > 0 {
		rel, above = e.group(groupBy, rel, targets)
	}
	rel = restrict(rel, mapAll(having, above))
	rel = e.windows.apply(rel, above)
	rel = restrict(rel, mapAll(qualify, above))
	rel = e.expansion.apply(rel, above)
	values := mapAll(targets, func(t target) *scalar { return above(t.value) })
	rel, columns := compute(rel, values...)
	for i := range orderings {
		orderings[i].value = above(orderings[i].value)
		if k := slices.IndexFunc(values, orderings[i].value.equal); k >= 0 {
			orderings[i].value = columnRef(columns[k], orderings[i].value.at)
		}
	}
	if s.Distinct {
		rel = &aggregate{in: rel, keys: groupable(at, setOf(columns).list), at: at}
	}
	rel, keys := sortKeys(rel, orderings, false)
	if len(distinct) > 0 {
		var on []*column
		rel, on = compute(rel, mapAll(distinct, above)...)
		rel = firstRows(at, rel, groupable(at, on), keys, 0, 1)
		if q.Limit == nil && q.Offset == nil && isUnbounded(rel) { // ORDER BY only chooses the rows.
			keys = nil
		}
	}
	result := resultOf(e.limited(q, rel, keys), targets, columns)
	result.order = keys
	return result
}

// resultOf names the columns that hold the targets.
func resultOf(rel relation, targets []target, columns []*column) query {
	q := query{rel: rel}
	for i, t := range targets {
		if t.value.op != opColumn {
			columns[i].hint = t.name
		}
		q.outputs = append(q.outputs, output{name: t.name, column: columns[i]})
	}
	return q
}

// conditions binds an optional clause to conditions that must all hold.
func (e *exprBinder) conditions(clause string, n syntax.Expr) []*scalar {
	if n == nil {
		return nil
	}
	return operands(opAnd, condition(clause, e.bind(n)))
}

func (e *exprBinder) withoutWindows(clause string) *exprBinder {
	c := *e
	c.windows = nil
	c.clause = clause
	return &c
}

func (e *exprBinder) qualify() []*scalar {
	c := *e
	c.expansion = nil
	conditions := c.conditions("QUALIFY", e.stmt.Qualify)
	if len(conditions) > 0 && len(e.windows.list) == 0 {
		fail(conditions[0].at, "use WHERE or HAVING", "QUALIFY needs a window function")
	}
	return conditions
}

// groupItems returns the items of GROUP BY, with the numbers of the targets for ALL.
func (e *exprBinder) groupItems(targets []target) (items []syntax.Expr) {
	if !e.stmt.GroupAll {
		return e.stmt.GroupBy
	}
	aggregates := setOf(resultColumns(e.grouping.calls))
	for i, t := range targets {
		if !t.value.constant && !aggregates.touches(t.value) {
			items = append(items, numberAt(i+1, t.value.at))
		}
	}
	return items
}

func numberAt(n int, at offset) syntax.Expr {
	return &syntax.Literal{At: syntax.At(at), Kind: syntax.Number, Text: strconv.Itoa(n)}
}

// resultOrder binds the ORDER BY of a query.
func (e *exprBinder) resultOrder(items []syntax.Ordering, targets []target) (orderings []ordering) {
	for _, by := range items {
		if star, ok := by.Value.(*syntax.Star); !ok || star.Of != nil {
			orderings = append(orderings, e.orderingOf(by, e.sortValue(by.Value, targets)))
			continue
		}
		for _, t := range targets {
			orderings = append(orderings, e.orderingOf(by, t.value))
		}
	}
	return orderings
}

// ordering is an item of ORDER BY.
type ordering struct {
	value                  *scalar
	descending, nullsFirst bool
}

func mapAll[From, To any](list []From, f func(From) To) []To {
	out := make([]To, len(list))
	for i, s := range list {
		out[i] = f(s)
	}
	return out
}

// groupable checks that rows can be grouped by some columns.
func groupable(at offset, keys []*column) []*column {
	if i := slices.IndexFunc(keys, func(c *column) bool { return isJSON(c.typ) && !needsKey(c.typ) }); i >= 0 {
		refuse(at, "use a member, as in x.name or x->>'name'", "grouping or sorting by the nested value %q", keys[i].hint)
	}
	for _, c := range keys {
		checkNative(at, c.typ, canGroup)
	}
	return keys
}

// numbered returns the target that a number in ORDER BY or GROUP BY refers to, or nil if n is not a literal.
func numbered(n syntax.Expr, targets []target) *scalar {
	if l, ok := n.(*syntax.Literal); !ok || l.Kind == syntax.Null {
		return nil
	}
	i := smallInteger(n)
	if i < 1 || i > len(targets) {
		fail(n.Pos(), "use a column's name, or a number from 1 to "+strconv.Itoa(len(targets)), "this literal is not the number of a column in the select list")
	}
	return targets[i-1].value
}

// smallInteger returns the value of a literal of 32 bits, and 0 for any other expression.
func smallInteger(n syntax.Expr) int {
	digits, _ := syntax.LiteralText(n, syntax.Number)
	i, err := strconv.ParseInt(digits, 10, 32)
	if err != nil {
		return 0
	}
	return int(i)
}

// sortValue binds an item of ORDER BY or DISTINCT ON. A name in the select list hides a column of the input.
func (e *exprBinder) sortValue(n syntax.Expr, targets []target) *scalar {
	if value := numbered(n, targets); value != nil {
		return value
	}
	if name, ok := simpleName(n); ok {
		if found := matching(targets, name.Spelling, func(t target) string { return t.name }); len(found) > 0 {
			if slices.ContainsFunc(found, func(t target) bool { return !t.value.equal(found[0].value) }) {
				fail(n.Pos(), "use the column's number", "column %q is ambiguous", name.Name)
			}
			return found[0].value
		}
	}
	return e.bind(n)
}

func (b *binder) orderingOf(by syntax.Ordering, value *scalar) ordering {
	b.compareOrdering(by, value)
	return ordering{value, by.Descending, by.NullsFirst || b.Postgres && by.Descending && !by.NullsLast}
}

// distinctKeys returns the expressions of DISTINCT ON. For a plain DISTINCT it checks ORDER BY, and returns nil.
func (e *exprBinder) distinctKeys(targets []target, orderings []ordering) []*scalar {
	if !e.stmt.Distinct {
		return mapAll(e.stmt.DistinctOn, func(n syntax.Expr) *scalar { return e.sortValue(n, targets) })
	}
	for _, o := range orderings {
		if !slices.ContainsFunc(targets, func(t target) bool { return t.value.equal(o.value) }) {
			fail(o.value.at, "add it to the select list", "with SELECT DISTINCT, ORDER BY can use only the selected columns")
		}
	}
	return nil
}

// sortKeys computes the columns by which the engine must sort. If hasRange is true, the last one is the last value
// itself, which a RANGE frame searches.
func sortKeys(rel relation, orderings []ordering, hasRange bool) (relation, []sortKey) {
	var (
		values []*scalar
		keys   []sortKey
	)
	for _, o := range orderings {
		o.value = ranked(o.value)
		checkNative(o.value.at, o.value.typ, canSort)
		if o.nullsFirst && o.value.nullable() {
			values, keys = append(values, isNull(o.value)), append(keys, sortKey{descending: true})
		}
		if !o.hasNaNFirst() {
			values, keys = append(values, o.value), append(keys, sortKey{descending: o.descending})
			continue
		}
		var float []*column
		rel, float = compute(rel, o.value)
		value, key := columnRef(float[0], o.value.at), sortKey{descending: true, standsFor: float[0]}
		if keys = append(keys, key, key); hasRange {
			values = append(values, nanFlag(value), value)
		} else {
			values = append(values, nanFirst(value)...)
		}
	}
	rel, columns := compute(rel, values...)
	var distinct []sortKey
	for i, k := range keys {
		if k.column = groupable(values[i].at, columns[i:i+1])[0]; !slices.Contains(columns[:i], k.column) {
			distinct = append(distinct, k)
		}
	}
	return rel, distinct
}

// hasNaNFirst reports whether the order differs from the engine's, which has NaN last in both directions.
func (o ordering) hasNaNFirst() bool { return o.descending && o.value.typ.Kind == types.FloatKind }

func nanFlag(s *scalar) *scalar { return callAs(s.at, "$nan_flag", types.Int64, s) }

// nanFirst returns two keys whose descending order is that of a float in SQL. The flag comes second, because the engine
// discards the rows beyond a limit by their first key.
func nanFirst(s *scalar) []*scalar {
	infinity := cast(s.at, textLiteral("inf", s.at), types.Float64)
	return []*scalar{infallible(callAs(s.at, "$replace_nan", types.Float64, s, infinity)), nanFlag(s)}
}
