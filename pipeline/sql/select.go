package sql

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	pg "github.com/sqlc-dev/oliphant"

	"github.com/runink/runink/pipeline/expr"
)

// startOf returns an offset near the start of a query.
func startOf(s *pg.SelectStmt) offset {
	switch {
	case s.Larg != nil:
		return startOf(s.Larg)
	case len(s.TargetList) > 0:
		return positionOf(s.TargetList[0])
	case len(s.ValuesLists) > 0:
		return positionOf(s.ValuesLists[0].GetList().Items[0])
	}
	return 0
}

// query binds a query. outer is the scope of the enclosing query, or nil.
func (b *binder) query(s *pg.SelectStmt, outer *scope, with *withQuery) query {
	at := startOf(s)
	b.countRelation(at)
	if s.IntoClause != nil || len(s.LockingClause) > 0 {
		refuse(at, "remove it; a sink writes the result", "INTO or FOR UPDATE")
	}
	if s.WithClause.GetRecursive() {
		refuse(s.WithClause.Location, "write the iteration as a Go step", "WITH RECURSIVE")
	}
	enclosing := with
	for _, n := range s.WithClause.GetCtes() {
		cte := n.GetCommonTableExpr()
		if cte.Ctequery.GetSelectStmt() == nil {
			refuse(cte.Location, "a sink writes the result", "a statement that is not a query")
		}
		for w := with; w != enclosing; w = w.earlier {
			if strings.EqualFold(w.Ctename, cte.Ctename) {
				fail(cte.Location, "rename one of them", "two WITH queries are named %q", cte.Ctename)
			}
		}
		with = &withQuery{cte, outer, with}
	}
	switch {
	case s.Larg != nil:
		return b.sortResult(s, b.setOperation(s, outer, with), outer, with)
	case len(s.ValuesLists) > 0:
		return b.sortResult(s, b.values(s, outer, with), outer, with)
	case len(s.TargetList) == 0:
		fail(at, "list the columns, or write *", "SELECT has no columns")
	}
	from := b.from(s.FromClause, at, outer, with)
	return b.selectFrom(s, from.rel, &exprBinder{binder: b, scope: &scope{from.columns, outer}, with: with, stmt: s})
}

// sortResult applies ORDER BY and LIMIT to the result of a set operation or of VALUES.
func (b *binder) sortResult(s *pg.SelectStmt, q query, outer *scope, with *withQuery) query {
	if len(s.SortClause) == 0 && s.LimitCount == nil && s.LimitOffset == nil {
		return q
	}
	star := pg.MakeResTargetNodeWithVal(pg.MakeColumnRefNode([]*pg.Node{pg.MakeAStarNode()}, startOf(s)), startOf(s))
	outside := &pg.SelectStmt{TargetList: []*pg.Node{star}, SortClause: s.SortClause, LimitCount: s.LimitCount, LimitOffset: s.LimitOffset, LimitOption: s.LimitOption}
	return b.selectFrom(outside, q.rel, &exprBinder{binder: b, scope: &scope{named(0, q, "", nil).columns, outer}, with: with, stmt: outside})
}

// target is an item of the select list.
type target struct {
	name  string
	value *scalar
}

// ordering is an item of ORDER BY.
type ordering struct {
	value                  *scalar
	descending, nullsFirst bool
}

// selectFrom binds the clauses of a SELECT that follow FROM, in the order in which they are evaluated.
func (b *binder) selectFrom(s *pg.SelectStmt, rel relation, e *exprBinder) query {
	at := startOf(s)
	if s.WhereClause != nil {
		rel = restrict(rel, operands(opAnd, condition("WHERE", e.in("WHERE").bind(s.WhereClause))))
	}
	e.grouping, e.windows, e.expansion = &grouping{}, &windows{}, &expansion{}
	targets := e.targets(s.TargetList)
	s = e.expandAll(s, targets)
	var having []*scalar
	if s.HavingClause != nil {
		h := *e
		h.windows, h.clause = nil, "HAVING"
		having = operands(opAnd, condition("HAVING", h.bind(s.HavingClause)))
	}
	var orderings []ordering
	for _, n := range s.SortClause {
		orderings = append(orderings, e.orderingOf(n.GetSortBy(), e.sortValue(n.GetSortBy().Node, targets)))
	}
	values := make([]*scalar, len(targets))
	for i, t := range targets {
		values[i] = t.value
	}
	distinct := e.distinctKeys(s, targets, orderings)

	// Everything that is evaluated after grouping may use only keys and aggregates.
	above := func(v *scalar) *scalar { return v }
	if len(s.GroupClause)+len(e.grouping.calls)+len(e.grouping.masks)+len(having) > 0 {
		rel, above = e.group(s, rel, targets)
	}
	rel = restrict(rel, mapAll(having, above))
	rel = e.expansion.apply(e.windows.apply(rel, above), above)
	rel, columns := compute(rel, mapAll(values, above)...)
	for i := range orderings {
		orderings[i].value = above(orderings[i].value)
		if k := slices.IndexFunc(values, func(v *scalar) bool { return above(v).equal(orderings[i].value) }); k >= 0 {
			orderings[i].value = columnRef(columns[k], orderings[i].value.at)
		}
	}
	if len(s.DistinctClause) > 0 && distinct == nil {
		rel = &aggregate{in: rel, keys: groupable(at, setOf(columns).list), at: at}
	}
	rel, keys := sortKeys(rel, orderings, false)
	if distinct != nil {
		var on []*column
		rel, on = compute(rel, mapAll(distinct, above)...)
		rel = firstRows(at, rel, groupable(at, on), keys, 0, 1)
		if s.LimitCount == nil && s.LimitOffset == nil && isUnbounded(rel) { // ORDER BY only chooses the rows.
			keys = nil
		}
	}
	q := query{rel: e.limited(s, rel, keys)}
	for i, t := range targets {
		if t.value.op != opColumn {
			columns[i].hint = t.name
		}
		q.outputs = append(q.outputs, output{name: t.name, column: columns[i]})
	}
	return q
}

// expandAll replaces GROUP BY ALL and ORDER BY ALL with the numbers of the targets.
func (e *exprBinder) expandAll(s *pg.SelectStmt, targets []target) *pg.SelectStmt {
	isAll := func(n *pg.Node) bool { return slices.Equal(names(n.GetColumnRef().GetFields()), []string{allColumns}) }
	out := &pg.SelectStmt{
		TargetList: s.TargetList, DistinctClause: s.DistinctClause, GroupClause: s.GroupClause, GroupDistinct: s.GroupDistinct, HavingClause: s.HavingClause,
		SortClause: s.SortClause, LimitCount: s.LimitCount, LimitOffset: s.LimitOffset, LimitOption: s.LimitOption,
	}
	if len(s.GroupClause) == 1 && isAll(s.GroupClause[0]) {
		out.GroupClause = nil
		for i, t := range targets {
			if !t.value.constant && !setOf(resultColumns(e.grouping.calls)).touches(t.value) {
				out.GroupClause = append(out.GroupClause, pg.MakeAConstIntNode(int64(i+1), t.value.at))
			}
		}
	}
	if len(s.SortClause) == 1 && isAll(s.SortClause[0].GetSortBy().Node) {
		by := s.SortClause[0].GetSortBy()
		out.SortClause = nil
		for i, t := range targets {
			out.SortClause = append(out.SortClause, pg.MakeSortByNode(pg.MakeAConstIntNode(int64(i+1), t.value.at), by.SortbyDir, by.SortbyNulls, by.Location))
		}
	}
	return out
}

func mapAll(list []*scalar, f func(*scalar) *scalar) []*scalar {
	out := make([]*scalar, len(list))
	for i, s := range list {
		out[i] = f(s)
	}
	return out
}

// groupable checks that rows can be grouped by some columns.
func groupable(at offset, keys []*column) []*column {
	if i := slices.IndexFunc(keys, func(c *column) bool { return c.typ.kind() == expr.JSON }); i >= 0 {
		refuse(at, "use a member, as in x.name or x->>'name'", "grouping or sorting by the nested value %q", keys[i].hint)
	}
	for _, c := range keys {
		checkNative(at, c.typ, canGroup)
	}
	return keys
}

func (e *exprBinder) targets(list []*pg.Node) (targets []target) {
	for _, n := range list {
		t := n.GetResTarget()
		fields := t.Val.GetColumnRef().GetFields()
		if len(fields) == 0 || fields[len(fields)-1].GetAStar() == nil {
			value := e.bind(t.Val)
			targets = append(targets, target{cmp.Or(t.Name, e.defaultName(t.Val), "column_"+strconv.Itoa(len(targets)+1)), value})
			continue
		}
		table := strings.Join(names(fields[:len(fields)-1]), ".")
		columns := e.scope.visible(table)
		if len(columns) == 0 && table == "" {
			fail(t.Location, "add FROM", "SELECT * has no table")
		} else if len(columns) == 0 {
			targets = append(targets, e.members(t.Location, fields[:len(fields)-1])...)
		}
		for _, c := range columns {
			if !c.hidden {
				targets = append(targets, target{c.name, columnRef(c.column, t.Location)})
			}
		}
	}
	return targets
}

// members expands name.* for a struct.
func (e *exprBinder) members(at offset, path []*pg.Node) (targets []target) {
	if name := names(path)[0]; len(path) == 1 && e.scope.find(at, "", name) == nil {
		(&scope{columns: e.scope.columns}).unknownColumn(at, name, "*")
	}
	whole := e.column(&pg.ColumnRef{Fields: path, Location: at})
	for _, name := range memberNames(whole.typ) {
		targets = append(targets, target{name, member(at, whole, name)})
	}
	if targets == nil {
		fail(at, "put a table or a struct before .*", "a value of type %s has no known members", whole.typ)
	}
	// A query that groups by the members has listed those that it wants.
	isPath := func(n *pg.Node) bool { return len(n.GetColumnRef().GetFields()) > 1 }
	if whole.typ.sampled && !slices.ContainsFunc(e.stmt.GetGroupClause(), isPath) {
		targets[0].value = rejectOtherMembers(whole, targets[0].value)
	}
	return targets
}

// defaultName returns the name of a result without an alias, or "".
func (e *exprBinder) defaultName(n *pg.Node) string {
	switch n := n.Node.(type) {
	case *pg.Node_ColumnRef:
		path := names(n.ColumnRef.Fields)
		if c := e.scope.find(n.ColumnRef.Location, strings.Join(path[:len(path)-1], "."), e.spelling(n.ColumnRef)[len(path)-1]); c != nil {
			return c.name // in its original case
		}
		return path[len(path)-1]
	case *pg.Node_FuncCall:
		return builtinName(n.FuncCall.Funcname)
	case *pg.Node_AIndirection:
		steps := names(n.AIndirection.Indirection)
		return cmp.Or(steps[len(steps)-1], e.defaultName(n.AIndirection.Arg))
	case *pg.Node_TypeCast:
		return e.defaultName(n.TypeCast.Arg)
	}
	return ""
}

// numbered returns the target that a number in ORDER BY or GROUP BY refers to, or nil if n is not a literal.
func numbered(n *pg.Node, targets []target) *scalar {
	c := n.GetAConst()
	if c == nil || c.Isnull {
		return nil
	}
	i := int(c.GetIval().GetIval())
	if i < 1 || i > len(targets) {
		fail(c.Location, "use a column's name, or a number from 1 to "+strconv.Itoa(len(targets)), "this literal is not the number of a column in the select list")
	}
	return targets[i-1].value
}

// sortValue binds an item of ORDER BY or DISTINCT ON. A name in the select list hides a column of the input.
func (e *exprBinder) sortValue(n *pg.Node, targets []target) *scalar {
	if value := numbered(n, targets); value != nil {
		return value
	}
	if path := names(n.GetColumnRef().GetFields()); len(path) == 1 {
		if found := matching(targets, e.spelling(n.GetColumnRef())[0], func(t target) string { return t.name }); len(found) > 0 {
			if slices.ContainsFunc(found, func(t target) bool { return !t.value.equal(found[0].value) }) {
				fail(positionOf(n), "use the column's number", "column %q is ambiguous", path[0])
			}
			return found[0].value
		}
	}
	return e.bind(n)
}

func (b *binder) orderingOf(by *pg.SortBy, value *scalar) ordering {
	b.compareOrdering(by, value)
	if by.SortbyDir == pg.SortByDir_SORTBY_USING {
		refuse(value.at, "use ASC or DESC", "ORDER BY with USING")
	}
	return ordering{value, by.SortbyDir == pg.SortByDir_SORTBY_DESC, by.SortbyNulls == pg.SortByNulls_SORTBY_NULLS_FIRST}
}

// distinctKeys returns the expressions of DISTINCT ON. For a plain DISTINCT it checks ORDER BY, and returns nil.
func (e *exprBinder) distinctKeys(s *pg.SelectStmt, targets []target, orderings []ordering) (keys []*scalar) {
	for _, n := range s.DistinctClause {
		if n.GetNode() != nil {
			keys = append(keys, e.sortValue(n, targets))
		}
	}
	if len(s.DistinctClause) == 0 || keys != nil {
		return keys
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
func (o ordering) hasNaNFirst() bool { return o.descending && o.value.typ.kind() == expr.Float }

func nanFlag(s *scalar) *scalar { return call(s.at, "ORDER BY", "({0} != {0} ? 1 : 0)", s) }

// nanFirst returns two keys whose descending order is that of a float in SQL. The flag comes second, because the engine
// discards the rows beyond a limit by their first key.
func nanFirst(s *scalar) []*scalar {
	infinity := cast(s.at, textLiteral("inf", s.at), floatType)
	return []*scalar{infallible(call(s.at, "ORDER BY", "({0} != {0} ? {1} : {0})", s, infinity)), nanFlag(s)}
}

// limited applies ORDER BY, LIMIT and OFFSET.
func (e *exprBinder) limited(s *pg.SelectStmt, rel relation, keys []sortKey) relation {
	at := startOf(s)
	if len(s.SortClause) > 0 {
		at = positionOf(s.SortClause[0].GetSortBy().Node)
	}
	if s.LimitOption == pg.LimitOption_LIMIT_OPTION_WITH_TIES {
		refuse(positionOf(s.LimitCount), "filter on rank() in a subquery", "WITH TIES")
	}
	if s.LimitCount.GetParamRef() != nil || s.LimitOffset.GetParamRef() != nil {
		return e.limitedByParams(at, s, rel, keys)
	}
	limit, skip := rowCount(s.LimitCount), max(rowCount(s.LimitOffset), 0)
	switch {
	case limit == 0:
		return where(rel, boolLiteral(false, at))
	case limit > 0:
		rel = &order{rel, keys, limit + skip, at}
	case len(keys) > 0 && skip == 0:
		rel = &order{rel, keys, 0, at}
	}
	if skip > 0 {
		rel = firstRows(at, rel, nil, keys, skip, 0)
	}
	return rel
}

// limitedByParams filters on the numbers of the rows, because a limit step needs its count at compile time.
func (e *exprBinder) limitedByParams(at offset, s *pg.SelectStmt, rel relation, keys []sortKey) relation {
	if isUnbounded(rel) {
		refuse(at, "write the number", "a parameter in LIMIT or OFFSET on an unbounded stream")
	}
	rel, number := numberRows(at, rel, nil, keys)
	var conditions []*scalar
	if skip := e.rowCountValue(s.LimitOffset); skip != nil {
		conditions = append(conditions, compare(at, ">", number, skip))
		number = infallible(call(at, "OFFSET", "({0} - {1})", number, skip)) // The sum of the counts could overflow.
	}
	if limit := e.rowCountValue(s.LimitCount); limit != nil {
		conditions = append(conditions, compare(at, "<=", number, limit))
	}
	return where(rel, conditions...)
}

// rowCountValue returns the number or the parameter after LIMIT or OFFSET, or nil if there is none.
func (e *exprBinder) rowCountValue(n *pg.Node) *scalar {
	if n.GetParamRef() == nil {
		if count := rowCount(n); count >= 0 {
			return intLiteral(count, positionOf(n))
		}
		return nil
	}
	count := e.param(positionOf(n))
	if count.typ.kind() != expr.Int {
		fail(count.at, "use a parameter of type int", "a row count must be a whole number, not %s", count.typ)
	}
	return call(count.at, "a row count", `((({0} >= 0) or fail("LIMIT and OFFSET must not be negative")) ? {0} : 0)`, count)
}

// rowCount returns the number after LIMIT or OFFSET, or -1 if there is none.
func rowCount(n *pg.Node) int64 {
	if n == nil || n.GetAConst().GetIsnull() {
		return -1
	}
	const maxRows = 1 << 60
	if c := n.GetAConst(); c != nil {
		if count, err := strconv.ParseInt(literalOf(c).literal, 10, 64); err == nil && count >= 0 {
			return min(count, maxRows)
		}
	}
	refuse(positionOf(n), "write a whole number from 0", "this row count")
	return 0
}

// firstRows numbers the rows of each key in some order. It keeps those after skip, up to last unless that is 0.
func firstRows(at offset, rel relation, keys []*column, by []sortKey, skip, last int64) relation {
	rel, number := numberRows(at, rel, keys, by)
	conditions := []*scalar{compare(at, ">", number, intLiteral(skip, at))}
	if last > 0 {
		conditions = append(conditions, compare(at, "<=", number, intLiteral(last, at)))
	}
	return where(rel, conditions...)
}

func numberRows(at offset, rel relation, keys []*column, by []sortKey) (relation, *scalar) {
	number := &column{hint: "row_number", typ: intType}
	return &window{in: rel, keys: keys, order: by, calls: []result{{column: number, function: "row_number"}}, at: at}, columnRef(number, at)
}
