package sql

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// describe binds DESCRIBE or SUMMARIZE, which have a row for each column of a query.
func (b *binder) describe(d *syntax.Describe, outer *scope, with *withQuery) query {
	at := d.Pos()
	q := b.query(d.Query, outer, with)
	if logical.IsUnbounded(q.rel) {
		refuse(at, "remove follow= from the source", "describing an unbounded stream")
	}
	g := &grouping{}
	rowCount := g.add(at, count())
	var rows [][]target
	for _, o := range q.outputs {
		row := []target{{"column_name", textLiteral(o.name, at)}, {"column_type", textLiteral(sqlTypeName(declaredType(logical.ColumnRef(o.column, at))), at)}}
		if d.Summary {
			row = append(row, b.summarize(d.At, o.column, g, rowCount)...)
		} else {
			row = append(row, target{"null", textLiteral(map[bool]string{true: "YES", false: "NO"}[o.column.Nullable], at)})
		}
		rows = append(rows, row)
	}
	if !d.Summary { // The query stays in the plan, because every source needs a reader.
		q.rel = logical.Where(q.rel, boolLiteral(false, at))
	}
	numbers := b.series(at, int64(len(rows)))
	var values []*logical.Expr
	for i := range rows[0] {
		values = append(values, pick(logical.ColumnRef(numbers.Number, at), 0, slicesx.Map(rows, func(row []target) *logical.Expr { return row[i].value })))
	}
	rel := logical.NewJoin(at, logical.InnerJoin, numbers, &logical.Aggregate{In: q.rel, Calls: g.calls, At: at})
	rel, columns := logical.Extend(&logical.Order{In: rel, Keys: []logical.SortKey{{Column: numbers.Number}}, At: at}, values...)
	return resultOf(rel, rows[0], columns)
}

// summarize returns the statistics of a column under DuckDB's names, and adds their aggregates to g.
func (b *binder) summarize(place syntax.At, c *logical.Column, g *grouping, rows *logical.Expr) []target {
	at := place.Pos()
	e := &exprBinder{binder: b, scope: &scope{columns: []namedColumn{{name: "x", column: c}}}, grouping: g}
	x := &syntax.Name{At: place, Path: []syntax.Ident{{Name: "x", Spelling: "x"}}}
	statistic := func(applies bool, name string, args ...syntax.Expr) *logical.Expr {
		if !applies {
			return null(types.Text, at)
		}
		return cast(at, e.bind(&syntax.Call{At: place, Name: name, Args: args}), types.Text)
	}
	quantile := func(fraction string) *logical.Expr {
		return statistic(c.Type.IsNumber() || c.Type.HasDate(), "quantile_disc", x, &syntax.Literal{At: place, Kind: syntax.Number, Text: fraction})
	}
	isOrdered := needsKey(c.Type) || !logical.IsJSON(c.Type) && sortsAsText(c.Type)
	var ordered syntax.Expr = x
	if c.Type == types.Text { // The summary shows the type, so the compiler need not ask whether such text stands for numbers.
		ordered = &syntax.Binary{At: place, Op: "||", Left: x, Right: &syntax.Literal{At: place, Kind: syntax.String}}
	}
	distinct := count(asKey(keyOf(logical.ColumnRef(c, at))))
	distinct.Function = "count_distinct"
	nulls := arithmetic(at, "-", rows, g.add(at, count(logical.ColumnRef(c, at))))
	percentage := arithmetic(at, "/", arithmetic(at, "*", nulls, logical.IntLiteral(100, at)), nullIfZero(rows))
	return []target{
		{"min", statistic(isOrdered, "min", ordered)},
		{"max", statistic(isOrdered, "max", ordered)},
		{"approx_unique", g.add(at, distinct)},
		{"avg", statistic(c.Type.IsNumber(), "avg", x)},
		{"std", statistic(c.Type.IsNumber(), "stddev", x)},
		{"q25", quantile("0.25")},
		{"q50", quantile("0.5")},
		{"q75", quantile("0.75")},
		{"count", rows},
		{"null_percentage", cast(at, percentage, types.Decimal(plan.MaxDigits, 2))},
	}
}
