package differential

import (
	"fmt"
	"slices"
	"strings"
)

// aggregateForm is a function of the step aggregate. {0} is its argument.
type aggregateForm struct {
	takes    string // kinds
	dsl, sql string
	gives    kind // 0 is the type of the argument
	inOrder  bool // the result depends on the order of the rows
	inexact  bool // the order of additions changes the last digits
}

// deviation is NaN where DuckDB's own raises an error.
const deviation = "CASE WHEN count({0}) < 2 OR bool_and(isfinite({0}::DOUBLE)) THEN stddev_samp({0}::DOUBLE) FILTER (abs({0}::DOUBLE) < 1e150) ELSE 'nan'::DOUBLE END"

// correlation leaves out the values for which its result is open.
const (
	correlation = "CASE WHEN count({0}::DOUBLE + {1}) > 1 THEN finite(corr({0}::DOUBLE, {1}::DOUBLE) FILTER (" + moderate + ")) END"
	moderate    = "({0} = 0 OR abs({0}::DOUBLE) BETWEEN 1e-3 AND 1e5) AND abs({1}::DOUBLE) < 1e5"
)

var aggregateForms = []aggregateForm{
	{takes: "i", dsl: "count()", sql: "count(*)", gives: integer},
	{takes: "ifdsbt", dsl: "count({0})", sql: "count({0})", gives: integer},
	{takes: "if", dsl: "corr({0}, {1})", sql: correlation, gives: float, inexact: true},
	{takes: "ifdsbt", dsl: "count_distinct({0})", sql: "count(DISTINCT {0})", gives: integer},
	{takes: "id", dsl: "sum({0})", sql: "sum({0})"},
	{takes: "id", dsl: "sum({0})", sql: "sum({0})"},
	{takes: "f", dsl: "sum({0})", sql: "sum({0})", inexact: true},
	{takes: "ifd", dsl: "mean({0})", sql: "avg({0}::DOUBLE)", gives: float, inexact: true},
	{takes: "ifdst", dsl: "min({0})", sql: "min({0})"},
	{takes: "ifdst", dsl: "max({0})", sql: "max({0})"},
	{takes: "ifdsbt", dsl: "first({0})", sql: "arg_min({0}, _order)", inOrder: true},
	{takes: "ifdsbt", dsl: "last({0})", sql: "arg_max({0}, _order)", inOrder: true},
	{takes: "ifd", dsl: "median({0})", sql: "median({0}::DOUBLE)", gives: float, inexact: true},
	{takes: "ifd", dsl: "percentile({0}, 0.9)", sql: "quantile_cont({0}::DOUBLE, 0.9)", gives: float, inexact: true},
	{takes: "ifd", dsl: "stddev({0})", sql: deviation, gives: float, inexact: true},
	{takes: "s", dsl: "list({0})", sql: "coalesce(list({0} ORDER BY _order) FILTER ({0} IS NOT NULL), [])", gives: texts, inOrder: true},
}

// openResult returns the condition under which the docs allow several results for a group.
func (f aggregateForm) openResult(k kind) string {
	// Rounding errors grow with the largest value, whatever the size of the result is.
	const largest = "max(abs({0}::DOUBLE)) FILTER (isfinite({0}::DOUBLE))"
	switch {
	case f.sql == correlation:
		return "NOT bool_and(" + moderate + ") AND count({0}::DOUBLE + {1}) > 1"
	case strings.HasPrefix(f.dsl, "median"), strings.HasPrefix(f.dsl, "percentile"): // what lies between infinite values
		return fmt.Sprintf("max(abs({0}::DOUBLE)) FILTER (NOT isnan({0}::DOUBLE)) > least(1e5 * greatest(abs(%s), 1), 1e150) AND count({0}) > 1", f.sql)
	case f.inexact:
		return fmt.Sprintf("%s > least(1e5 * greatest(abs(%s), 1), 1e150) AND count({0}) > 1", largest, f.sql)
	case k == float && f.gives == 0 && !f.inOrder: // zero and minus zero are equal
		return f.sql + " = 0 AND bool_or({0} = 0 AND signbit({0})) AND bool_or({0} = 0 AND NOT signbit({0}))"
	}
	return ""
}

// column returns the column for the result, whose argument has a type.
func (f aggregateForm) column(name string, argument valueType) column {
	if f.gives != 0 {
		argument = valueType{kind: f.gives}
	}
	argument.inexact = f.inexact
	return column{name: name, valueType: argument}
}

// tooLarge is the caveat of an exact sum.
func tooLarge(sum column) caveat {
	if sum.kind == decimal {
		return caveat{noteMayFail, beyond(sum.name, sum.scale, wideDigits)}
	}
	return caveat{noteMayFail, sum.name + " NOT BETWEEN -9223372036854775808 AND 9223372036854775807"}
}

func aggregate(t *trial, d dice, name string, in stream) stream {
	g := newGrouping(d, name, in)
	add := func(d dice, name string) {
		f, args := g.pick(d, pick(d, 0, 0, 1, 2))
		g.args = append(g.args, name+`="`+fill(f.dsl, args, func(x term) string { return x.dsl })+`"`)
		g.add(name, f, args)
	}
	add(d.fork(), name+"_0")
	for i, d := range d.parts(1, 4) {
		add(d, fmt.Sprint(name, "_", i+1))
	}
	return g.finish(t, "aggregate")
}

func pivot(t *trial, d dice, name string, in stream) stream {
	g, values := newGrouping(d, name, in), []string{"a", "b", "ab"}
	by, ok := d.column(in.where(string(text)))
	if !ok || slices.ContainsFunc(values, func(v string) bool { return slices.Contains(g.key, v) }) {
		return in
	}
	f, args := g.pick(d, pick(d, 0, 0, 1))
	g.args = append(g.args, "column="+by.name, "values=["+list(values)+"]", `value="`+fill(f.dsl, args, func(x term) string { return x.dsl })+`"`)
	f.sql = strings.Replace(f.sql, "count(*)", "count({0})", 1)
	for _, value := range values {
		chosen, x := fmt.Sprintf("(%s = '%s')", by.name, value), args[0]
		if !strings.Contains(f.dsl, "{0}") {
			x = constant(integer, "1", "1")
		}
		x.value, x.rejects = "CASE WHEN "+chosen+" THEN "+x.value+" END", when(chosen, x.rejects)
		g.add(value, f, append([]term{x}, args[1:]...))
	}
	return g.finish(t, "pivot")
}

// grouping collects the parts of a step that makes groups.
type grouping struct {
	in, out            stream
	key, args          []string // of the step
	arguments, rejects []string // SQL about rows
	results            []string // SQL about groups
	ofRows, ofGroups   []caveat
	values             map[string]string
}

func newGrouping(d dice, name string, in stream) *grouping {
	g := &grouping{in: in, out: in.next(name), values: map[string]string{}}
	if g.out.columns = d.columns(in.where(keys), pick(d, 1, 2, 3)); d.oneIn(4) {
		g.out.columns = nil
	}
	g.key = names(g.out.columns)
	g.args = []string{"key=[" + list(g.key) + "]"}
	return g
}

// pick chooses a function and its arguments, of which there is at least one.
func (g *grouping) pick(d dice, depth int) (aggregateForm, []term) {
	f := pick(d, slices.DeleteFunc(slices.Clone(aggregateForms), func(f aggregateForm) bool { return f.inOrder && g.in.mixed })...)
	if !strings.Contains(f.dsl, "{0}") {
		depth = 0
	}
	s, k := scope{g.in, true}, kind(pick(d, []byte(f.takes)...))
	if c, ok := d.column(g.in.where(f.takes)); ok && depth == 0 {
		k = c.kind
	}
	args := []term{s.term(d, k, depth)}
	if strings.Contains(f.dsl, "{1}") { // which is not calculated where the first is null, or the other way round
		args = []term{s.term(d, k, 0), s.term(d, integer, 0)}
	}
	return f, args
}

// add adds a result.
func (g *grouping) add(name string, f aggregateForm, args []term) {
	var columns []term
	for i, x := range args {
		columns = append(columns, term{value: fmt.Sprint(name, "_argument", i)})
		g.arguments, g.ofRows = append(g.arguments, x.value+" AS "+columns[i].value), append(g.ofRows, x.caveats...)
	}
	x, c := args[0], f.column(name, args[0].valueType)
	g.out.put(c)
	g.results, g.values[name] = append(g.results, fillSQL(f.sql, columns)+" AS "+name), name
	if when := f.openResult(x.kind); when != "" {
		g.results, g.ofGroups = append(g.results, fillSQL(when, columns)+" AS "+name+"_open"), append(g.ofGroups, open(name+"_open"))
	}
	switch {
	case strings.HasPrefix(f.dsl, "sum") && !f.inexact: // whether a term rejects the row or fails the run depends on its fault
		g.ofRows, g.ofGroups = append(g.ofRows, open(x.rejects)), append(g.ofGroups, tooLarge(c))
	case x.rejects != "":
		g.rejects, g.ofRows = append(g.rejects, x.rejects), append(g.ofRows, scope{g.in, true}.undecided(x))
	}
}

func (g *grouping) finish(t *trial, step string) stream {
	name := g.out.name
	t.step(step, name, g.in.name, g.args...)
	groups := "HAVING count(*) > 0"
	if len(g.key) > 0 {
		groups = "GROUP BY " + list(g.key)
	} else if t.sqlNulls {
		groups = ""
	}
	rows := t.checked(name, g.in.name, g.arguments, g.rejects, g.ofRows)
	t.table(name+"_groups", "SELECT min(_order) AS _order, %s FROM %s %s", list(slices.Concat(g.key, g.results)), rows, groups)
	return t.project(g.out, t.checked(name, name+"_groups", nil, nil, g.ofGroups), g.values)
}
