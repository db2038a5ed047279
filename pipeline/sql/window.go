package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

var windowFunctions = []string{"row_number", "rank", "dense_rank", "percent_rank", "cume_dist", "ntile", "lag", "lead", "first_value", "last_value", "nth_value"}

// windows collects the calls of window functions in a SELECT.
type windows struct{ list []*windowSpec }

// windowSpec is a window, and the calls over it.
type windowSpec struct {
	keys      []*logical.Expr
	orderings []ordering
	calls     []logical.Result
	at        offset
}

func (w *windows) columns() (all []*logical.Column) {
	for _, spec := range w.list {
		all = append(all, logical.ResultColumns(spec.calls)...)
	}
	return all
}

// add adds a call over a window, and returns its result.
func (w *windows) add(spec windowSpec, r logical.Result) *logical.Expr {
	sameOrder := func(a, b ordering) bool {
		return a.value.Equal(b.value) && a.descending == b.descending && a.nullsFirst == b.nullsFirst
	}
	i := slices.IndexFunc(w.list, func(other *windowSpec) bool {
		return slices.EqualFunc(other.keys, spec.keys, (*logical.Expr).Equal) && slices.EqualFunc(other.orderings, spec.orderings, sameOrder)
	})
	if i < 0 {
		i, w.list = len(w.list), append(w.list, &spec)
	}
	return addResult(spec.at, &w.list[i].calls, r)
}

// apply adds the results of all calls to rel. above rewrites the expressions of a grouped query.
func (w *windows) apply(rel logical.Relation, above func(*logical.Expr) *logical.Expr) logical.Relation {
	for _, spec := range w.list {
		node := &logical.Window{Calls: spec.calls, At: spec.at}
		rel, node.Keys = compute(rel, slicesx.Map(spec.keys, above)...)
		node.Keys = groupable(spec.at, logical.SetOf(node.Keys).List)
		orderings := slices.Clone(spec.orderings)
		for i := range orderings {
			orderings[i].value = above(orderings[i].value)
		}
		hasRange := slices.ContainsFunc(spec.calls, func(c logical.Result) bool { return strings.Contains(c.Function, "range=") })
		rel, node.Order = sortKeys(rel, orderings, hasRange)
		for _, c := range node.Calls {
			for i, arg := range c.Args {
				if c.Args[i] = above(arg); !c.Args[i].Constant {
					var value []*logical.Column
					rel, value = compute(rel, c.Args[i])
					c.Args[i] = logical.ColumnRef(value[0], arg.At)
				}
			}
		}
		node.In, rel = rel, node
	}
	return rel
}

func (e *exprBinder) windowCall(f *syntax.Call, name string) *logical.Expr {
	at := f.Pos()
	if e.windows == nil {
		fail(at, "compute it in a subquery, or use QUALIFY", "a window function is not allowed in %s", e.clause)
	}
	inner := e.withoutWindows("another window function")
	w := definition(f.Over, e.stmt.Windows)
	spec := windowSpec{keys: slicesx.Map(w.PartitionBy, inner.bindKey), orderings: inner.orderings(w.OrderBy), at: at}
	var c *callBuilder
	switch isValue := name == "first_value" || name == "last_value"; {
	case aggregateFunctions[name] != "":
		c = inner.aggregateOf(f, name)
	case !slices.Contains(windowFunctions, name) || f.Distinct || f.Filter != nil || f.Star || len(f.OrderBy) > 0 && !isValue:
		refuse(at, "use an aggregate function, or a plain call of "+strings.Join(windowFunctions, ", "), "this call of %s over a window", name)
	case isValue:
		c = inner.aggregateOf(f, strings.TrimSuffix(name, "_value"))
	case f.IgnoreNulls:
		return e.nearestValue(f, *w)
	case name == "nth_value":
		c = e.positional(at, name, inner.bindAll(f.Args))
	default:
		return e.windows.add(spec, e.positional(at, name, inner.bindAll(f.Args)).result(name))
	}
	inner.addFrame(c, w)
	return c.finish(e.windows.add(spec, c.result(name)))
}

// definition returns a window with the parts that it takes from a named window.
func definition(w *syntax.Window, named []*syntax.Window) *syntax.Window {
	if w.Base == "" {
		return w
	}
	hasName := func(other *syntax.Window) bool { return strings.EqualFold(other.Name, w.Base) }
	i := slices.IndexFunc(named, hasName)
	if i < 0 {
		fail(w.Pos(), "define it with WINDOW", "unknown window %q", w.Base)
	}
	if slices.ContainsFunc(named[i+1:], hasName) {
		fail(w.Pos(), "rename one of them", "two windows are named %q", w.Base)
	}
	base := definition(named[i], named[:i])
	if w.PartitionBy == nil && w.OrderBy == nil && w.Frame == nil {
		return base
	}
	if w.PartitionBy != nil || w.OrderBy != nil && base.OrderBy != nil || base.Frame != nil {
		fail(w.Pos(), "write the whole window", "window %q cannot be extended in this way", w.Base)
	}
	return &syntax.Window{At: w.At, PartitionBy: base.PartitionBy, OrderBy: slices.Concat(base.OrderBy, w.OrderBy), Frame: w.Frame}
}

// nearestValue binds lag or lead with IGNORE NULLS, as the last value before the row or the first one after it.
func (e *exprBinder) nearestValue(f *syntax.Call, w syntax.Window) *logical.Expr {
	isAdjacent := len(f.Args) == 1 || len(f.Args) > 1 && len(f.Args) <= 3 && smallInteger(f.Args[1]) == 1
	if f.Name != "lag" && f.Name != "lead" || !isAdjacent {
		refuse(f.Pos(), "use first_value, last_value, or lag or lead by one row", "IGNORE NULLS in this call of %s", f.Name)
	}
	one := numberAt(1, f.Pos())
	name := "last_value"
	w.Frame = &syntax.Frame{Unit: "rows", Start: syntax.Bound{Kind: syntax.UnboundedPreceding}, End: syntax.Bound{Kind: syntax.Preceding, Distance: one}}
	if f.Name == "lead" {
		name = "first_value"
		w.Frame = &syntax.Frame{Unit: "rows", Start: syntax.Bound{Kind: syntax.Following, Distance: one}, End: syntax.Bound{Kind: syntax.UnboundedFollowing}}
	}
	value := e.windowCall(&syntax.Call{At: f.At, Name: name, Args: f.Args[:1], IgnoreNulls: true, Over: &w}, name)
	if len(f.Args) < 3 {
		return value
	}
	return coalesce(f.Pos(), value, e.bind(f.Args[2]))
}

// positional binds the window functions that are not aggregates.
func (e *exprBinder) positional(at offset, name string, args []*logical.Expr) *callBuilder {
	c, isShift := &callBuilder{function: name, typ: types.Int64, nullable: len(args) > 0}, name == "lag" || name == "lead"
	switch n := len(args); {
	case n == 0 && (name == "row_number" || name == "rank" || name == "dense_rank"):
	case n == 0 && (name == "percent_rank" || name == "cume_dist"):
		c.typ = types.Float64
	case n == 1 && name == "ntile":
		if args[0] = wholeNumber(name, args[0]); args[0].Op == logical.OpNumber && !logical.IsPositive(args[0]) {
			fail(args[0].At, "write ntile(4) for quartiles", "ntile needs 1 or more groups")
		}
	case n == 1 && isShift:
		c.typ = logical.OrInt(args[0].Type)
	case n == 2 && (isShift || name == "nth_value"):
		c.typ, args[1] = logical.OrInt(args[0].Type), wholeNumber(name, args[1])
	case n == 3 && isShift:
		values, typ := unify(at, name, signed(args[0]), signed(args[2])) // The engine merges integers in a signed type.
		c.typ, args = logical.OrInt(typ), []*logical.Expr{values[0], wholeNumber(name, args[1]), values[1]}
	default:
		fail(at, seeManual, "wrong number of arguments for %s", name)
	}
	c.addValues(args...)
	return c
}

// inEventTime reports whether w computes only lag, in the time order of an unbounded stream that has a watermark.
func inEventTime(w *logical.Window) bool {
	ok := isEventStream(w.In)
	logical.Walk(w, func(r logical.Relation) {
		switch r := r.(type) {
		case *logical.Window:
			ok = ok && (!logical.IsUnbounded(r) || lagsByTime(r))
		case *logical.Join:
			ok = ok && r.Kind != logical.FullJoin && (!logical.IsUnbounded(r.Right) || r.Kind == logical.AsOfJoin || findTimeBounds(r) != nil)
		}
	})
	return ok
}

func lagsByTime(w *logical.Window) bool {
	return len(w.Order) > 0 && !w.Order[0].Descending && w.Order[0].Column.Type.HasDate() &&
		!slices.ContainsFunc(w.Calls, func(c logical.Result) bool { return c.Function != "lag" && !strings.HasPrefix(c.Function, "lag(") })
}
