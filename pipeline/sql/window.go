package sql

import (
	"slices"
	"strconv"
	"strings"

	pg "github.com/sqlc-dev/oliphant"

	"github.com/runink/runink/pipeline/expr"
)

var windowFunctions = []string{"row_number", "rank", "dense_rank", "percent_rank", "cume_dist", "ntile", "lag", "lead", "first_value", "last_value", "nth_value"}

// windows collects the calls of window functions in a SELECT.
type windows struct{ list []*windowSpec }

// windowSpec is a window, and the calls over it.
type windowSpec struct {
	keys      []*scalar
	orderings []ordering
	calls     []result
	at        offset
}

func (w *windows) columns() (all []*column) {
	for _, spec := range w.list {
		all = append(all, resultColumns(spec.calls)...)
	}
	return all
}

// add adds a call over a window, and returns its result.
func (w *windows) add(spec windowSpec, r result) *scalar {
	sameOrder := func(a, b ordering) bool {
		return a.value.equal(b.value) && a.descending == b.descending && a.nullsFirst == b.nullsFirst
	}
	i := slices.IndexFunc(w.list, func(other *windowSpec) bool {
		return slices.EqualFunc(other.keys, spec.keys, (*scalar).equal) && slices.EqualFunc(other.orderings, spec.orderings, sameOrder)
	})
	if i < 0 {
		i, w.list = len(w.list), append(w.list, &spec)
	}
	return addResult(spec.at, &w.list[i].calls, r)
}

// apply adds the results of all calls to rel. above rewrites the expressions of a grouped query.
func (w *windows) apply(rel relation, above func(*scalar) *scalar) relation {
	for _, spec := range w.list {
		node := &window{calls: spec.calls, at: spec.at}
		rel, node.keys = compute(rel, mapAll(spec.keys, above)...)
		node.keys = groupable(spec.at, setOf(node.keys).list)
		orderings := slices.Clone(spec.orderings)
		for i := range orderings {
			orderings[i].value = above(orderings[i].value)
		}
		hasRange := slices.ContainsFunc(spec.calls, func(c result) bool { return strings.Contains(c.function, "range=") })
		rel, node.order = sortKeys(rel, orderings, hasRange)
		for _, c := range node.calls {
			for i, arg := range c.args {
				if c.args[i] = above(arg); !c.args[i].constant {
					var value []*column
					rel, value = compute(rel, c.args[i])
					c.args[i] = columnRef(value[0], arg.at)
				}
			}
		}
		node.in, rel = rel, node
	}
	return rel
}

// definition returns a window with the parts that it takes from a named window.
func (e *exprBinder) definition(w *pg.WindowDef, name string, named []*pg.Node) *pg.WindowDef {
	if name == "" {
		return w
	}
	hasName := func(n *pg.Node) bool { return strings.EqualFold(n.GetWindowDef().Name, name) }
	i := slices.IndexFunc(named, hasName)
	if slices.ContainsFunc(named[i+1:], hasName) {
		fail(w.Location, "rename one of them", "two windows are named %q", name)
	}
	if i < 0 {
		fail(w.Location, "define it with WINDOW", "unknown window %q", name)
	}
	base := e.definition(named[i].GetWindowDef(), named[i].GetWindowDef().Refname, named[:i])
	if w.Refname == "" {
		return base
	}
	if len(w.PartitionClause) > 0 || len(w.OrderClause) > 0 && len(base.OrderClause) > 0 || base.FrameOptions&frameExplicit != 0 {
		fail(w.Location, "write the whole window", "window %q cannot be extended in this way", name)
	}
	return &pg.WindowDef{
		PartitionClause: base.PartitionClause, OrderClause: slices.Concat(base.OrderClause, w.OrderClause),
		FrameOptions: w.FrameOptions, StartOffset: w.StartOffset, EndOffset: w.EndOffset, Location: w.Location,
	}
}

func (e *exprBinder) windowCall(f *pg.FuncCall, name string) *scalar {
	at, all := f.Location, e.windows
	if all == nil {
		fail(at, "compute it in a subquery", "a window function is not allowed in %s", e.clause)
	}
	inner := *e
	inner.windows, inner.clause = nil, "another window function"
	w := e.definition(f.Over, f.Over.Name+f.Over.Refname, e.stmt.GetWindowClause())
	spec := windowSpec{keys: inner.bindAll(w.PartitionClause), orderings: inner.orderings(w.OrderClause), at: at}
	var c *callBuilder
	switch isValue := name == "first_value" || name == "last_value"; {
	case aggregateFunctions[name] != "":
		c = inner.aggregateOf(f, name)
	case !slices.Contains(windowFunctions, name) || f.AggDistinct || f.AggFilter != nil || f.AggStar || len(f.AggOrder) > 0 && !isValue:
		refuse(at, "use an aggregate function, or a plain call of "+strings.Join(windowFunctions, ", "), "this call of %s over a window", name)
	case isValue:
		c = inner.aggregateOf(f, strings.TrimSuffix(name, "_value"))
	default:
		if c = positional(at, name, inner.bindAll(f.Args)); name != "nth_value" {
			return all.add(spec, c.result(name))
		}
	}
	inner.addFrame(c, w, spec.orderings)
	return c.finish(all.add(spec, c.result(name)))
}

// positional binds the window functions that are not aggregates.
func positional(at offset, name string, args []*scalar) *callBuilder {
	c, isShift := &callBuilder{function: name, typ: intType, nullable: len(args) > 0}, name == "lag" || name == "lead"
	switch n := len(args); {
	case n == 0 && (name == "row_number" || name == "rank" || name == "dense_rank"):
	case n == 0 && (name == "percent_rank" || name == "cume_dist"):
		c.typ = floatType
	case n == 1 && name == "ntile":
		if args[0] = wholeNumber(name, args[0]); args[0].op == opNumber && !isPositive(args[0]) {
			fail(args[0].at, "write ntile(4) for quartiles", "ntile needs 1 or more groups")
		}
	case n == 1 && isShift:
		c.typ = args[0].typ.orInt()
	case n == 2 && (isShift || name == "nth_value"):
		c.typ, args[1] = args[0].typ.orInt(), wholeNumber(name, args[1])
	case n == 3 && isShift:
		values, typ := unify(at, name, args[0], args[2])
		c.typ, args = typ.orInt(), []*scalar{values[0], wholeNumber(name, args[1]), values[1]}
	default:
		fail(at, seeManual, "wrong number of arguments for %s", name)
	}
	c.addValues(args...)
	return c
}

// inEventTime reports whether w computes only lag, in the time order of an unbounded stream that has a watermark.
func (w *window) inEventTime() bool {
	ok := isEventStream(w.in)
	walk(w, func(r relation) {
		switch r := r.(type) {
		case *window:
			ok = ok && (!isUnbounded(r) || r.lagsByTime())
		case *join:
			ok = ok && r.kind != fullJoin && (!isUnbounded(r.right) || r.kind == asOfJoin || findTimeBounds(r) != nil)
		}
	})
	return ok
}

func (w *window) lagsByTime() bool {
	return len(w.order) > 0 && !w.order[0].descending && w.order[0].column.typ.kind() == expr.Time &&
		!slices.ContainsFunc(w.calls, func(c result) bool { return c.function != "lag" && !strings.HasPrefix(c.function, "lag(") })
}

// limitRank sets maxRank if the conditions above the window keep only the first rows of each key, and if no call needs
// the later rows.
func (w *window) limitRank(conditions []*scalar) {
	if len(w.order) == 0 || slices.ContainsFunc(w.calls, func(c result) bool { return c.function != "row_number" && c.function != "rank" }) {
		return
	}
	for _, c := range conditions {
		side, limits := map[string]int{"({0} <= {1})": 0, "({0} < {1})": 0, "({0} == {1})": 0, "({0} >= {1})": 1, "({0} > {1})": 1}[c.template]
		if !limits || !slices.Contains(resultColumns(w.calls), c.args[side].column) || !isPositive(c.args[1-side]) {
			continue
		}
		if n, err := strconv.ParseInt(c.args[1-side].literal, 10, 64); err == nil {
			w.maxRank = n
		}
	}
}
