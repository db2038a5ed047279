package sql

import (
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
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

// matchConditions returns the conditions under which a row of an anySubquery matches the tested values.
func matchConditions(sub *logical.Subquery, at offset, tested []*logical.Expr) []*logical.Expr {
	return logical.Operands(logical.OpAnd, compareRows(at, sub.Operator, tested, sub.Values))
}

func anyNullable(a, b []*logical.Expr) bool {
	return slices.ContainsFunc(slices.Concat(a, b), (*logical.Expr).Nullable)
}

func hasSubquery(s *logical.Expr) bool {
	return s.Contains(func(part *logical.Expr) bool { return part.Op == logical.OpSubquery })
}

func (e *exprBinder) subquery(n *syntax.Subquery) *logical.Expr {
	if n.Kind == syntax.Exists {
		return e.newSubquery(n.Pos(), logical.ExistsSubquery, n.Query)
	}
	s := e.newSubquery(n.Pos(), logical.ScalarSubquery, n.Query)
	checkSubqueryWidth(s, 1)
	if n.Kind == syntax.Array {
		e.collect(s.At, s.Subquery)
	}
	s.Type = s.Subquery.Values[0].Type
	return s
}

// collect replaces the values of a subquery with one list of them, in their order.
func (e *exprBinder) collect(at offset, sub *logical.Subquery) {
	a := &aggregateBinder{function: "list", nullable: true, Settings: e.Settings, name: "list", at: at, values: sub.Values}
	a.checkTypes()
	a.addValues(a.values...)
	a.addOption("nulls", "keep")
	a.addOrder(slicesx.Map(sub.Order, func(k logical.SortKey) ordering {
		return ordering{value: logical.ColumnRef(k.Column, at), descending: k.Descending}
	}))
	r := a.result("list")
	list := coalesce(at, a.finish(logical.ColumnRef(r.Column, at)), makeList(at, nil, types.Null))
	rel, columns := logical.Extend(&logical.Aggregate{In: sub.Rel, Calls: []logical.Result{r}, At: at}, list)
	sub.Rel, sub.Values = rel, logical.Refs(at, columns...)
}

func (e *exprBinder) quantifiedSubquery(n *syntax.Quantified, q *syntax.Query) *logical.Expr {
	negation, ok := negations[n.Op]
	if !ok {
		refuse(n.Pos(), "use a comparison", "ANY or ALL with operator %s", n.Op)
	}
	s := e.newSubquery(n.Pos(), logical.AnySubquery, q)
	s.Args = e.row(n.X)
	checkSubqueryWidth(s, len(s.Args))
	s.Args, s.Subquery.Values = e.comparands(n.Pos(), s.Args, s.Subquery.Values)
	s.Subquery.Operator = n.Op
	if n.All {
		s.Subquery.Operator = negation
	}
	return negatedIf(n.All, s)
}

func (e *exprBinder) newSubquery(at offset, kind logical.SubqueryKind, n *syntax.Query) *logical.Expr {
	if kind == logical.ExistsSubquery {
		n = withSomeColumn(n)
	}
	outer := *e.scope
	outer.grouping = e.grouping
	q := e.query(n, &outer, e.with)
	sub := &logical.Subquery{Kind: kind, Rel: q.rel, Order: q.order}
	for _, o := range q.outputs {
		sub.Values = append(sub.Values, logical.ColumnRef(o.column, at))
	}
	return &logical.Expr{Op: logical.OpSubquery, Subquery: sub, Type: types.Boolean, ReturnsNull: kind != logical.ExistsSubquery, Size: 1, At: at}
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

func checkSubqueryWidth(s *logical.Expr, want int) {
	if got := len(s.Subquery.Values); got != want {
		fail(s.At, "select one column for each value", "the subquery has %d columns, but needs %d", got, want)
	}
}

// restrict filters rel by conditions that may contain subqueries.
func restrict(rel logical.Relation, conditions []*logical.Expr) logical.Relation {
	rel = logical.Where(rel, slicesx.Without(conditions, hasSubquery)...)
	u := &unnester{base: rel, rel: rel}
	for _, c := range conditions {
		if hasSubquery(c) && !u.filterByJoin(c) {
			replaced := u.replace(c)
			u.rel = logical.Where(u.rel, replaced)
		}
	}
	return u.rel
}

// unnest adds the results of the subqueries in some expressions to rel, and returns expressions that use them.
func unnest(rel logical.Relation, values ...*logical.Expr) (logical.Relation, []*logical.Expr) {
	u := &unnester{base: rel, rel: rel}
	values = slicesx.Map(values, u.replace)
	return u.rel, values
}

// compute is like materialize, for expressions that may contain subqueries.
func compute(rel logical.Relation, values ...*logical.Expr) (logical.Relation, []*logical.Column) {
	rel, values = unnest(rel, values...)
	return logical.Materialize(rel, values...)
}

// outerJoin returns a left, full, semi or anti join whose conditions may contain subqueries. Each is joined to the side that it reads.
func outerJoin(at offset, kind logical.JoinKind, left, right logical.Relation, conditions []*logical.Expr) logical.Relation {
	l, r, leftColumns, rightColumns := &unnester{left, left}, &unnester{right, right}, logical.SetOf(logical.Outputs(left)), logical.SetOf(logical.Outputs(right))
	conditions = logical.RewriteAll(conditions, func(part *logical.Expr) *logical.Expr {
		switch {
		case part.Op != logical.OpSubquery:
		case !leftColumns.Touches(part):
			return r.replace(part)
		case !rightColumns.Touches(part):
			return l.replace(part)
		case kind == logical.FullJoin:
			refuse(part.At, "move it to a subquery in FROM", "a subquery that reads both sides of a full join")
		}
		return nil
	})
	if slices.ContainsFunc(conditions, hasSubquery) { // The right side becomes a lateral subquery that has the conditions.
		r.rel, conditions = l.decorrelate(at, restrict(r.rel, conditions))
	}
	return logical.NewJoin(at, kind, l.rel, r.rel, conditions...)
}

// unnester joins subqueries to rel. base is rel without those joins.
type unnester struct{ base, rel logical.Relation }

// decorrelate applies the general method to a subquery. Its parameters come from base if possible, because each use
// of rel would evaluate all earlier subqueries again.
func (u *unnester) decorrelate(at offset, sub logical.Relation) (logical.Relation, []*logical.Expr) {
	parameters, outer := logical.SetOf(logical.Outputs(u.rel)).Among(logical.FreeColumns(sub)), u.base
	if len(logical.SetOf(logical.Outputs(outer)).Among(parameters)) < len(parameters) {
		outer = u.rel
	}
	return decorrelate(at, outer, parameters, sub)
}

// filterByJoin applies a condition as a semi or anti join, if that is possible.
func (u *unnester) filterByJoin(c *logical.Expr) bool {
	kind := logical.SemiJoin
	if c.Op == logical.OpNot {
		kind, c = logical.AntiJoin, c.Args[0]
	}
	if c.Op != logical.OpSubquery || c.Subquery.Kind == logical.ScalarSubquery || decidingAggregate(c.Subquery) != "" {
		return false
	}
	sub := c.Subquery
	if sub.Kind == logical.AnySubquery && kind == logical.AntiJoin && anyNullable(c.Args, sub.Values) {
		return false // A null makes NOT IN unknown, but would not match in a join.
	}
	var conditions []*logical.Expr
	if sub.Kind == logical.AnySubquery {
		conditions = matchConditions(sub, c.At, slicesx.Map(c.Args, u.replace))
	}
	right, correlated, ok := pullUp(sub.Rel, logical.SetOf(logical.Outputs(u.rel)))
	if !ok {
		right, correlated = u.decorrelate(c.At, sub.Rel)
	}
	u.rel = logical.NewJoin(c.At, kind, u.rel, right, append(conditions, correlated...)...)
	return true
}

// replace returns s with its subqueries replaced by columns that it adds to u.rel.
func (u *unnester) replace(s *logical.Expr) *logical.Expr {
	return s.Rewrite(func(part *logical.Expr) *logical.Expr {
		if part.Op != logical.OpSubquery {
			return nil
		}
		switch at, sub := part.At, part.Subquery; sub.Kind {
		case logical.ExistsSubquery:
			return u.exists(at, sub.Rel)
		case logical.AnySubquery:
			return u.any(at, slicesx.Map(part.Args, u.replace), sub)
		default:
			return u.scalar(at, sub)
		}
	})
}

func count(args ...*logical.Expr) logical.Result {
	return logical.Result{Column: &logical.Column{Hint: "count", Type: types.Int64}, Function: "count", Args: args}
}

func (u *unnester) exists(at offset, sub logical.Relation) *logical.Expr {
	rows := count()
	u.attach(&logical.Aggregate{In: sub, Calls: []logical.Result{rows}, At: at})
	return compare(at, ">", logical.ColumnRef(rows.Column, at), logical.IntLiteral(0, at))
}

// any is true if a row matches. Otherwise it is null if there is a row, and that row's value or the tested value is null.
func (u *unnester) any(at offset, tested []*logical.Expr, sub *logical.Subquery) *logical.Expr {
	found := u.hasMatch(at, tested, sub)
	if !anyNullable(tested, sub.Values) {
		return found
	}
	if len(tested) > 1 {
		// Every pair of rows must be compared, but only if one of the two has a null.
		var unknown []*logical.Expr
		for _, row := range [][]*logical.Expr{tested, sub.Values} {
			if anyNullable(row, nil) {
				unknown = append(unknown, u.exists(at, logical.Where(sub.Rel, logical.Or(slicesx.Map(row, isNull)...), isNull(logical.And(matchConditions(sub, at, tested)...)))))
			}
		}
		return callAs(at, "$found_or_unknown", types.Boolean, found, logical.Or(unknown...))
	}
	rows, values := count(), count(sub.Values[0])
	u.attach(&logical.Aggregate{In: sub.Rel, Calls: []logical.Result{rows, values}, At: at})
	return callAs(at, "$found_among", types.Boolean, found, logical.ColumnRef(rows.Column, at), logical.ColumnRef(values.Column, at), isNull(tested[0]))
}

// hasMatch is true if a row of an anySubquery matches, and false otherwise.
func (u *unnester) hasMatch(at offset, tested []*logical.Expr, sub *logical.Subquery) *logical.Expr {
	if decidingAggregate(sub) == "" {
		return u.exists(at, logical.Where(sub.Rel, matchConditions(sub, at, tested)...))
	}
	bound := logical.Result{Column: &logical.Column{Hint: "bound", Type: sub.Values[0].Type, Nullable: true}, Function: decidingAggregate(sub), Args: sub.Values}
	u.attach(&logical.Aggregate{In: sub.Rel, Calls: []logical.Result{bound}, At: at})
	return isTrue(compare(at, sub.Operator, tested[0], logical.ColumnRef(bound.Column, at)))
}

// decidingAggregate returns min or max if comparing with that one value decides whether any row matches.
func decidingAggregate(sub *logical.Subquery) string {
	if typ := sub.Values[0].Type; len(sub.Values) > 1 || typ == types.Boolean || typ == types.Null || typ.Kind == types.EnumKind || needsKey(typ) {
		return ""
	}
	return map[string]string{"<": "max", "<=": "max", ">": "min", ">=": "min"}[sub.Operator]
}

func (u *unnester) scalar(at offset, sub *logical.Subquery) *logical.Expr {
	// Most scalar subqueries are an aggregate without keys, with some expressions above it.
	var above []*logical.Derive
	rel, value := sub.Rel, sub.Values[0]
	for d, ok := rel.(*logical.Derive); ok; d, ok = rel.(*logical.Derive) {
		above, rel = append(above, d), d.In
	}
	if a, ok := rel.(*logical.Aggregate); ok && len(a.Keys) == 0 && len(a.Calls) > 0 {
		if !slices.Contains(logical.Outputs(u.rel), a.Calls[0].Column) { // An expression may use the same subquery twice.
			u.attach(a)
			for _, d := range slices.Backward(above) {
				u.rel = &logical.Derive{In: u.rel, Columns: d.Columns, Values: d.Values}
			}
		}
		return value
	}
	rows, first := count(), logical.Result{Column: &logical.Column{Hint: value.Column.Hint, Type: value.Type, Nullable: true}, Function: "first", Args: []*logical.Expr{value}}
	u.attach(&logical.Aggregate{In: sub.Rel, Calls: []logical.Result{rows, first}, At: at})
	single := callAs(at, "$check_one_row", types.Boolean, logical.ColumnRef(rows.Column, at))
	return choose(single, logical.ColumnRef(first.Column, at), null(value.Type, at))
}

// attach adds the results of an aggregate without keys to each row of u.rel.
func (u *unnester) attach(a *logical.Aggregate) {
	outer := logical.SetOf(logical.Outputs(u.rel))
	if len(outer.Among(logical.FreeColumns(a))) == 0 {
		u.rel = logical.NewJoin(a.At, logical.InnerJoin, u.rel, a)
		return
	}
	grouped, conditions, ok := groupByCorrelation(a, outer)
	if !ok {
		right, matches := u.decorrelate(a.At, a)
		u.rel = logical.NewJoin(a.At, logical.InnerJoin, u.rel, right, matches...)
		return
	}
	u.rel = joinGroups(u.rel, grouped, conditions)
}

// joinGroups left-joins groups to rel. Where a row has no group, the counts are 0, as they are for no rows.
func joinGroups(rel logical.Relation, groups *logical.Aggregate, conditions []*logical.Expr) logical.Relation {
	own, zeroed := *groups, &logical.Derive{}
	own.Calls = slices.Clone(groups.Calls)
	for i, c := range own.Calls {
		if c.IsCount() {
			own.Calls[i].Column = &logical.Column{Hint: c.Column.Hint, Type: types.Int64}
			zeroed.Columns, zeroed.Values = append(zeroed.Columns, c.Column), append(zeroed.Values, coalesce(own.At, logical.ColumnRef(own.Calls[i].Column, own.At), logical.IntLiteral(0, own.At)))
		}
	}
	if zeroed.In = logical.NewJoin(own.At, logical.LeftJoin, rel, &own, conditions...); len(zeroed.Columns) == 0 {
		return zeroed.In
	}
	return zeroed
}

// pullUp removes the conditions that read outer columns from a tree, so that a join can apply them. It fails if the
// tree uses those columns in any other way, or if an expression could then fail for a row that no outer row selects.
func pullUp(r logical.Relation, outer *logical.ColumnSet) (_ logical.Relation, conditions []*logical.Expr, ok bool) {
	if len(outer.Among(logical.FreeColumns(r))) == 0 {
		return r, nil, true
	}
	switch r := r.(type) {
	case *logical.Filter:
		in, conditions, ok := pullUp(r.In, outer)
		for _, c := range r.Conditions {
			// A condition that can fail may rely on an earlier one that has moved.
			if outer.Touches(c) || c.CanFail && len(conditions) > 0 {
				conditions = append(conditions, c)
			} else {
				in = logical.Where(in, c)
			}
		}
		return in, conditions, ok
	case *logical.Derive:
		in, conditions, ok := pullUp(r.In, outer)
		return &logical.Derive{In: in, Columns: r.Columns, Values: r.Values}, conditions, ok && !outer.Touches(r.Values...) && logical.AllMayMove(r.Values)
	case *logical.Order:
		in, conditions, ok := pullUp(r.In, outer)
		return in, conditions, ok && r.Limit == 0
	case *logical.Join:
		left, conditions, ok := pullUp(r.Left, outer)
		right, more, rightOK := pullUp(r.Right, outer)
		ok = ok && rightOK && !outer.Touches(r.Conditions...) && r.Kind != logical.FullJoin && (r.Kind == logical.InnerJoin || len(more) == 0)
		return &logical.Join{Kind: r.Kind, Left: left, Right: right, Conditions: r.Conditions, At: r.At}, append(conditions, more...), ok
	case *logical.Aggregate:
		if len(r.Keys) > 0 {
			return groupByCorrelation(r, outer)
		}
	}
	return r, nil, false
}

// groupByCorrelation is pullUp for an aggregate. Each correlated condition must equate an outer value with an inner
// one, which becomes a key.
func groupByCorrelation(a *logical.Aggregate, outer *logical.ColumnSet) (_ *logical.Aggregate, conditions []*logical.Expr, ok bool) {
	in, correlated, ok := pullUp(a.In, outer)
	if !ok || outer.Touches(logical.Expressions(a)...) || !logical.AllMayMove(logical.Expressions(a)) {
		return a, nil, false
	}
	inner, keys := logical.SetOf(logical.Outputs(in)), slices.Clone(a.Keys)
	for _, c := range correlated {
		if !inner.Touches(c) {
			conditions = append(conditions, c)
			continue
		}
		own, other, isKey := logical.SidesOf(c, inner)
		// If the comparison converted the key, several groups could match one row.
		if !isKey || outer.Touches(own) || !logical.AreHeldAlike(own.Type, other.Type) {
			return a, nil, false
		}
		var key []*logical.Column
		in, key = logical.Extend(in, own)
		keys, conditions = append(keys, key[0]), append(conditions, c.Rewrite(func(part *logical.Expr) *logical.Expr {
			if part == own {
				return logical.ColumnRef(key[0], c.At)
			}
			return nil
		}))
	}
	return &logical.Aggregate{In: in, Keys: keys, Calls: a.Calls, At: a.At}, conditions, true
}
