package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// A subquery is bound as a relation that may read columns of the enclosing query. As soon as the relation that
// evaluates it is known, it is replaced with a join:
//
//   - EXISTS and IN become semi or anti joins if they are conditions of WHERE or HAVING.
//   - Everything else becomes an aggregate without keys over the subquery: EXISTS counts its rows, and a scalar subquery
//     takes their first value. attach adds the results of such an aggregate to each row of the enclosing query.
//
// Both first try to move the correlated conditions out of the subquery, into the join. Where that is not possible,
// they use the general method in decorrelate.go.

type subqueryKind int

const (
	scalarSubquery subqueryKind = iota
	existsSubquery
	anySubquery // the scalar's arguments are compared with each row
)

type subquery struct {
	kind     subqueryKind
	rel      relation
	values   []*scalar // its results
	order    []sortKey
	operator string // for an anySubquery
}

// matches returns the conditions under which a row of an anySubquery matches the tested values.
func (sub *subquery) matches(at offset, tested []*scalar) []*scalar {
	return operands(opAnd, compareRows(at, sub.operator, tested, sub.values))
}

func anyNullable(a, b []*scalar) bool {
	return slices.ContainsFunc(slices.Concat(a, b), (*scalar).nullable)
}

func hasSubquery(s *scalar) bool {
	return s.contains(func(part *scalar) bool { return part.op == opSubquery })
}

func (e *exprBinder) subquery(n *syntax.Subquery) *scalar {
	if n.Kind == syntax.Exists {
		return e.newSubquery(n.Pos(), existsSubquery, n.Query)
	}
	s := e.newSubquery(n.Pos(), scalarSubquery, n.Query)
	s.checkSubqueryWidth(1)
	if n.Kind == syntax.Array {
		e.collect(s.at, s.subquery)
	}
	s.typ = s.subquery.values[0].typ
	return s
}

// collect replaces the values of a subquery with one list of them, in their order.
func (e *exprBinder) collect(at offset, sub *subquery) {
	a := &aggregateBinder{callBuilder: callBuilder{function: "list", nullable: true}, Settings: e.Settings, name: "list", at: at, values: sub.values}
	a.checkTypes()
	a.addValues(a.values...)
	a.addOption("nulls", "keep")
	a.addOrder(mapAll(sub.order, func(k sortKey) ordering { return ordering{value: columnRef(k.column, at), descending: k.descending} }))
	r := a.result("list")
	list := coalesce(at, a.finish(columnRef(r.column, at)), makeList(at, nil, types.Null))
	rel, columns := extend(&aggregate{in: sub.rel, calls: []result{r}, at: at}, list)
	sub.rel, sub.values = rel, refs(at, columns...)
}

func (e *exprBinder) quantifiedSubquery(n *syntax.Quantified, q *syntax.Query) *scalar {
	negation, ok := negations[n.Op]
	if !ok {
		refuse(n.Pos(), "use a comparison", "ANY or ALL with operator %s", n.Op)
	}
	s := e.newSubquery(n.Pos(), anySubquery, q)
	s.args = e.row(n.X)
	s.checkSubqueryWidth(len(s.args))
	s.subquery.operator = n.Op
	if n.All {
		s.subquery.operator = negation
	}
	return negatedIf(n.All, s)
}

func (e *exprBinder) newSubquery(at offset, kind subqueryKind, n *syntax.Query) *scalar {
	if kind == existsSubquery {
		n = withSomeColumn(n)
	}
	q := e.query(n, e.scope, e.with)
	sub := &subquery{kind: kind, rel: q.rel, order: q.order}
	for _, o := range q.outputs {
		sub.values = append(sub.values, columnRef(o.column, at))
	}
	return &scalar{op: opSubquery, subquery: sub, typ: types.Boolean, returnsNull: kind != existsSubquery, size: 1, at: at}
}

// withSomeColumn fills the empty select list of EXISTS (SELECT FROM t).
func withSomeColumn(q *syntax.Query) *syntax.Query {
	s, ok := q.Body.(*syntax.Select)
	if !ok || len(s.Targets) > 0 {
		return q
	}
	s, q = new(*s), new(*q)
	s.Targets = []*syntax.Target{{At: s.At, Value: numberAt(1, s.Pos())}}
	q.Body = s
	return q
}

func (s *scalar) checkSubqueryWidth(want int) {
	if got := len(s.subquery.values); got != want {
		fail(s.at, "select one column for each value", "the subquery has %d columns, but needs %d", got, want)
	}
}

// restrict filters rel by conditions that may contain subqueries.
func restrict(rel relation, conditions []*scalar) relation {
	rel = where(rel, slices.DeleteFunc(slices.Clone(conditions), hasSubquery)...)
	u := &unnester{base: rel, rel: rel}
	for _, c := range conditions {
		if hasSubquery(c) && !u.filterByJoin(c) {
			replaced := u.replace(c)
			u.rel = where(u.rel, replaced)
		}
	}
	return u.rel
}

// unnest adds the results of the subqueries in some expressions to rel, and returns expressions that use them.
func unnest(rel relation, values ...*scalar) (relation, []*scalar) {
	u := &unnester{base: rel, rel: rel}
	values = mapAll(values, u.replace)
	return u.rel, values
}

// compute is like materialize, for expressions that may contain subqueries.
func compute(rel relation, values ...*scalar) (relation, []*column) {
	rel, values = unnest(rel, values...)
	return materialize(rel, values...)
}

// outerJoin returns a left, full, semi or anti join whose conditions may contain subqueries. Each is joined to the side that it reads.
func outerJoin(at offset, kind joinKind, left, right relation, conditions []*scalar) relation {
	l, r, leftColumns, rightColumns := &unnester{left, left}, &unnester{right, right}, setOf(outputs(left)), setOf(outputs(right))
	conditions = rewriteAll(conditions, func(part *scalar) *scalar {
		switch {
		case part.op != opSubquery:
		case !leftColumns.touches(part):
			return r.replace(part)
		case !rightColumns.touches(part):
			return l.replace(part)
		case kind == fullJoin:
			refuse(part.at, "move it to a subquery in FROM", "a subquery that reads both sides of a full join")
		}
		return nil
	})
	if slices.ContainsFunc(conditions, hasSubquery) { // The right side becomes a lateral subquery that has the conditions.
		r.rel, conditions = l.decorrelate(at, restrict(r.rel, conditions))
	}
	return newJoin(at, kind, l.rel, r.rel, conditions...)
}

// unnester joins subqueries to rel. base is rel without those joins.
type unnester struct{ base, rel relation }

// decorrelate applies the general method to a subquery. Its parameters come from base if possible, because each use
// of rel would evaluate all earlier subqueries again.
func (u *unnester) decorrelate(at offset, sub relation) (relation, []*scalar) {
	parameters, outer := setOf(outputs(u.rel)).among(freeColumns(sub)), u.base
	if len(setOf(outputs(outer)).among(parameters)) < len(parameters) {
		outer = u.rel
	}
	return decorrelate(at, outer, parameters, sub)
}

// filterByJoin applies a condition as a semi or anti join, if that is possible.
func (u *unnester) filterByJoin(c *scalar) bool {
	kind := semiJoin
	if c.op == opNot {
		kind, c = antiJoin, c.args[0]
	}
	if c.op != opSubquery || c.subquery.kind == scalarSubquery || c.subquery.decidingAggregate() != "" {
		return false
	}
	sub := c.subquery
	if sub.kind == anySubquery && kind == antiJoin && anyNullable(c.args, sub.values) {
		return false // A null makes NOT IN unknown, but would not match in a join.
	}
	var conditions []*scalar
	if sub.kind == anySubquery {
		conditions = sub.matches(c.at, mapAll(c.args, u.replace))
	}
	right, correlated, ok := pullUp(sub.rel, setOf(outputs(u.rel)))
	if !ok {
		right, correlated = u.decorrelate(c.at, sub.rel)
	}
	u.rel = newJoin(c.at, kind, u.rel, right, append(conditions, correlated...)...)
	return true
}

// replace returns s with its subqueries replaced by columns that it adds to u.rel.
func (u *unnester) replace(s *scalar) *scalar {
	return s.rewrite(func(part *scalar) *scalar {
		if part.op != opSubquery {
			return nil
		}
		switch at, sub := part.at, part.subquery; sub.kind {
		case existsSubquery:
			return u.exists(at, sub.rel)
		case anySubquery:
			return u.any(at, mapAll(part.args, u.replace), sub)
		default:
			return u.scalar(at, sub)
		}
	})
}

func count(args ...*scalar) result {
	return result{&column{hint: "count", typ: types.Int64}, "count", args}
}

func (u *unnester) exists(at offset, sub relation) *scalar {
	rows := count()
	u.attach(&aggregate{in: sub, calls: []result{rows}, at: at})
	return compare(at, ">", columnRef(rows.column, at), intLiteral(0, at))
}

// any is true if a row matches. Otherwise it is null if there is a row, and that row's value or the tested value is null.
func (u *unnester) any(at offset, tested []*scalar, sub *subquery) *scalar {
	found := u.hasMatch(at, tested, sub)
	if !anyNullable(tested, sub.values) {
		return found
	}
	if len(tested) > 1 {
		// Every pair of rows must be compared, but only if one of the two has a null.
		var unknown []*scalar
		for _, row := range [][]*scalar{tested, sub.values} {
			if anyNullable(row, nil) {
				unknown = append(unknown, u.exists(at, where(sub.rel, or(mapAll(row, isNull)...), isNull(and(sub.matches(at, tested)...)))))
			}
		}
		return callAs(at, "$found_or_unknown", types.Boolean, found, or(unknown...))
	}
	rows, values := count(), count(sub.values[0])
	u.attach(&aggregate{in: sub.rel, calls: []result{rows, values}, at: at})
	return callAs(at, "$found_among", types.Boolean, found, columnRef(rows.column, at), columnRef(values.column, at), isNull(tested[0]))
}

// hasMatch is true if a row of an anySubquery matches, and false otherwise.
func (u *unnester) hasMatch(at offset, tested []*scalar, sub *subquery) *scalar {
	if sub.decidingAggregate() == "" {
		return u.exists(at, where(sub.rel, sub.matches(at, tested)...))
	}
	bound := result{column: &column{hint: "bound", typ: sub.values[0].typ, nullable: true}, function: sub.decidingAggregate(), args: sub.values}
	u.attach(&aggregate{in: sub.rel, calls: []result{bound}, at: at})
	return isTrue(compare(at, sub.operator, tested[0], columnRef(bound.column, at)))
}

// decidingAggregate returns min or max if comparing with that one value decides whether any row matches.
func (sub *subquery) decidingAggregate() string {
	if typ := sub.values[0].typ; len(sub.values) > 1 || typ == types.Boolean || typ == types.Null || typ.Kind == types.EnumKind || needsKey(typ) {
		return ""
	}
	return map[string]string{"<": "max", "<=": "max", ">": "min", ">=": "min"}[sub.operator]
}

func (u *unnester) scalar(at offset, sub *subquery) *scalar {
	// Most scalar subqueries are an aggregate without keys, with some expressions above it.
	var above []*derive
	rel, value := sub.rel, sub.values[0]
	for d, ok := rel.(*derive); ok; d, ok = rel.(*derive) {
		above, rel = append(above, d), d.in
	}
	if a, ok := rel.(*aggregate); ok && len(a.keys) == 0 && len(a.calls) > 0 {
		if !slices.Contains(outputs(u.rel), a.calls[0].column) { // An expression may use the same subquery twice.
			u.attach(a)
			for _, d := range slices.Backward(above) {
				u.rel = &derive{u.rel, d.columns, d.values}
			}
		}
		return value
	}
	rows, first := count(), result{&column{hint: value.column.hint, typ: value.typ, nullable: true}, "first", []*scalar{value}}
	u.attach(&aggregate{in: sub.rel, calls: []result{rows, first}, at: at})
	single := callAs(at, "$check_one_row", types.Boolean, columnRef(rows.column, at))
	return choose(single, columnRef(first.column, at), null(value.typ, at))
}

// attach adds the results of an aggregate without keys to each row of u.rel.
func (u *unnester) attach(a *aggregate) {
	outer := setOf(outputs(u.rel))
	if len(outer.among(freeColumns(a))) == 0 {
		u.rel = newJoin(a.at, innerJoin, u.rel, a)
		return
	}
	grouped, conditions, ok := groupByCorrelation(a, outer)
	if !ok {
		right, matches := u.decorrelate(a.at, a)
		u.rel = newJoin(a.at, innerJoin, u.rel, right, matches...)
		return
	}
	u.rel = joinGroups(u.rel, grouped, conditions)
}

// joinGroups left-joins groups to rel. Where a row has no group, the counts are 0, as they are for no rows.
func joinGroups(rel relation, groups *aggregate, conditions []*scalar) relation {
	own, zeroed := *groups, &derive{}
	own.calls = slices.Clone(groups.calls)
	for i, c := range own.calls {
		if c.isCount() {
			own.calls[i].column = &column{hint: c.column.hint, typ: types.Int64}
			zeroed.columns, zeroed.values = append(zeroed.columns, c.column), append(zeroed.values, coalesce(own.at, columnRef(own.calls[i].column, own.at), intLiteral(0, own.at)))
		}
	}
	if zeroed.in = newJoin(own.at, leftJoin, rel, &own, conditions...); len(zeroed.columns) == 0 {
		return zeroed.in
	}
	return zeroed
}

// pullUp removes the conditions that read outer columns from a tree, so that a join can apply them. It fails if the
// tree uses those columns in any other way, or if an expression could then fail for a row that no outer row selects.
func pullUp(r relation, outer *columnSet) (_ relation, conditions []*scalar, ok bool) {
	if len(outer.among(freeColumns(r))) == 0 {
		return r, nil, true
	}
	switch r := r.(type) {
	case *filter:
		in, conditions, ok := pullUp(r.in, outer)
		for _, c := range r.conditions {
			// A condition that can fail may rely on an earlier one that has moved.
			if outer.touches(c) || c.canFail && len(conditions) > 0 {
				conditions = append(conditions, c)
			} else {
				in = where(in, c)
			}
		}
		return in, conditions, ok
	case *derive:
		in, conditions, ok := pullUp(r.in, outer)
		return &derive{in, r.columns, r.values}, conditions, ok && !outer.touches(r.values...) && allMayMove(r.values)
	case *order:
		in, conditions, ok := pullUp(r.in, outer)
		return in, conditions, ok && r.limit == 0
	case *join:
		left, conditions, ok := pullUp(r.left, outer)
		right, more, rightOK := pullUp(r.right, outer)
		ok = ok && rightOK && !outer.touches(r.conditions...) && r.kind != fullJoin && (r.kind == innerJoin || len(more) == 0)
		return &join{r.kind, left, right, r.conditions, r.at}, append(conditions, more...), ok
	case *aggregate:
		if len(r.keys) > 0 {
			return groupByCorrelation(r, outer)
		}
	}
	return r, nil, false
}

// groupByCorrelation is pullUp for an aggregate. Each correlated condition must equate an outer value with an inner
// one, which becomes a key.
func groupByCorrelation(a *aggregate, outer *columnSet) (_ *aggregate, conditions []*scalar, ok bool) {
	in, correlated, ok := pullUp(a.in, outer)
	if !ok || outer.touches(expressions(a)...) || !allMayMove(expressions(a)) {
		return a, nil, false
	}
	inner, keys := setOf(outputs(in)), slices.Clone(a.keys)
	for _, c := range correlated {
		if !inner.touches(c) {
			conditions = append(conditions, c)
			continue
		}
		own, other, isKey := sidesOf(c, inner)
		// If the comparison converted the key, several groups could match one row.
		if !isKey || outer.touches(own) || !areHeldAlike(own.typ, other.typ) {
			return a, nil, false
		}
		var key []*column
		in, key = extend(in, own)
		keys, conditions = append(keys, key[0]), append(conditions, c.rewrite(func(part *scalar) *scalar {
			if part == own {
				return columnRef(key[0], c.at)
			}
			return nil
		}))
	}
	return &aggregate{in, keys, a.calls, a.at}, conditions, true
}

// sidesOf splits an equality into a value that reads only some columns, and a value that reads none of them.
func sidesOf(c *scalar, columns *columnSet) (own, other *scalar, ok bool) {
	if c.op != opEqual && c.op != opSame {
		return nil, nil, false
	}
	own, other = c.args[0], c.args[1]
	if !columns.touches(own) {
		own, other = other, own
	}
	return own, other, !own.constant && columns.covers(own) && !columns.touches(other)
}
