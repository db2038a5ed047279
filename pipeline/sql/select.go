package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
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
		if hasGroupingSets(body.GroupBy) {
			from = withOwnColumns(at, from)
		}
		e := &exprBinder{binder: b, scope: &scope{columns: from.columns, outer: outer}, with: with, stmt: *body}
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
	e := &exprBinder{binder: b, scope: &scope{columns: named(at, result, "", syntax.Alias{}).columns, outer: outer}, with: with, stmt: all}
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
func (e *exprBinder) selectFrom(q *syntax.Query, rel logical.Relation) query {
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
	above := func(v *logical.Expr) *logical.Expr { return v }
	if len(groupBy)+len(e.grouping.calls)+len(e.grouping.masks)+len(having) > 0 {
		rel, above = e.group(groupBy, rel, targets)
	}
	rel = restrict(rel, slicesx.Map(having, above))
	rel = e.windows.apply(rel, above)
	rel = restrict(rel, slicesx.Map(qualify, above))
	rel = e.expansion.apply(rel, above)
	values := slicesx.Map(targets, func(t target) *logical.Expr { return above(t.value) })
	rel, columns := compute(rel, e.asPostgresColumns(values, valuesOfTargets(targets))...)
	for i := range orderings {
		orderings[i].value = above(orderings[i].value)
		if k := slices.IndexFunc(values, orderings[i].value.Equal); k >= 0 {
			orderings[i].value = logical.ColumnRef(columns[k], orderings[i].value.At)
		}
	}
	if s.Distinct {
		rel = &logical.Aggregate{In: rel, Keys: groupable(at, logical.SetOf(columns).List), At: at}
	}
	rel, keys := sortKeys(rel, orderings, false)
	if len(distinct) > 0 {
		var on []*logical.Column
		rel, on = compute(rel, slicesx.Map(distinct, above)...)
		rel = firstRows(at, rel, groupable(at, on), keys, 0, 1)
		if q.Limit == nil && q.Offset == nil && logical.IsUnbounded(rel) { // ORDER BY only chooses the rows.
			keys = nil
		}
	}
	result := resultOf(e.limited(q, rel, keys), targets, columns)
	result.order = keys
	return result
}

// resultOf names the columns that hold the targets.
func resultOf(rel logical.Relation, targets []target, columns []*logical.Column) query {
	q := query{rel: rel}
	for i, t := range targets {
		if t.value.Op != logical.OpColumn {
			columns[i].Hint = t.name
		}
		q.outputs = append(q.outputs, output{name: t.name, column: columns[i]})
	}
	return q
}

// conditions binds an optional clause to conditions that must all hold.
func (e *exprBinder) conditions(clause string, n syntax.Expr) []*logical.Expr {
	if n == nil {
		return nil
	}
	return logical.Operands(logical.OpAnd, condition(clause, e.bind(n)))
}

func (e *exprBinder) withoutWindows(clause string) *exprBinder {
	c := e.outsideLambdas()
	c.windows = nil
	c.clause = clause
	return c
}

func (e *exprBinder) qualify() []*logical.Expr {
	c := *e
	c.expansion = nil
	conditions := c.conditions("QUALIFY", e.stmt.Qualify)
	if len(conditions) > 0 && len(e.windows.list) == 0 {
		fail(conditions[0].At, "use WHERE or HAVING", "QUALIFY needs a window function")
	}
	return conditions
}

// groupItems returns the items of GROUP BY, with the numbers of the targets for ALL.
func (e *exprBinder) groupItems(targets []target) (items []syntax.Expr) {
	if !e.stmt.GroupAll {
		return e.stmt.GroupBy
	}
	aggregates := logical.SetOf(logical.ResultColumns(e.grouping.calls))
	for i, t := range targets {
		if !t.value.Constant && !aggregates.Touches(t.value) {
			items = append(items, numberAt(i+1, t.value.At))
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
	value                  *logical.Expr
	descending, nullsFirst bool
}

// groupable checks that rows can be grouped by some columns.
func groupable(at offset, keys []*logical.Column) []*logical.Column {
	if i := slices.IndexFunc(keys, func(c *logical.Column) bool { return logical.IsJSON(c.Type) && !needsKey(c.Type) }); i >= 0 {
		refuse(at, compareJSONHint, "grouping or sorting by %s", describeJSON(keys[i].Type))
	}
	for _, c := range keys {
		checkNative(at, c.Type, canGroup)
	}
	return keys
}

// numbered returns the target that a number in ORDER BY or GROUP BY refers to, or nil if n is not a literal.
func numbered(n syntax.Expr, targets []target) *logical.Expr {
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
func (e *exprBinder) sortValue(n syntax.Expr, targets []target) *logical.Expr {
	if value := numbered(n, targets); value != nil {
		return value
	}
	if name, ok := simpleName(n); ok && !e.prefersInput(n.Pos(), name) {
		if found := matching(targets, name.Spelling, func(t target) string { return t.name }); len(found) > 0 {
			if slices.ContainsFunc(found, func(t target) bool { return !t.value.Equal(found[0].value) }) {
				fail(n.Pos(), "use the column's number", "column %q is ambiguous", name.Name)
			}
			return found[0].value
		}
	}
	return e.bindKey(n)
}

// prefersInput reports whether a name in ORDER BY means a column of the input, although a cast of it has the same name in the
// result. That is so in DuckDB, but not in PostgreSQL.
func (e *exprBinder) prefersInput(at offset, name syntax.Ident) bool {
	isCastOfIt := func(t *syntax.Target) bool {
		_, isCast := t.Value.(*syntax.Cast)
		return isCast && t.Alias == "" && strings.EqualFold(e.defaultName(t.Value), name.Name)
	}
	isAlias := func(t *syntax.Target) bool { return strings.EqualFold(t.Alias, name.Name) }
	return !e.Postgres && !e.stmt.Distinct && e.stmt.GroupBy == nil && !e.stmt.GroupAll &&
		slices.ContainsFunc(e.stmt.Targets, isCastOfIt) && !slices.ContainsFunc(e.stmt.Targets, isAlias) && e.scope.find(at, "", name.Spelling) != nil
}

func (b *binder) orderingOf(by syntax.Ordering, value *logical.Expr) ordering {
	b.compareOrdering(by, value)
	return ordering{value, by.Descending, by.NullsFirst || b.Postgres && by.Descending && !by.NullsLast}
}

// distinctKeys returns the expressions of DISTINCT ON. For a plain DISTINCT it checks ORDER BY, and returns nil.
func (e *exprBinder) distinctKeys(targets []target, orderings []ordering) []*logical.Expr {
	if !e.stmt.Distinct {
		return slicesx.Map(e.stmt.DistinctOn, func(n syntax.Expr) *logical.Expr { return e.sortValue(n, targets) })
	}
	for _, o := range orderings {
		if !slices.ContainsFunc(targets, func(t target) bool { return t.value.Equal(o.value) }) {
			fail(o.value.At, "add it to the select list", "with SELECT DISTINCT, ORDER BY can use only the selected columns")
		}
	}
	return nil
}

// sortKeys computes the columns by which the engine must sort. If hasRange is true, the last one is the last value
// itself, which a RANGE frame searches.
func sortKeys(rel logical.Relation, orderings []ordering, hasRange bool) (logical.Relation, []logical.SortKey) {
	var (
		values []*logical.Expr
		keys   []logical.SortKey
	)
	for _, o := range orderings {
		o.value = ranked(o.value)
		checkNative(o.value.At, o.value.Type, canSort)
		if o.nullsFirst && o.value.Nullable() {
			values, keys = append(values, isNull(o.value)), append(keys, logical.SortKey{Descending: true})
		}
		if !o.hasNaNFirst() {
			values, keys = append(values, o.value), append(keys, logical.SortKey{Descending: o.descending})
			continue
		}
		var float []*logical.Column
		rel, float = compute(rel, o.value)
		value, key := logical.ColumnRef(float[0], o.value.At), logical.SortKey{Descending: true, StandsFor: float[0]}
		if keys = append(keys, key, key); hasRange {
			values = append(values, nanFlag(value), value)
		} else {
			values = append(values, nanFirst(value)...)
		}
	}
	rel, columns := compute(rel, values...)
	var distinct []logical.SortKey
	for i, k := range keys {
		if k.Column = groupable(values[i].At, columns[i:i+1])[0]; !slices.Contains(columns[:i], k.Column) {
			distinct = append(distinct, k)
		}
	}
	return rel, distinct
}

// hasNaNFirst reports whether the order differs from the engine's, which has NaN last in both directions.
func (o ordering) hasNaNFirst() bool { return o.descending && o.value.Type.Kind == types.FloatKind }

func nanFlag(s *logical.Expr) *logical.Expr { return callAs(s.At, "$nan_flag", types.Int64, s) }

// nanFirst returns two keys whose descending order is that of a float in SQL. The flag comes second, because the engine
// discards the rows beyond a limit by their first key.
func nanFirst(s *logical.Expr) []*logical.Expr {
	infinity := cast(s.At, textLiteral("inf", s.At), types.Float64)
	return []*logical.Expr{infallible(callAs(s.At, "$replace_nan", types.Float64, s, infinity)), nanFlag(s)}
}
