package sql

import (
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// grouping collects the aggregates of a SELECT.
type grouping struct {
	calls []logical.Result
	masks []mask
}

// mask is a call of GROUPING.
type mask struct {
	column *logical.Column
	args   []*logical.Expr
}

func (e *exprBinder) aggregateCall(f *syntax.Call, name string) *logical.Expr {
	at := f.Pos()
	bound := e.in("the argument of an aggregate function").aggregateOf(f, name)
	r := bound.result(name)
	g := e.groupingFor(at, r.Args)
	if g == nil {
		fail(at, "compute it in a subquery, or move the condition to HAVING", "an aggregate function is not allowed in %s", e.clause)
	}
	if r.Function == "sum" && isShiftedColumn(r.Args[0]) { // sum(x + c) is sum(x) + c * count(x), which other calls can share.
		x, shift := r.Args[0].Args[:1], r.Args[0].Args[1]
		sum := g.add(at, logical.Result{Column: r.Column, Function: "sum", Args: x})
		values := g.add(at, logical.Result{Column: &logical.Column{Hint: "count", Type: types.Int64}, Function: "count", Args: x})
		return call(at, logical.Infix(r.Args[0]), sum, call(at, "*", values, shift))
	}
	return bound.finish(g.add(at, r))
}

// groupingFor returns the grouping of the innermost query whose columns the arguments of an aggregate read.
func (e *exprBinder) groupingFor(at offset, args []*logical.Expr) *grouping {
	s := e.outsideLambdas().scope
	if len(logical.ColumnsOf(args...)) == 0 || s.isReadBy(args) {
		return e.grouping
	}
	for s != nil && !s.isReadBy(args) {
		s = s.outer
	}
	if s == nil || s.grouping == nil || s.isLambda {
		fail(at, "use it in that query's select list or HAVING", "an aggregate of only the columns of an enclosing query is not allowed here")
	}
	return s.grouping
}

// isShiftedColumn reports whether s is an integer column plus or minus a literal that is too small to matter for an overflow.
func isShiftedColumn(s *logical.Expr) bool {
	const maxDigits = 4
	return (logical.Infix(s) == "+" || logical.Infix(s) == "-") && logical.IsInteger(s.Type) &&
		s.Args[0].Op == logical.OpColumn && s.Args[1].Op == logical.OpNumber && len(s.Args[1].Literal) <= maxDigits
}

func (g *grouping) add(at offset, r logical.Result) *logical.Expr { return addResult(at, &g.calls, r) }

// addResult adds a call unless there is an equal one, and returns its value.
func addResult(at offset, calls *[]logical.Result, r logical.Result) *logical.Expr {
	for _, other := range *calls {
		if other.Function == r.Function && slices.EqualFunc(other.Args, r.Args, (*logical.Expr).Equal) {
			return logical.ColumnRef(other.Column, at)
		}
	}
	*calls = append(*calls, r)
	return logical.ColumnRef(r.Column, at)
}

func (e *exprBinder) groupingMask(f *syntax.Call) *logical.Expr {
	const maxArgs = 31
	args := e.in("GROUPING").bindAll(f.Args)
	g := e.grouping
	if e.stmt.GroupBy == nil && !e.stmt.GroupAll {
		g = e.groupingFor(f.Pos(), args)
	}
	if g == nil || len(args) > maxArgs {
		fail(f.Pos(), "use it in SELECT, HAVING or ORDER BY, with at most 31 arguments", "GROUPING is not allowed here")
	}
	m := mask{&logical.Column{Hint: "grouping", Type: types.Int64}, args}
	g.masks = append(g.masks, m)
	return logical.ColumnRef(m.column, f.Pos())
}

// groupingSet holds indexes of keys.
type groupingSet = []int

// groupBy binds GROUP BY.
type groupBy struct {
	*exprBinder
	targets []target
	results *logical.ColumnSet // of the aggregate and window functions
	keys    []*logical.Expr
}

const maxGroupingSets = 256

// product returns the sets of a list of items, which combine each set of one item with each set of the others.
func (g *groupBy) product(items []syntax.Expr) []groupingSet {
	sets := []groupingSet{nil}
	for _, item := range items {
		sets = combine(item.Pos(), sets, g.sets(item))
	}
	return sets
}

func combine(at offset, first, second []groupingSet) (sets []groupingSet) {
	if len(first)*len(second) > maxGroupingSets {
		fail(at, "group by fewer columns in CUBE", "there are more than %d grouping sets", maxGroupingSets)
	}
	for _, a := range first {
		for _, b := range second {
			sets = append(sets, slicesx.Distinct(a, b))
		}
	}
	return sets
}

func (g *groupBy) sets(item syntax.Expr) []groupingSet {
	if row, ok := item.(*syntax.Row); ok {
		return g.product(row.Values)
	}
	set, ok := item.(*syntax.GroupingSets)
	if !ok {
		key := numbered(item, g.targets)
		if key == nil {
			key = g.asSelected(g.in("GROUP BY").bind(item))
		} else if g.results.Touches(key) {
			fail(item.Pos(), "remove it from GROUP BY", "an aggregate or window function is not allowed in GROUP BY")
		}
		i := g.find(key)
		if i < 0 || g.areDifferentTargets(key, g.keys[i]) {
			i = len(g.keys)
			g.keys = append(g.keys, key)
		}
		return []groupingSet{{i}}
	}
	sets := []groupingSet{nil}
	for i, part := range set.Items {
		switch set.Kind {
		case "rollup":
			sets = slices.Concat(combine(set.Pos(), sets[:1], g.sets(part)), sets)
		case "cube":
			sets = combine(set.Pos(), sets, append(g.sets(part), nil))
		default:
			sets = append(sets[:min(i, 1)*len(sets)], g.sets(part)...)
		}
	}
	return sets
}

// isSameKey is like equal, but tells constants apart by where they are written. Only the one that is a key becomes null
// in a subtotal.
func isSameKey(s *logical.Expr) func(*logical.Expr) bool {
	return func(t *logical.Expr) bool { return s.Equal(t) && (!s.Constant || s.At == t.At) }
}

// find returns the index of the key that s repeats, or -1. Among equal keys, it prefers the one that is written in the
// same place, and then the last.
func (g *groupBy) find(s *logical.Expr) int {
	found := -1
	for i, key := range g.keys {
		if isSameKey(s)(key) && (found < 0 || g.keys[found].At != s.At) {
			found = i
		}
	}
	return found
}

// areDifferentTargets reports whether two equal values are different items of the select list. Those are different
// keys, so that a grouping set can omit one of them.
func (g *groupBy) areDifferentTargets(a, b *logical.Expr) bool {
	isTarget := func(s *logical.Expr) bool {
		return slices.ContainsFunc(g.targets, func(t target) bool { return t.value.At == s.At && t.value.Equal(s) })
	}
	return hasGroupingSets(g.stmt.GroupBy) && a.At != b.At && isTarget(a) && isTarget(b)
}

func hasGroupingSets(items []syntax.Expr) bool {
	return slices.ContainsFunc(items, func(item syntax.Expr) bool {
		_, ok := item.(*syntax.GroupingSets)
		return ok
	})
}

// withOwnColumns returns a FROM clause in which no two names share a column, because a grouping set may omit only one of
// them. The sides of USING still share the merged column.
func withOwnColumns(at offset, from source) source {
	from.columns = slices.Clone(from.columns)
	var earlier []*logical.Column
	for i, c := range from.columns {
		if !c.qualifiedOnly {
			from.rel, from.columns[i].column = unlike(at, earlier, from.rel, c.column)
			earlier = append(earlier, c.column)
		}
	}
	return from
}

// unlike returns c, or a copy of it if it is among the others.
func unlike(at offset, others []*logical.Column, rel logical.Relation, c *logical.Column) (logical.Relation, *logical.Column) {
	if !slices.Contains(others, c) {
		return rel, c
	}
	rel, copies := logical.Extend(rel, logical.ColumnRef(c, at))
	return rel, copies[0]
}

// asSelected returns the item of the select list, or else the key, that a constant names or repeats.
func (g *groupBy) asSelected(s *logical.Expr) *logical.Expr {
	var known []*logical.Expr
	for _, t := range g.targets {
		known = append(known, t.value)
	}
	known = append(known, g.keys...)
	if i := slices.IndexFunc(known, s.Equal); i >= 0 && !slices.ContainsFunc(known, isSameKey(s)) {
		return known[i]
	}
	return s
}

// group aggregates rel. The function that it returns rewrites an expression over the input to one over the groups.
func (e *exprBinder) group(items []syntax.Expr, rel logical.Relation, targets []target) (logical.Relation, func(*logical.Expr) *logical.Expr) {
	at, calls, input := e.stmt.Pos(), e.grouping.calls, logical.SetOf(logical.Outputs(rel))
	g := &groupBy{exprBinder: e, targets: targets, results: logical.SetOf(logical.ResultColumns(calls), e.windows.columns())}
	for _, m := range e.grouping.masks {
		g.results.Add(m.column)
	}
	sets := g.product(items)
	if e.stmt.GroupDistinct {
		slices.SortFunc(sets, slices.Compare)
		sets = slices.CompactFunc(sets, slices.Equal)
	}
	rel, keys := compute(rel, g.keys...)
	for i := range keys {
		rel, keys[i] = unlike(at, keys[:i], rel, keys[i])
	}
	for i := range calls {
		rel, calls[i].Args = unnest(rel, calls[i].Args...)
	}
	groupable(at, keys)
	above := func(v *logical.Expr) *logical.Expr {
		v = v.Rewrite(func(part *logical.Expr) *logical.Expr {
			if i := g.find(part); i >= 0 && (!part.Constant || len(sets) > 1 || part == g.keys[i]) {
				return logical.ColumnRef(keys[i], part.At)
			}
			return nil
		})
		v.Contains(func(part *logical.Expr) bool {
			for _, c := range input.Among(logical.ColumnsOf(part)) {
				if (part.Op == logical.OpColumn || part.Op == logical.OpSubquery) && !slices.Contains(keys, c) {
					fail(part.At, "add it to GROUP BY, or use it in an aggregate function such as any_value", "column %q is neither grouped nor aggregated", e.scope.nameOf(c))
				}
			}
			return false
		})
		return v
	}
	a := &logical.Aggregate{In: rel, Keys: keys, Calls: calls, At: at}
	switch {
	case len(sets) == 1 && len(sets[0]) == len(keys) && len(e.grouping.masks) == 0:
		return a, above
	case len(logical.FreeColumns(a)) > 0 || logical.IsUnbounded(a) || groupByWindow(a) != nil || needKeys(keys):
		return g.unite(at, rel, keys, sets), above
	}
	return g.subtotals(a, sets), above
}

func (g *groupBy) subtotals(a *logical.Aggregate, sets []groupingSet) logical.Relation {
	s := &logical.Subtotals{Aggregate: a, Levels: make([][]*logical.Column, len(sets))}
	for level, set := range sets {
		for i, key := range a.Keys {
			if slices.Contains(set, i) {
				s.Levels[level] = append(s.Levels[level], key)
			} else {
				key.Nullable = true
			}
		}
	}
	for _, m := range g.grouping.masks {
		args := slicesx.Map(m.args, func(arg *logical.Expr) *logical.Expr { return logical.ColumnRef(a.Keys[g.keyIndex(arg)], arg.At) })
		a.Calls = append(a.Calls, logical.Result{Column: m.column, Function: "grouping", Args: args})
	}
	return s
}

// keyIndex returns the key that an argument of GROUPING names.
func (g *groupBy) keyIndex(arg *logical.Expr) int {
	i := g.find(g.asSelected(arg))
	if i < 0 {
		fail(arg.At, "add it to GROUP BY", "an argument of GROUPING is not a key")
	}
	return i
}

// unite aggregates once for each grouping set, where the engine's subtotals cannot be used. The union has the columns
// that a single aggregate would have.
func (g *groupBy) unite(at offset, rel logical.Relation, keys []*logical.Column, sets []groupingSet) logical.Relation {
	for _, c := range g.grouping.calls { // The sets share their input, so a row that fails there is rejected only once.
		for i, arg := range c.Args {
			if arg.CanFail {
				var value []*logical.Column
				rel, value = logical.Extend(rel, arg)
				c.Args[i] = logical.ColumnRef(value[0], arg.At)
			}
		}
	}
	u := &logical.Union{Columns: slices.Concat(keys, logical.ResultColumns(g.grouping.calls)), At: at}
	for _, m := range g.grouping.masks {
		u.Columns = append(u.Columns, m.column)
	}
	if len(u.Columns) == 0 {
		refuse(at, "select count(*)", "grouping sets without keys or aggregates")
	}
	for _, set := range sets {
		var own []*logical.Column
		values := logical.Refs(at, u.Columns[:len(keys)+len(g.grouping.calls)]...)
		for i, key := range keys {
			if slices.Contains(set, i) {
				own = append(own, key)
			} else {
				values[i], key.Nullable = null(key.Type, at), true
			}
		}
		for _, m := range g.grouping.masks {
			var bits int64
			for _, arg := range m.args {
				if bits *= 2; !slices.Contains(set, g.keyIndex(arg)) {
					bits++
				}
			}
			values = append(values, logical.IntLiteral(bits, at))
		}
		in, sources := logical.Materialize(&logical.Aggregate{In: rel, Keys: own, Calls: g.grouping.calls, At: at}, values...)
		u.Inputs, u.Sources = append(u.Inputs, in), append(u.Sources, sources)
	}
	return u
}
