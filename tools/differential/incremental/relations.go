package incremental

import (
	"fmt"
	"slices"
	"strings"
)

// relation is a table, or a query with the columns allColumns.
type relation struct {
	name   string
	sql    string // empty for a table; $1 and $2 stand for the inputs
	inputs []*relation
	key    []string // columns that identify a row, if any are known
	rows   int      // a rough estimate

	// separate makes the relation a step of the pipeline, instead of a subquery.
	separate bool
	step     string // the arguments of an equivalent built-in step, if there is one
	parallel int
}

func (g *generator) relation(depth int) *relation {
	if depth == 0 {
		t := pick(g, g.tables...)
		sql := g.expand("SELECT {a|a|a|id AS a}, b, d, f::float8 AS f, s, t FROM $1")
		r := &relation{name: g.name("r"), sql: sql, inputs: []*relation{{name: t.name}}, rows: g.rows}
		if strings.Contains(sql, "id AS") && !t.keyless {
			r.key = []string{"a"}
		}
		return r
	}
	in := g.relation(depth - 1)
	for {
		r := &relation{name: g.name("r"), inputs: []*relation{in}, rows: in.rows, separate: g.oneIn(3)}
		pick(g, g.filter, g.project, g.aggregate, g.aggregate, g.join, g.join, g.join, g.totalsByDimension, g.subquery, g.subquery, g.distinct, g.setOperation, g.top, g.top, g.window)(r)
		if strings.Contains(r.sql, "$2") {
			r.inputs = append(r.inputs, pick(g, in, g.relation(0), g.relation(g.IntN(depth))))
			r.rows = r.rows * max(r.inputs[1].rows, g.rows) / g.rows
		}
		if g.parallel && g.oneIn(4) {
			r.separate, r.parallel = true, 2+g.IntN(2)
		}
		if r.rows <= 300+3*g.rows {
			return r
		}
	}
}

// condition returns a condition on the table with the given alias.
func (g *generator) condition(alias string) string {
	const simple = "{@.a {<|>=|<>} @.b|@.{a|b|d|f} {>|>|<=|<>} {0|1|2}|@.{a|b|s|t} IS {NOT |NOT |}NULL|@.s {>|<>} 'a'|@.s LIKE 'a%'|@.b {NOT |}IN (0, 2, 3)}"
	return strings.ReplaceAll(g.expand("{%s|%[1]s|(%[1]s {OR|OR|AND} NOT (%[1]s))}", simple), "@", alias)
}

// columns returns n different columns in random order.
func (g *generator) columns(n int) []string {
	names := columnNames()
	g.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:n]
}

func list(items []string) string { return strings.Join(items, ", ") }

// selectList returns a select list with an expression for each of allColumns.
func selectList(expression func(column string) string) string {
	var items []string
	for _, column := range columnNames() {
		items = append(items, expression(column)+" AS "+column)
	}
	return list(items)
}

func (g *generator) filter(r *relation) {
	r.sql, r.key = "SELECT * FROM $1 x WHERE "+g.condition("x"), r.inputs[0].key
}

func (g *generator) project(r *relation) {
	r.sql = g.expand("SELECT {b|a %% 3|coalesce(a, 0)} AS a, {a|a + b|length(s)|CASE WHEN %s THEN b END} AS b, {d|-d|d + a} AS d, "+
		"{f|f * 2} AS f, {s|substring(s, 1, 1)|nullif(s, 'a')} AS s, {t|date_trunc('day', t)} AS t FROM $1 x", g.condition("x"))
}

func (g *generator) aggregate(r *relation) {
	r.key = g.columns(pick(g, 0, 1, 1, 1, 2))
	r.sql = "SELECT " + selectList(func(column string) string {
		filter := pick(g, "", "", "", " FILTER (WHERE "+g.condition("x")+")")
		switch {
		case slices.Contains(r.key, column):
			return column
		case column == "a" || column == "b":
			return g.expand("({count(*)|count({|DISTINCT }x.{a|d|s})|sum({||DISTINCT }x.b)|{min|max}(x.{a|b})}%s)::bigint", filter)
		case column == "d" || column == "f":
			return g.expand("{sum|sum|min|max}(x.%s)%s", column, filter)
		}
		return g.expand("{min|max}(x.%s)%s", column, filter)
	}) + " FROM $1 x"
	switch {
	case len(r.key) == 0:
		r.key = []string{"a"} // There is only one row.
	case g.oneIn(8):
		r.sql, r.key = r.sql+" GROUP BY ROLLUP ("+list(r.key)+")", nil
	default:
		r.sql += g.expand(" GROUP BY %s{||| HAVING count(*) > 1| HAVING sum(x.d) > 3}", list(r.key))
	}
}

func (g *generator) join(r *relation) {
	from := g.expand("{INNER|LEFT|RIGHT|FULL} JOIN $2 y ON x.{a|b} = y.{a|b}{||| AND x.s = y.s| AND x.d < y.d| AND %s| AND %s}", g.condition("x"), g.condition("y"))
	matches := 2
	if g.oneIn(4) { // PostgreSQL has no full join without an equality.
		from = g.expand("{CROSS JOIN $2 y|{INNER|LEFT|RIGHT} JOIN $2 y ON {x.a < y.b|x.a IS NOT DISTINCT FROM y.a|x.a = y.a OR x.b = y.b|x.s = y.s|x.t = y.t|x.d = y.d|x.f = y.f}}")
		matches = g.rows / 2
	}
	r.rows *= matches
	r.sql = "SELECT " + selectList(func(column string) string { return g.expand("{x.%s|y.%[1]s|coalesce(x.%[1]s, y.%[1]s)}", column) }) + " FROM $1 x " + from
}

// totalsByDimension groups one side of a join by a column of the other, so the optimizer can aggregate before the join.
func (g *generator) totalsByDimension(r *relation) {
	r.key = []string{"a"}
	r.sql = g.expand("SELECT y.a, {count(*)|count(x.s)|sum(x.b)}::bigint AS b, {sum|min}(x.d) AS d, max(x.f) AS f, min(x.s) AS s, max(x.t) AS t " +
		"FROM $1 x {INNER|LEFT|RIGHT} JOIN $2 y ON {x.a = y.a|x.a = y.b|x.b < y.a|x.s = y.s|x.d = y.d} GROUP BY y.a")
}

func (g *generator) subquery(r *relation) {
	from := g.expand("FROM $2 y WHERE {y.a = x.a|y.b = x.a AND y.d {<>|>} x.d|y.s = x.s|%s}", g.condition("y"))
	test := g.expand("{{|NOT }EXISTS (SELECT 1 %s)|x.b {|NOT }IN (SELECT y.b %[1]s)|x.d >= {ANY|ALL} (SELECT y.d %[1]s)|x.b {<|=|>=} (SELECT {count(*)|max(y.b)} %[1]s)}", from)
	if g.oneIn(3) {
		r.sql = g.expand("SELECT a, {(SELECT {count(*)|min(y.b)} %s)|CASE WHEN %s THEN 1 ELSE 0 END} AS b, d, f, s, t FROM $1 x", from, test)
		return
	}
	r.sql, r.key = "SELECT * FROM $1 x WHERE "+test, r.inputs[0].key
}

// coarseColumns returns a select list that makes many rows equal.
func (g *generator) coarseColumns() string {
	return g.expand("{a|a %% 2} AS a, {1|b %% 2} AS b, 1.25 AS d, 0.5::float8 AS f, {s|'c'::text} AS s, date_trunc('year', t) AS t")
}

func (g *generator) distinct(r *relation) {
	if g.oneIn(3) {
		r.sql, r.step = "SELECT DISTINCT * FROM $1 x", `"distinct"`
		return
	}
	r.sql, r.key = "SELECT DISTINCT "+g.coarseColumns()+" FROM $1 x", []string{"a", "b", "s", "t"}
}

func (g *generator) setOperation(r *relation) {
	r.sql = g.expand("SELECT %s FROM $1 x {UNION|INTERSECT|EXCEPT}{| ALL} SELECT %[1]s FROM $2 y WHERE %s", pick(g, allColumns, g.coarseColumns(), g.coarseColumns()), g.condition("y"))
}

// orderBy always places the nulls, because the defaults differ.
func (g *generator) orderBy(columns []string) string {
	var terms []string
	for _, column := range columns {
		terms = append(terms, g.expand("x.%s{| DESC} NULLS {LAST|LAST|FIRST}", column))
	}
	return list(terms)
}

// top keeps the first rows. Where ties would make the result ambiguous, it orders by all columns.
func (g *generator) top(r *relation) {
	const ranked = "SELECT " + allColumns + " FROM (SELECT *, %s() OVER (PARTITION BY %s ORDER BY %s) AS place FROM $1 x) x WHERE place <= %d"
	columns, n := g.columns(len(columnNames())), 1+g.IntN(3)
	key, rest := columns[0], columns[1:]
	r.key = r.inputs[0].key
	switch g.IntN(4) {
	case 0:
		r.sql = g.expand("SELECT * FROM $1 x ORDER BY %s LIMIT {1|3|10}{||| OFFSET 2}", g.orderBy(columns))
	case 1: // the latest row of a key
		r.sql, r.key = fmt.Sprintf("SELECT DISTINCT ON (x.%s) * FROM $1 x ORDER BY x.%[1]s, %s", key, g.orderBy(rest)), []string{key}
	case 2:
		r.sql = fmt.Sprintf(ranked, pick(g, "rank", "dense_rank"), key, g.orderBy(rest[:1]), n)
	default:
		r.sql = fmt.Sprintf(ranked, "row_number", key, rest[0]+" DESC NULLS LAST, "+list(rest[1:]), n)
		r.step = fmt.Sprintf(`"top", n=%d, key=[%s], by=["-%s", %s]`, n, key, rest[0], list(rest[1:]))
	}
}

func (g *generator) window(r *relation) {
	columns := g.columns(len(columnNames()))
	r.sql = g.expand("SELECT a, ({{row_number()|lag(x.b)|lead(x.a)} OVER (PARTITION BY x.%s ORDER BY %s)|"+
		"{rank()|count(*)|sum(x.b)|max(x.a)} OVER ({PARTITION BY x.%[1]s|{|PARTITION BY x.%[1]s }ORDER BY %[3]s})})::bigint AS b, d, f, s, t FROM $1 x",
		columns[0], g.orderBy(columns[1:]), g.orderBy(columns[1:2]))
}

// statistics returns an aggregate whose column f is inexact, so it must not be the input of another relation.
func (g *generator) statistics(in *relation) *relation {
	sql := g.expand("SELECT a, count(*) AS b, sum(x.d) AS d, ({{avg|var_pop|stddev_samp}(x.{b|d|f})|percentile_{cont|disc}(0.5) WITHIN GROUP (ORDER BY x.f)})::float8 AS f, " +
		"{min(x.s)|string_agg(substring(x.s, 1, 2), ',' ORDER BY x.s)} AS s, max(x.t) AS t FROM $1 x GROUP BY a")
	return &relation{name: g.name("r"), sql: sql, inputs: []*relation{in}, key: []string{"a"}}
}
