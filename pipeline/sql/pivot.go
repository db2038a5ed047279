package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// pivotCell is one combination of a pivot's values.
type pivotCell struct {
	names      []string
	conditions []*logical.Expr
}

// pivotKey is an expression whose values become columns.
type pivotKey struct {
	value  *logical.Expr
	values []target
	checks []*logical.Expr // reject the rows whose value has no column, unless the user has chosen the values
}

// pivot binds PIVOT as an aggregate with one filtered call for each cell.
func (b *binder) pivot(p *syntax.Pivot, outer *scope, with *withQuery) query {
	from := b.fromItem(p.From, outer, with)
	e := &exprBinder{binder: b, scope: &scope{columns: from.columns, outer: outer}, with: with, stmt: syntax.Select{At: p.At}, clause: "PIVOT"}
	keys := e.targets(slicesx.Map(p.GroupBy, func(n syntax.Expr) *syntax.Target { return &syntax.Target{Value: n} }))
	on := slicesx.Map(p.On, func(c syntax.PivotColumn) pivotKey { return e.pivotKey(from.rel, c) })
	for _, key := range on {
		from.rel = logical.Where(from.rel, key.checks...)
	}
	cells := pivotCells(on, len(p.Aggregates))
	e.grouping = &grouping{}
	var results []target
	for _, cell := range cells {
		e.cell = cell.conditions
		for _, a := range p.Aggregates {
			name := strings.Join(cell.names, "_")
			if a.Alias != "" || len(p.Aggregates) > 1 {
				name += "_" + cmp.Or(a.Alias, e.defaultName(a.Value))
			}
			results = append(results, target{name, e.bind(a.Value)})
		}
	}
	if len(e.grouping.calls) == 0 {
		fail(p.Aggregates[0].Pos(), "write first(x) to keep a value", "PIVOT needs an aggregate function")
	}
	if p.GroupBy == nil {
		keys = e.otherColumns(p.At, logical.ResultArgs(e.grouping.calls))
	}
	var groupBy []syntax.Expr
	for i := range keys {
		groupBy = append(groupBy, numberAt(i+1, p.Pos()))
	}
	e.windows = &windows{}
	targets := slices.Concat(keys, results)
	rel, above := e.group(groupBy, from.rel, targets)
	rel, columns := compute(rel, slicesx.Map(valuesOfTargets(targets), above)...)
	return resultOf(rel, targets, columns)
}

func pivotCells(keys []pivotKey, aggregates int) []pivotCell {
	cells := []pivotCell{{}}
	for _, key := range keys {
		if len(cells)*len(key.values)*aggregates > MaxPivotColumns {
			fail(key.value.At, "list fewer values", "the pivot has more than %d columns", MaxPivotColumns)
		}
		var longer []pivotCell
		for _, cell := range cells {
			for _, value := range key.values {
				longer = append(longer, pivotCell{
					names:      append(slices.Clip(cell.names), value.name),
					conditions: append(slices.Clip(cell.conditions), same(value.value.At, key.value, value.value)),
				})
			}
		}
		cells = longer
	}
	return cells
}

func (e *exprBinder) pivotKey(rel logical.Relation, on syntax.PivotColumn) pivotKey {
	if on.Values == nil {
		return e.foundValues(rel, on.X)
	}
	return pivotKey{value: e.bind(on.X), values: slicesx.Map(on.Values, e.pivotValue)}
}

func (e *exprBinder) pivotValue(v *syntax.Target) target {
	if name, ok := simpleName(v.Value); ok {
		return target{cmp.Or(v.Alias, name.Spelling), textLiteral(name.Spelling, v.Pos())}
	}
	t := target{v.Alias, e.bind(v.Value)}
	if l, ok := v.Value.(*syntax.Literal); ok && l.Kind == syntax.Null {
		t.name = cmp.Or(t.name, "NULL")
	} else if ok {
		t.name = cmp.Or(t.name, l.Text)
	}
	if t.name == "" || !t.value.Constant {
		fail(v.Pos(), "write a literal, or name a constant with AS", "this value cannot name a column")
	}
	return t
}

// otherColumns returns the columns of * that some values do not read.
func (e *exprBinder) otherColumns(at syntax.At, values []*logical.Expr) []target {
	read := logical.SetOf(logical.ColumnsOf(values...))
	return slices.DeleteFunc(e.targets(syntax.AllColumns(at)), func(t target) bool { return read.Touches(t.value) })
}

// unpivot binds UNPIVOT as a union with one input for each value.
func (b *binder) unpivot(p *syntax.Unpivot, outer *scope, with *withQuery) query {
	at := p.Pos()
	from := b.fromItem(p.From, outer, with)
	e := &exprBinder{binder: b, scope: &scope{columns: from.columns, outer: outer}, with: with, clause: "UNPIVOT"}
	on := e.targets(p.On)
	if len(on) == 0 {
		fail(at, "list the columns", "UNPIVOT has no columns")
	}
	kept := e.otherColumns(p.At, valuesOfTargets(on))
	rows := slicesx.Map(on, func(t target) []target {
		return append(slices.Clip(kept), target{p.NameColumn, textLiteral(t.name, at)}, target{p.ValueColumn, t.value})
	})
	q := stack(at, "UNPIVOT", from.rel, rows)
	if !p.IncludeNulls {
		q.rel = logical.Where(q.rel, not(isNull(logical.ColumnRef(q.outputs[len(kept)+1].column, at))))
	}
	return q
}

// stack returns the given rows for each row of rel.
func stack(at offset, what string, rel logical.Relation, rows [][]target) query {
	u := unionOf(at, what, slices.Repeat([]logical.Relation{rel}, len(rows)), slicesx.Map(rows, valuesOfTargets))
	return resultOf(u, rows[0], u.Columns)
}
