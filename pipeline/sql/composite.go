package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// bound is an expression that has been bound already. It lets a call be defined by other calls of its argument.
type bound struct {
	syntax.Expr
	value *scalar
}

// compositeAggregates lists the aggregate functions that exist only as compositions of others.
var compositeAggregates = []string{"json_agg", "jsonb_agg", "json_group_array", "approx_count_distinct"}

// aggregateOrWindow binds a call of an aggregate function, with or without a window.
func (e *exprBinder) aggregateOrWindow(f *syntax.Call, name string) *scalar {
	if len(f.Args) != 1 || name == "count" {
		return e.engineAggregate(f, name)
	}
	call := *f
	inner := e.in("the argument of an aggregate function")
	if f.Over != nil { // The window comes first, because the order of binding is that of the aggregates in a checkpoint.
		inner = e.withoutWindows("another window function")
		call.Over = inner.boundWindow(*definition(f.Over, e.stmt.Windows))
	}
	call.OrderBy = inner.boundWindow(syntax.Window{OrderBy: f.OrderBy}).OrderBy
	return e.aggregateOfValue(call, name, inner.bind(f.Args[0]))
}

func (e *exprBinder) boundWindow(w syntax.Window) *syntax.Window {
	bind := func(n syntax.Expr) syntax.Expr { return &bound{n, e.bind(n)} }
	w.PartitionBy = mapAll(w.PartitionBy, bind)
	w.OrderBy = mapAll(w.OrderBy, func(by syntax.Ordering) syntax.Ordering {
		by.Value = bind(by.Value)
		return by
	})
	return &w
}

func (e *exprBinder) engineAggregate(f *syntax.Call, name string) *scalar {
	switch {
	case aggregateFunctions[name] == "":
		fail(f.Pos(), seeManual, "wrong number of arguments for %s", name)
	case f.Over != nil:
		return e.windowCall(f, name)
	}
	return e.aggregateCall(f, name)
}

func (e *exprBinder) aggregateOfValue(f syntax.Call, name string, x *scalar) *scalar {
	at := f.Pos()
	of := func(name string, value *scalar) *scalar {
		f.Args = []syntax.Expr{&bound{f.Args[0], value}}
		return e.engineAggregate(&f, name)
	}
	switch {
	case name == "approx_count_distinct":
		f.Distinct = true
		return of("count", x)
	case slices.Contains(compositeAggregates, name):
		return typed(at, "to_json", of("list", x))
	case f.Distinct:
	case name == "sum" && x.typ.logical == types.Interval:
		sum := func(field string) *scalar { return of("sum", typed(at, field, x)) }
		return typed(at, registry.Interval, sum(registry.Months), sum(registry.Days), sum(registry.Micros))
	case name == "avg" && x.typ == intervalType:
		nanoseconds := of("avg", call(at, name, "sql_nanoseconds({0})", x))
		return call(at, name, `sql_multiply(duration("1us"), int({0} / 1000))`, nanoseconds)
	case name == "avg" && x.typ.logical == types.Interval:
		return typed(at, "/", e.aggregateOfValue(f, "sum", x), of("count", x))
	}
	return of(name, x)
}
