package differential

import (
	"fmt"
	"slices"
	"strconv"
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

var aggregateForms = []aggregateForm{
	{takes: "i", dsl: "count()", sql: "count(*)", gives: integer},
	{takes: "ifdsbt", dsl: "count({0})", sql: "count({0})", gives: integer},
	{takes: "s", dsl: "corr(len({0}), len({0}) % 3)", sql: "finite(corr(length({0}), length({0}) % 3))", gives: float, inexact: true},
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
	case strings.HasPrefix(f.dsl, "median"), strings.HasPrefix(f.dsl, "percentile"): // what lies between infinite values
		return fmt.Sprintf("max(abs({0}::DOUBLE)) FILTER (NOT isnan({0}::DOUBLE)) > least(1e5 * greatest(abs(%s), 1), 1e150) AND count({0}) > 1", f.sql)
	case strings.HasPrefix(f.dsl, "corr"):
		return "abs(" + f.sql + ") < 1e-5"
	case f.inexact:
		return fmt.Sprintf("%s > least(1e5 * greatest(abs(%s), 1), 1e150) AND count({0}) > 1", largest, f.sql)
	case k == float && f.gives == 0 && !f.inOrder: // zero and minus zero are equal
		return f.sql + " = 0 AND bool_or({0} = 0 AND signbit({0})) AND bool_or({0} = 0 AND NOT signbit({0}))"
	}
	return ""
}

func aggregate(t *trial, d dice, name string, in stream) stream {
	out := stream{name: name, rows: in.rows, mixed: in.mixed, columns: d.columns(in.where(keys), pick(d, 1, 2, 3))}
	if d.oneIn(4) {
		out.columns = nil
	}
	key := names(out.columns)
	g := grouping{args: []string{"key=[" + list(key) + "]"}, values: map[string]string{}}
	out.put(g.add(d.fork(), name+"_0", in))
	for i, d := range d.parts(1, 4) {
		out.put(g.add(d, fmt.Sprint(name, "_", i+1), in))
	}
	t.step("aggregate", name, in.name, g.args...)
	groups := "HAVING count(*) > 0"
	if len(key) > 0 {
		groups = "GROUP BY " + list(key)
	}
	rows := t.checked(name, in.name, g.arguments, g.rejects, g.ofRows)
	t.table(name+"_groups", "SELECT min(_order) AS _order, %s FROM %s %s", list(append(key, g.results...)), rows, groups)
	return t.project(out, t.checked(name, name+"_groups", nil, nil, g.ofGroups), g.values)
}

// grouping collects the parts of an aggregate step.
type grouping struct {
	args               []string // of the step
	arguments, rejects []string // SQL about rows
	results            []string // SQL about groups
	ofRows, ofGroups   []caveat
	values             map[string]string
}

// add adds a result and returns its column.
func (g *grouping) add(d dice, name string, in stream) column {
	f := pick(d, slices.DeleteFunc(slices.Clone(aggregateForms), func(f aggregateForm) bool { return f.inOrder && in.mixed })...)
	s, depth := scope{in, true}, pick(d, 0, 0, 1, 2)
	if !strings.Contains(f.dsl, "{0}") {
		depth = 0
	}
	k := kind(pick(d, []byte(f.takes)...))
	if c, ok := d.column(in.where(f.takes)); ok && depth == 0 {
		k = c.kind
	}
	x := s.term(d, k, depth)
	argument := strings.NewReplacer("{0}", name+"_argument")
	g.args = append(g.args, name+`="`+strings.ReplaceAll(f.dsl, "{0}", x.dsl)+`"`)
	g.arguments, g.ofRows = append(g.arguments, x.value+" AS "+name+"_argument"), append(g.ofRows, x.caveats...)
	g.results, g.values[name] = append(g.results, argument.Replace(f.sql)+" AS "+name), name
	if when := f.openResult(x.kind); when != "" {
		g.results, g.ofGroups = append(g.results, argument.Replace(when)+" AS "+name+"_open"), append(g.ofGroups, open(name+"_open"))
	}
	exactSum := strings.HasPrefix(f.dsl, "sum") && !f.inexact
	switch {
	case exactSum: // whether a term rejects the row or fails the run depends on its fault
		g.ofRows = append(g.ofRows, open(x.rejects))
		limit := name + " NOT BETWEEN -9223372036854775808 AND 9223372036854775807"
		if x.kind == decimal {
			limit = beyond(name, x.scale, narrowDigits)
		}
		g.ofGroups = append(g.ofGroups, caveat{noteMayFail, limit})
	case x.rejects != "": // an operator that has a null need not calculate its other operands
		g.rejects = append(g.rejects, x.rejects)
		nulls := []string{strconv.FormatBool(x.givesNull)}
		for _, c := range in.columns {
			if strings.Contains(x.dsl, c.name) {
				nulls = append(nulls, c.name+" IS NULL")
			}
		}
		g.ofRows = append(g.ofRows, open(when(anyOf(nulls...), x.rejects)))
	}
	c := column{name: name, valueType: valueType{kind: f.gives, inexact: f.inexact}}
	if f.gives == 0 {
		c.valueType = valueType{kind: x.kind, scale: x.scale, nullable: x.nullable, inexact: f.inexact}
	}
	return c
}
