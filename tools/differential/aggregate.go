package differential

import (
	"fmt"
	"slices"
	"strings"
)

// aggregateForm describes a function of the aggregate step. In the templates, {0} is the function's argument.
type aggregateForm struct {
	argKinds       string // accepted argument kinds, one letter each
	dsl, sql       string
	resultKind     kind // result kind; 0 means the argument's type
	orderDependent bool // the result depends on row order
	inexact        bool // the order of additions affects the last digits
	notInPivot     bool // a null argument does not exclude the row
}

// deviation is the SQL for stddev. It yields NaN where DuckDB's stddev_samp would raise an error.
const deviation = "CASE WHEN count({0}) < 2 OR bool_and(isfinite({0}::DOUBLE)) THEN stddev_samp({0}::DOUBLE) FILTER (abs({0}::DOUBLE) < 1e150) ELSE 'nan'::DOUBLE END"

// correlation is the SQL for corr. It filters out values for which the result is unspecified.
const (
	correlation = "CASE WHEN count({0}::DOUBLE + {1}) > 1 THEN finite(corr({0}::DOUBLE, {1}::DOUBLE) FILTER (" + moderate + ")) END"
	moderate    = "({0} = 0 OR abs({0}::DOUBLE) BETWEEN 1e-3 AND 1e5) AND abs({1}::DOUBLE) < 1e5"
)

// small selects the values for which DuckDB computes a variance accurately.
const small = "abs({0}::DOUBLE) < 1e4"

var aggregateForms = []aggregateForm{
	{argKinds: "i", dsl: "count()", sql: "count(*)", resultKind: integer},
	{argKinds: "ifdsbt", dsl: "count({0})", sql: "count({0})", resultKind: integer},
	{argKinds: "if", dsl: "corr({0}, {1})", sql: correlation, resultKind: float, inexact: true},
	{argKinds: "ifdsbt", dsl: "count_distinct({0})", sql: "count(DISTINCT {0})", resultKind: integer},
	{argKinds: "id", dsl: "sum({0})", sql: "sum({0})"},
	{argKinds: "id", dsl: "sum({0})", sql: "sum({0})"},
	{argKinds: "f", dsl: "sum({0})", sql: "sum({0})", inexact: true},
	{argKinds: "ifd", dsl: "mean({0})", sql: "avg({0}::DOUBLE)", resultKind: float, inexact: true},
	{argKinds: "ifdst", dsl: "min({0})", sql: "min({0})"},
	{argKinds: "ifdst", dsl: "max({0})", sql: "max({0})"},
	{argKinds: "ifdsbt", dsl: "first({0})", sql: "arg_min({0}, _order)", orderDependent: true},
	{argKinds: "ifdsbt", dsl: "last({0})", sql: "arg_max({0}, _order)", orderDependent: true},
	{argKinds: "ifd", dsl: "median({0})", sql: "median({0}::DOUBLE)", resultKind: float, inexact: true},
	{argKinds: "ifd", dsl: "percentile({0}, 0.9)", sql: "quantile_cont({0}::DOUBLE, 0.9)", resultKind: float, inexact: true},
	{argKinds: "ifd", dsl: "stddev({0})", sql: deviation, resultKind: float, inexact: true},
	{argKinds: "if", dsl: "stddev_pop({0})", sql: "stddev_pop({0}::DOUBLE) FILTER (" + small + ")", resultKind: float, inexact: true},
	{argKinds: "if", dsl: "variance({0})", sql: "var_samp({0}::DOUBLE) FILTER (" + small + ")", resultKind: float, inexact: true},
	{argKinds: "if", dsl: "variance_pop({0})", sql: "var_pop({0}::DOUBLE) FILTER (" + small + ")", resultKind: float, inexact: true},
	{argKinds: "i", dsl: "covariance({0}, {1} % 10)", sql: "covar_samp({0}, {1} % 10) FILTER (" + small + ")", resultKind: float, inexact: true},
	{argKinds: "i", dsl: "covariance_pop({0}, {1} % 10)", sql: "covar_pop({0}, {1} % 10) FILTER (" + small + ")", resultKind: float, inexact: true},
	{argKinds: "b", dsl: "count_if({0})", sql: "count(*) FILTER ({0})", resultKind: integer},
	{argKinds: "ifdsbt", dsl: "count_distinct({0}, {1})", sql: "count(DISTINCT ({0}, {1}))", resultKind: integer, notInPivot: true},
	{argKinds: "ifdsbt", dsl: "count({0}) * 2 - count()", sql: "count({0}) * 2 - count(*)", resultKind: integer, notInPivot: true},
	{argKinds: "id", dsl: "sum({0}, distinct=true)", sql: "sum(DISTINCT {0})"},
	{argKinds: "idst", dsl: "percentile_disc({0}, 0.25)", sql: "quantile_disc({0}, 0.25)"},
	{argKinds: "b", dsl: "mode({0}, by={0})", sql: "avg({0}::INTEGER) > 0.5"},
	{argKinds: "idsbt", dsl: "min_by({0}, {1})", sql: "first({0} ORDER BY {1}, _order) FILTER ({0} IS NOT NULL AND {1} IS NOT NULL)", orderDependent: true},
	{argKinds: "idsbt", dsl: "max_by({0}, {1})", sql: "first({0} ORDER BY {1} DESC, _order) FILTER ({0} IS NOT NULL AND {1} IS NOT NULL)", orderDependent: true},
	{argKinds: "s", dsl: "string_agg({0}, '+', by=-({1}))", sql: "string_agg({0}, '+' ORDER BY {1} DESC NULLS LAST, _order)", orderDependent: true},
	{argKinds: "s", dsl: "list({0})", sql: "coalesce(list({0} ORDER BY _order) FILTER ({0} IS NOT NULL), [])", resultKind: textList, orderDependent: true},
}

// unspecifiedWhen returns the SQL condition under which the docs allow more than one result for a group.
func (f aggregateForm) unspecifiedWhen(k kind) string {
	// Rounding errors grow with the largest input value, regardless of the magnitude of the result.
	const largest = "max(abs({0}::DOUBLE)) FILTER (isfinite({0}::DOUBLE))"
	switch {
	case f.sql == correlation:
		return "NOT bool_and(" + moderate + ") AND count({0}::DOUBLE + {1}) > 1"
	case strings.Contains(f.sql, small):
		return "NOT bool_and(" + small + ")"
	case strings.HasPrefix(f.dsl, "median"), strings.HasPrefix(f.dsl, "percentile("): // interpolation between infinite values
		return fmt.Sprintf("max(abs({0}::DOUBLE)) FILTER (NOT isnan({0}::DOUBLE)) > least(1e5 * greatest(abs(%s), 1), 1e150) AND count({0}) > 1", f.sql)
	case f.inexact:
		return fmt.Sprintf("%s > least(1e5 * greatest(abs(%s), 1), 1e150) AND count({0}) > 1", largest, f.sql)
	case k == float && f.resultKind == 0 && !f.orderDependent: // 0 and -0 compare equal
		return f.sql + " = 0 AND bool_or({0} = 0 AND signbit({0})) AND bool_or({0} = 0 AND NOT signbit({0}))"
	}
	return ""
}

// column returns the result column for an argument of the given type.
func (f aggregateForm) column(name string, argument valueType) column {
	if f.resultKind != 0 {
		argument = valueType{kind: f.resultKind}
	}
	argument.inexact = f.inexact
	return column{name: name, valueType: argument}
}

// sumOverflow returns the caveat that an exact sum may overflow and fail the run.
func sumOverflow(sum column) caveat {
	if sum.kind == decimal {
		return caveat{noteMayFail, exceedsDigits(sum.name, sum.scale, wideDigits)}
	}
	return caveat{noteMayFail, sum.name + " NOT BETWEEN -9223372036854775808 AND 9223372036854775807"}
}

func aggregate(t *trial, d partRand, name string, in stream) stream {
	g := newGrouping(d, name, in)
	add := func(d partRand, name string) {
		f, args := g.pick(d, pick(d, 0, 0, 1, 2))
		g.args = append(g.args, name+`="`+fill(f.dsl, args, func(x term) string { return x.dsl })+`"`)
		g.add(name, f, args)
	}
	add(d.fork(), name+"_0")
	for i, d := range d.parts(1, 4) {
		add(d, fmt.Sprint(name, "_", i+1))
	}
	if g.rollup = len(g.key) > 0 && d.oneIn(5); g.rollup {
		level := "grouping(" + list(g.key) + ")"
		for i := range g.key {
			g.out.columns[i].nullable = true
		}
		g.args = append(g.args, "subtotals=rollup", name+`_level="`+level+`"`)
		g.add(name+"_level", aggregateForm{sql: level, resultKind: integer}, []term{constant(integer, "1", "1")})
		g.out.rows = g.out.rows*len(g.key) + 1
	}
	return g.finish(t, "aggregate")
}

func pivot(t *trial, d partRand, name string, in stream) stream {
	g, values := newGrouping(d, name, in), []string{"a", "b", "ab"}
	pivotColumn, ok := d.column(in.columnsOfKind(string(text)))
	if !ok || slices.ContainsFunc(values, func(v string) bool { return slices.Contains(g.key, v) }) {
		return in
	}
	f, args := g.pick(d, pick(d, 0, 0, 1))
	if f.notInPivot {
		return in
	}
	g.args = append(g.args, "column="+pivotColumn.name, "values=["+list(values)+"]", `value="`+fill(f.dsl, args, func(x term) string { return x.dsl })+`"`)
	f.sql = strings.Replace(f.sql, "count(*)", "count({0})", 1)
	for _, value := range values {
		chosen, x := fmt.Sprintf("(%s = '%s')", pivotColumn.name, value), args[0]
		if !strings.Contains(f.dsl, "{0}") {
			x = constant(integer, "1", "1")
		}
		x.value, x.rejects = "CASE WHEN "+chosen+" THEN "+x.value+" END", rejectsIf(chosen, x.rejects)
		g.add(value, f, append([]term{x}, args[1:]...))
	}
	return g.finish(t, "pivot")
}

// grouping accumulates the arguments and SQL of a step that groups rows.
type grouping struct {
	in, out                  stream
	key, args                []string // the step's key columns and arguments
	arguments, rejects       []string // per-row SQL expressions
	results                  []string // per-group SQL expressions
	rowCaveats, groupCaveats []caveat
	rollup                   bool
	values                   map[string]string
}

func newGrouping(d partRand, name string, in stream) *grouping {
	g := &grouping{in: in, out: in.copyAs(name), values: map[string]string{}}
	g.out.columns = d.columns(in.columnsOfKind(keys), pick(d, 1, 2, 3))
	if d.oneIn(4) {
		g.out.columns = nil
	}
	g.key = names(g.out.columns)
	g.args = []string{"key=[" + list(g.key) + "]"}
	return g
}

// pick chooses a function and generates its arguments. It always returns at least one argument.
func (g *grouping) pick(d partRand, depth int) (aggregateForm, []term) {
	f := pick(d, slices.DeleteFunc(slices.Clone(aggregateForms), func(f aggregateForm) bool { return f.orderDependent && g.in.unordered })...)
	if !strings.Contains(f.dsl, "{0}") {
		depth = 0
	}
	s, k := scope{g.in, true}, kind(pick(d, []byte(f.argKinds)...))
	if c, ok := d.column(g.in.columnsOfKind(f.argKinds)); ok && depth == 0 {
		k = c.kind
	}
	args := []term{s.term(d, k, depth)}
	if strings.Contains(f.dsl, "{1}") { // plain operands only: one argument may not be evaluated when the other is null
		args = []term{s.term(d, k, 0), s.term(d, integer, 0)}
	}
	return f, args
}

// add adds a result column.
func (g *grouping) add(name string, f aggregateForm, args []term) {
	var columns []term
	for i, x := range args {
		columns = append(columns, term{value: fmt.Sprint(name, "_argument", i)})
		g.arguments, g.rowCaveats = append(g.arguments, x.value+" AS "+columns[i].value), append(g.rowCaveats, x.caveats...)
	}
	x, c := args[0], f.column(name, args[0].valueType)
	g.out.put(c)
	g.results, g.values[name] = append(g.results, fillSQL(f.sql, columns)+" AS "+name), name
	if when := f.unspecifiedWhen(x.kind); when != "" {
		g.results, g.groupCaveats = append(g.results, fillSQL(when, columns)+" AS "+name+"_open"), append(g.groupCaveats, unspecifiedIf(name+"_open"))
	}
	switch {
	case strings.HasPrefix(f.dsl, "sum") && !f.inexact: // an error in the argument rejects the row or fails the run, depending on the error
		g.rowCaveats, g.groupCaveats = append(g.rowCaveats, unspecifiedIf(x.rejects)), append(g.groupCaveats, sumOverflow(c))
	case x.rejects != "":
		g.rejects, g.rowCaveats = append(g.rejects, x.rejects), append(g.rowCaveats, scope{g.in, true}.nullShortCircuit(x))
	}
}

func (g *grouping) finish(t *trial, step string) stream {
	name := g.out.name
	t.step(step, name, g.in.name, g.args...)
	groups, order := "HAVING count(*) > 0", "coalesce(min(_order), 0)"
	if g.rollup {
		groups = fmt.Sprintf("GROUP BY ROLLUP (%s) %s OR %t", list(g.key), groups, t.sqlNulls)
		order = "(row_number() OVER (ORDER BY grouping(" + list(g.key) + "), min(_order)))::HUGEINT"
	} else if len(g.key) > 0 {
		groups = "GROUP BY " + list(g.key)
	} else if t.sqlNulls {
		groups = ""
	}
	rows := t.checked(name, g.in.name, g.arguments, g.rejects, g.rowCaveats)
	t.table(name+"_groups", "SELECT %s AS _order, %s FROM %s %s", order, list(slices.Concat(g.key, g.results)), rows, groups)
	return t.project(g.out, t.checked(name, name+"_groups", nil, nil, g.groupCaveats), g.values)
}
