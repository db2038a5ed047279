package differential

import (
	"fmt"
	"slices"
	"strings"
)

// ordering is a list of columns to sort by.
type ordering struct{ dsl, sql []string }

func orderBy(d partRand, columns []column) ordering {
	var o ordering
	for _, c := range columns {
		direction, key := pick(d, [2]string{"", "ASC"}, [2]string{"-", "DESC"}), c.name
		if c.kind == float { // sort by an expression: DuckDB would otherwise return the sort key as the column, which loses the sign of zero
			o.sql, key = append(o.sql, "isnan("+c.name+") NULLS LAST"), c.name+" + 0"
		}
		o.dsl, o.sql = append(o.dsl, `"`+direction[0]+c.name+`"`), append(o.sql, key+" "+direction[1]+" NULLS LAST")
	}
	return o
}

// sorted returns a subquery that sorts the rows stably and adds extraColumns.
func sorted(from string, order []string, extraColumns ...string) string {
	number := fmt.Sprintf("* REPLACE ((row_number() OVER (ORDER BY %s))::HUGEINT AS _order)", list(append(slices.Clone(order), "_order")))
	return fmt.Sprintf("(SELECT %s FROM %s)", list(append([]string{number}, extraColumns...)), from)
}

func sortRows(t *trial, d partRand, name string, in stream) stream {
	order := orderBy(d, d.columns(in.columnsOfKind(sortable), 3))
	if len(order.dsl) == 0 {
		return in
	}
	t.step("sort", name, in.name, "by=["+list(order.dsl)+"]")
	t.table(name, "FROM %s", sorted(in.name, order.sql))
	if d, ok := d.part(); ok && d.oneIn(3) { // the planner fuses this limit with the sort
		return limit(t, d, name+"_top", in.copyAs(name))
	}
	return in.copyAs(name)
}

func limit(t *trial, d partRand, name string, in stream) stream {
	if in.unordered {
		return in
	}
	n := pick(d, 1, 2, 5, 100, 2049)
	t.step("limit", name, in.name, fmt.Sprint("n=", n))
	t.table(name, "FROM %s ORDER BY _order LIMIT %d", in.name, n)
	return in.copyAs(name)
}

// partitions picks the key= and by= arguments of a step that sorts by both. It returns the arguments, the SQL
// PARTITION BY clause and the row order.
func partitions(d partRand, in stream) (args []string, partition string, order []string) {
	key := names(d.columns(in.columnsOfKind(keys), 2))
	if d.oneIn(4) || len(key) == 0 {
		key = nil
	} else {
		args, partition = []string{"key=[" + list(key) + "]"}, "PARTITION BY "+list(key)
	}
	sortKeys := orderBy(d, d.columns(slices.DeleteFunc(in.columnsOfKind(sortable), func(c column) bool { return slices.Contains(key, c.name) }), 2))
	if len(sortKeys.dsl) == 0 || in.unordered {
		return nil, "", nil
	}
	return append(args, "by=["+list(sortKeys.dsl)+"]"), partition, append(key, sortKeys.sql...)
}

func top(t *trial, d partRand, name string, in stream) stream {
	args, partition, order := partitions(d, in)
	if args == nil {
		return in
	}
	n := pick(d, 1, 2, 3, 1000)
	t.step("top", name, in.name, append(args, fmt.Sprint("n=", n))...)
	t.table(name, "FROM %s QUALIFY row_number() OVER (%s ORDER BY _order) <= %d", sorted(in.name, order), partition, n)
	return in.copyAs(name)
}

// windowForms lists the functions of the window step. In the SQL, {rows} is a window in row order, {peers} is a
// window in which equal rows are peers, and {frame} is the frame of the step's aggregates.
var windowForms = []aggregateForm{
	{argKinds: "i", dsl: "row_number()", sql: "row_number() OVER ({rows})", resultKind: integer},
	{argKinds: "i", dsl: "rank()", sql: "rank() OVER ({peers})", resultKind: integer},
	{argKinds: "i", dsl: "dense_rank()", sql: "dense_rank() OVER ({peers})", resultKind: integer},
	{argKinds: "ifdsbtl", dsl: "lag({0})", sql: "lag({0}) OVER ({rows})"},
	{argKinds: "ifdsbtl", dsl: "lead({0}, 3)", sql: "lead({0}, 3) OVER ({rows})"},
	{argKinds: "i", dsl: "ntile(3)", sql: "ntile(3) OVER ({rows})", resultKind: integer},
	{argKinds: "i", dsl: "percent_rank()", sql: "percent_rank() OVER ({peers})", resultKind: float},
	{argKinds: "i", dsl: "cume_dist()", sql: "cume_dist() OVER ({peers})", resultKind: float},
	{argKinds: "fsbt", dsl: "lag({0}, 2, {0})", sql: "lag({0}, 2, {0}) OVER ({rows})"},
	{argKinds: "ifdsbt", dsl: "nth_value({0}, 2, rows=[-2, 1])", sql: "nth_value({0}, 2) OVER ({rows} ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING)"},
	{argKinds: "id", dsl: "sum({0}, groups=[-1, 2], exclude=ties)", sql: "sum({0}) OVER ({peers} GROUPS BETWEEN 1 PRECEDING AND 2 FOLLOWING EXCLUDE TIES)"},
	{argKinds: "idst", dsl: "max({0}, rows=[2, unbounded])", sql: "max({0}) OVER ({rows} ROWS BETWEEN 2 FOLLOWING AND UNBOUNDED FOLLOWING)"},
	{argKinds: "idsbt", dsl: "count_distinct({0})", sql: "count(DISTINCT {0}) OVER ({frame})", resultKind: integer},
	{argKinds: "idst", dsl: "percentile_disc({0}, 0.75)", sql: "quantile_disc({0}, 0.75) OVER ({frame})"},
	{argKinds: "id", dsl: "median({0})", sql: "median({0}::DOUBLE) OVER ({frame})", resultKind: float, inexact: true},
	{argKinds: "i", dsl: "count()", sql: "count(*) OVER ({frame})", resultKind: integer},
	{argKinds: "ifdsbt", dsl: "count({0})", sql: "count({0}) OVER ({frame})", resultKind: integer},
	{argKinds: "id", dsl: "sum({0})", sql: "sum({0}) OVER ({frame})"},
	{argKinds: "f", dsl: "sum({0})", sql: "sum({0}) OVER ({frame})", inexact: true},
	{argKinds: "ifd", dsl: "mean({0})", sql: "avg({0}::DOUBLE) OVER ({frame})", resultKind: float, inexact: true},
	{argKinds: "ifdst", dsl: "min({0})", sql: "min({0}) OVER ({frame})"},
	{argKinds: "ifdst", dsl: "max({0})", sql: "max({0}) OVER ({frame})"},
	{argKinds: "ifdsbt", dsl: "first({0})", sql: "arg_min({0}, _order) OVER ({frame})"},
	{argKinds: "ifdsbt", dsl: "last({0})", sql: "arg_max({0}, _order) OVER ({frame})"},
}

func window(t *trial, d partRand, name string, in stream) stream {
	args, partition, order := partitions(d, in)
	if args == nil {
		return in
	}
	rows, peers := partition+" ORDER BY _order", partition+" ORDER BY _peer"
	frame := peers
	if n := pick(d, 1, 2, 3, 100); d.oneIn(2) {
		args, frame = append(args, fmt.Sprint("rows=", n)), fmt.Sprintf("%s ROWS %d PRECEDING", rows, n-1)
	}
	out, values := in.copyAs(name), map[string]string{}
	var results []string
	var caveats []caveat
	for i, d := range d.parts(1, 3) {
		f := pick(d, windowForms...)
		x, ok := d.column(in.columnsOfKind(f.argKinds))
		if !ok {
			continue
		}
		c := f.column(fmt.Sprint(name, "_", i), x.valueType)
		fill := strings.NewReplacer("{0}", x.name, "{rows}", rows, "{peers}", peers, "{frame}", frame)
		args, results, values[c.name] = append(args, c.name+`="`+fill.Replace(f.dsl)+`"`), append(results, fill.Replace(f.sql)+" AS "+c.name), c.name
		switch function, _, _ := strings.Cut(f.dsl, "("); {
		case f.inexact:
			caveats = append(caveats, unspecifiedIf(fill.Replace("isfinite({0}::DOUBLE) AND abs({0}::DOUBLE) > 1e6")))
		case function == "sum":
			caveats = append(caveats, sumOverflow(c))
		case x.kind == float && (function == "min" || function == "max"): // 0 and -0 compare equal
			c.inexact = true
		}
		out.put(c)
	}
	if len(results) == 0 {
		return in
	}
	t.step("window", name, in.name, args...)
	t.table(name+"_results", "SELECT *, %s FROM %s", list(results), sorted(in.name, order, "dense_rank() OVER (ORDER BY "+list(order)+") AS _peer"))
	return t.project(out, t.checked(name, name+"_results", nil, nil, caveats), values)
}
