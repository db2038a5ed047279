package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// bound is an expression that has been bound already. It lets a call be defined by other calls of its argument.
type bound struct {
	syntax.Expr
	value *logical.Expr
}

// compositeAggregates lists the aggregate functions that exist only as compositions of others.
var compositeAggregates = []string{"json_agg", "jsonb_agg", "json_group_array", "approx_count_distinct"}

// aggregateOrWindow binds a call of an aggregate function, with or without a window.
func (e *exprBinder) aggregateOrWindow(f *syntax.Call, name string) *logical.Expr {
	if name == "mode" && f.WithinGroup && len(f.Args) == 0 && len(f.OrderBy) == 1 {
		f = new(*f)
		f.OrderBy = e.argumentBinder(f).boundWindow(syntax.Window{OrderBy: f.OrderBy}).OrderBy
		if x := e.bind(f.OrderBy[0].Value); x.Type == types.Interval {
			f.WithinGroup = false
			f.Args = []syntax.Expr{f.OrderBy[0].Value}
		}
	}
	if n := len(f.Args); strings.HasPrefix(aggregateFunctions[name], "percentile") && name != "median" && n > 0 && writtenFractions(f.Args[n-1]) != nil {
		return e.percentiles(*f, name)
	}
	if strings.HasSuffix(aggregateFunctions[name], "_by") && len(f.Args) == 2 && isRow(f.Args[1]) {
		inner := e.argumentBinder(f)
		return e.aggregateOfValues(*f, name, inner.bind(f.Args[0]), inner.bindKey(f.Args[1]))
	}
	if len(f.Args) != 1 || name == "count" {
		return e.engineAggregate(f, name)
	}
	call := *f
	inner := e.argumentBinder(f)
	if f.Over != nil { // The window comes first, because the order of binding is that of the aggregates in a checkpoint.

		call.Over = inner.boundWindow(*definition(f.Over, e.stmt.Windows))
	}
	call.OrderBy = inner.boundWindow(syntax.Window{OrderBy: f.OrderBy}).OrderBy
	return e.aggregateOfValue(call, name, inner.bind(f.Args[0]))
}

// percentiles binds a percentile whose last argument is a list of fractions.
func (e *exprBinder) percentiles(f syntax.Call, name string) *logical.Expr {
	last := len(f.Args) - 1
	f.Args = slices.Clone(f.Args)
	values := slicesx.Map(writtenFractions(f.Args[last]), func(fraction syntax.Expr) *logical.Expr {
		e.countRelation(f.Pos()) // The other arguments are bound again.
		f.Args[last] = fraction
		return e.aggregateOrWindow(&f, name)
	})
	return nullWith(makeList(f.Pos(), values, types.Null), values[0])
}

func (e *exprBinder) boundWindow(w syntax.Window) *syntax.Window {
	bind := func(n syntax.Expr) syntax.Expr { return &bound{n, e.bindKey(n)} }
	w.PartitionBy = slicesx.Map(w.PartitionBy, bind)
	w.OrderBy = slicesx.Map(w.OrderBy, func(by syntax.Ordering) syntax.Ordering {
		by.Value = bind(by.Value)
		return by
	})
	return &w
}

func (e *exprBinder) engineAggregate(f *syntax.Call, name string) *logical.Expr {
	switch {
	case aggregateFunctions[name] == "":
		fail(f.Pos(), seeManual, "wrong number of arguments for %s", name)
	case f.Over != nil:
		return e.windowCall(f, name)
	}
	return e.aggregateCall(f, name)
}

func (e *exprBinder) aggregateOfValue(f syntax.Call, name string, x *logical.Expr) *logical.Expr {
	at := f.Pos()
	of := func(name string, value *logical.Expr) *logical.Expr { return e.aggregateOfValues(f, name, value) }
	if name == "sum" && f.Distinct && len(f.OrderBy) == 1 && x.Equal(e.bind(f.OrderBy[0].Value)) {
		f.OrderBy = nil // It has no effect, and would differ from a widened argument.
	}
	switch {
	case name == "avg" && x.Type == types.Time:
		f.OrderBy = nil
		sinceMidnight := e.aggregateOfValue(f, name, cast(at, x, types.Interval))
		return cast(at, cast(at, sinceMidnight, types.Text), types.Time) // A direct cast would turn 24:00 into 00:00.
	case name == "approx_count_distinct":
		f.Distinct = true
		return of("count", x)
	case slices.Contains(compositeAggregates, name) && e.Postgres:
		return postgresJSON(e.aggregateOfValue(f, "list", x))
	case slices.Contains(compositeAggregates, name):
		return call(at, "to_json", e.aggregateOfValue(f, "list", x))
	case name == "avg" && e.Postgres && x.Type.IsExact():
		f.OrderBy = nil
		return postgresArithmetic(at, "/", asNumeric(e.aggregateOfValue(f, "sum", x)), of("count", x))
	case name == "sum" && e.Postgres && x.Type.Kind == types.IntegerKind && !isSmallInteger(x):
		x = asNumeric(x)
	case name == "sum" && x.Type.IsNumber():
		x = signed(x)
	case x.Type == types.Interval && (name == "mode" || name == "median"), x.Type == types.Interval && f.Distinct && (name == "sum" || name == "avg"):
		return call(at, "$"+name+"_of_spans", e.listOfValues(f, x))
	case aggregateFunctions[name] == "list" && needsKey(x.Type): // Equal values can have different texts.
		return e.listOfValues(f, x)
	case f.Distinct:
	case (name == "min" || name == "max") && !x.Constant && microsOf(x) != nil:
		return call(at, "$elapsed", of(name, microsOf(x)))
	case name == "sum" && !x.Constant && microsOf(x) != nil:
		sum := func(part string) *logical.Expr {
			return of("sum", call(at, part, microsOf(x), logical.IntLiteral(types.Day, at)))
		}
		return call(at, registry.Interval, logical.IntLiteral(0, at), sum("div"), sum("mod"))
	case name == "sum" && x.Type == types.Interval:
		sum := func(field string) *logical.Expr { return of("sum", call(at, field, x)) }
		return call(at, registry.Interval, sum(registry.Months), sum(registry.Days), sum(registry.Micros))
	case name == "avg" && x.Type == types.Duration:
		nanoseconds := of("avg", callAs(at, "$nanoseconds", types.Int64, x))
		return callAs(at, "$from_nanoseconds", types.Duration, nanoseconds)
	case name == "avg" && x.Type == types.Interval:
		return call(at, "/", e.aggregateOfValue(f, "sum", x), of("count", cmp.Or(microsOf(x), x)))
	}
	return of(name, x)
}

func (e *exprBinder) argumentBinder(f *syntax.Call) *exprBinder {
	if f.Over != nil {
		return e.withoutWindows("another window function")
	}
	return e.in("the argument of an aggregate function")
}

// aggregateOfValues binds a call that has the clauses of f, with another function and other arguments.
func (e *exprBinder) aggregateOfValues(f syntax.Call, name string, values ...*logical.Expr) *logical.Expr {
	f.Args = slicesx.Map(values, func(s *logical.Expr) syntax.Expr { return &bound{f.Args[0], s} })
	return e.engineAggregate(&f, name)
}

// listOfValues collects the values that a call aggregates.
func (e *exprBinder) listOfValues(f syntax.Call, x *logical.Expr) *logical.Expr {
	if !f.Distinct {
		return e.aggregateOfValues(f, "list", x)
	}
	f.Distinct = false
	return call(f.Pos(), "$first_occurrences", e.aggregateOfValues(f, "list", x))
}

// writtenFractions is like writtenElements, but the list may have a cast.
func writtenFractions(n syntax.Expr) (fractions []syntax.Expr) {
	c, ok := n.(*syntax.Cast)
	if !ok || len(c.Type.Of) != 1 {
		return writtenElements(n)
	}
	for _, x := range writtenElements(c.X) {
		fractions = append(fractions, &syntax.Cast{At: c.At, X: x, Type: c.Type.Of[0], Try: c.Try})
	}
	return fractions
}
