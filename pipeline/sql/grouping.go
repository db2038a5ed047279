package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// grouping collects the aggregates of a SELECT.
type grouping struct {
	calls []result
	masks []mask
}

// mask is a call of GROUPING.
type mask struct {
	column *column
	args   []*scalar
}

func (e *exprBinder) aggregateCall(f *syntax.Call, name string) *scalar {
	at, g := f.Pos(), e.grouping
	if g == nil {
		fail(at, "compute it in a subquery, or move the condition to HAVING", "an aggregate function is not allowed in %s", e.clause)
	}
	bound := e.in("the argument of an aggregate function").aggregateOf(f, name)
	r := bound.result(name)
	own := setOf()
	for _, c := range e.scope.columns {
		own.add(c.column)
	}
	if len(columnsOf(r.args...)) > 0 && !own.touches(r.args...) {
		refuse(at, "compute it in the enclosing query", "an aggregate of only the columns of an enclosing query")
	}
	if r.function == "sum" && isShiftedColumn(r.args[0]) { // sum(x + c) is sum(x) + c * count(x), which other calls can share.
		x, shift := r.args[0].args[:1], r.args[0].args[1]
		sum := g.add(at, result{column: r.column, function: "sum", args: x})
		values := g.add(at, result{column: &column{hint: "count", typ: types.Int64}, function: "count", args: x})
		return call(at, infix(r.args[0]), sum, call(at, "*", values, shift))
	}
	return bound.finish(g.add(at, r))
}

// isShiftedColumn reports whether s is an integer column plus or minus a literal that is too small to matter for an overflow.
func isShiftedColumn(s *scalar) bool {
	const maxDigits = 4
	return (infix(s) == "+" || infix(s) == "-") && isInteger(s.typ) &&
		s.args[0].op == opColumn && s.args[1].op == opNumber && len(s.args[1].literal) <= maxDigits
}

func (g *grouping) add(at offset, r result) *scalar { return addResult(at, &g.calls, r) }

// addResult adds a call unless there is an equal one, and returns its value.
func addResult(at offset, calls *[]result, r result) *scalar {
	for _, other := range *calls {
		if other.function == r.function && slices.EqualFunc(other.args, r.args, (*scalar).equal) {
			return columnRef(other.column, at)
		}
	}
	*calls = append(*calls, r)
	return columnRef(r.column, at)
}

func (e *exprBinder) groupingMask(f *syntax.Call) *scalar {
	const maxArgs = 31
	if e.grouping == nil || len(f.Args) > maxArgs {
		fail(f.Pos(), "use it in SELECT, HAVING or ORDER BY, with at most 31 arguments", "GROUPING is not allowed here")
	}
	m := mask{&column{hint: "grouping", typ: types.Int64}, e.in("GROUPING").bindAll(f.Args)}
	e.grouping.masks = append(e.grouping.masks, m)
	return columnRef(m.column, f.Pos())
}

// groupingSet holds indexes of keys.
type groupingSet = []int

// groupBy binds GROUP BY.
type groupBy struct {
	*exprBinder
	targets []target
	results *columnSet // of the aggregate and window functions
	keys    []*scalar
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
			sets = append(sets, slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b)))))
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
		} else if g.results.touches(key) {
			fail(item.Pos(), "remove it from GROUP BY", "an aggregate or window function is not allowed in GROUP BY")
		}
		if !slices.ContainsFunc(g.keys, key.isSameKey) {
			g.keys = append(g.keys, key)
		}
		return []groupingSet{{slices.IndexFunc(g.keys, key.isSameKey)}}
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
func (s *scalar) isSameKey(t *scalar) bool { return s.equal(t) && (!s.constant || s.at == t.at) }

// asSelected returns the item of the select list, or else the key, that a constant names or repeats.
func (g *groupBy) asSelected(s *scalar) *scalar {
	var known []*scalar
	for _, t := range g.targets {
		known = append(known, t.value)
	}
	known = append(known, g.keys...)
	if i := slices.IndexFunc(known, s.equal); i >= 0 && !slices.ContainsFunc(known, s.isSameKey) {
		return known[i]
	}
	return s
}

// group aggregates rel. The function that it returns rewrites an expression over the input to one over the groups.
func (e *exprBinder) group(items []syntax.Expr, rel relation, targets []target) (relation, func(*scalar) *scalar) {
	at, calls, input := e.stmt.Pos(), e.grouping.calls, setOf(outputs(rel))
	g := &groupBy{exprBinder: e, targets: targets, results: setOf(resultColumns(calls), e.windows.columns())}
	for _, m := range e.grouping.masks {
		g.results.add(m.column)
	}
	sets := g.product(items)
	if e.stmt.GroupDistinct {
		slices.SortFunc(sets, slices.Compare)
		sets = slices.CompactFunc(sets, slices.Equal)
	}
	rel, keys := compute(rel, g.keys...)
	for i := range calls {
		rel, calls[i].args = unnest(rel, calls[i].args...)
	}
	groupable(at, keys)
	above := func(v *scalar) *scalar {
		v = v.rewrite(func(part *scalar) *scalar {
			if i := slices.IndexFunc(g.keys, part.isSameKey); i >= 0 && (!part.constant || len(sets) > 1 || part == g.keys[i]) {
				return columnRef(keys[i], part.at)
			}
			return nil
		})
		v.contains(func(part *scalar) bool {
			for _, c := range input.among(columnsOf(part)) {
				if (part.op == opColumn || part.op == opSubquery) && !slices.Contains(keys, c) {
					fail(part.at, "add it to GROUP BY, or use it in an aggregate function such as any_value", "column %q is neither grouped nor aggregated", c.hint)
				}
			}
			return false
		})
		return v
	}
	a := &aggregate{in: rel, keys: keys, calls: calls, at: at}
	switch {
	case len(sets) == 1 && len(sets[0]) == len(keys) && len(e.grouping.masks) == 0:
		return a, above
	case len(freeColumns(a)) > 0 || isUnbounded(a) || groupByWindow(a) != nil || needKeys(keys):
		return g.unite(at, rel, keys, sets), above
	}
	return g.subtotals(a, sets), above
}

// subtotals is an aggregate with one result for each level. The keys that are not in a level are null there.
type subtotals struct {
	*aggregate
	levels [][]*column
}

func (g *groupBy) subtotals(a *aggregate, sets []groupingSet) relation {
	s := &subtotals{a, make([][]*column, len(sets))}
	for level, set := range sets {
		for i, key := range a.keys {
			if slices.Contains(set, i) {
				s.levels[level] = append(s.levels[level], key)
			} else {
				key.nullable = true
			}
		}
	}
	for _, m := range g.grouping.masks {
		args := mapAll(m.args, func(arg *scalar) *scalar { return columnRef(a.keys[g.keyIndex(arg)], arg.at) })
		a.calls = append(a.calls, result{column: m.column, function: "grouping", args: args})
	}
	return s
}

// keyIndex returns the key that an argument of GROUPING names.
func (g *groupBy) keyIndex(arg *scalar) int {
	i := slices.IndexFunc(g.keys, g.asSelected(arg).isSameKey)
	if i < 0 {
		fail(arg.at, "add it to GROUP BY", "an argument of GROUPING is not a key")
	}
	return i
}

// unite aggregates once for each grouping set, where the engine's subtotals cannot be used. The union has the columns
// that a single aggregate would have.
func (g *groupBy) unite(at offset, rel relation, keys []*column, sets []groupingSet) relation {
	for _, c := range g.grouping.calls { // The sets share their input, so a row that fails there is rejected only once.
		for i, arg := range c.args {
			if arg.canFail {
				var value []*column
				rel, value = extend(rel, arg)
				c.args[i] = columnRef(value[0], arg.at)
			}
		}
	}
	u := &union{columns: slices.Concat(keys, resultColumns(g.grouping.calls)), at: at}
	for _, m := range g.grouping.masks {
		u.columns = append(u.columns, m.column)
	}
	if len(u.columns) == 0 {
		refuse(at, "select count(*)", "grouping sets without keys or aggregates")
	}
	for _, set := range sets {
		var own []*column
		values := refs(at, u.columns[:len(keys)+len(g.grouping.calls)]...)
		for i, key := range keys {
			if slices.Contains(set, i) {
				own = append(own, key)
			} else {
				values[i], key.nullable = null(key.typ, at), true
			}
		}
		for _, m := range g.grouping.masks {
			var bits int64
			for _, arg := range m.args {
				if bits *= 2; !slices.Contains(set, g.keyIndex(arg)) {
					bits++
				}
			}
			values = append(values, intLiteral(bits, at))
		}
		in, sources := materialize(&aggregate{in: rel, keys: own, calls: g.grouping.calls, at: at}, values...)
		u.inputs, u.sources = append(u.inputs, in), append(u.sources, sources)
	}
	return u
}
