package differential

import (
	"fmt"
	"slices"
	"strings"
)

// groupOrder chooses key= and by= of a step, and adds the table NAME_sorted in that order.
func (t *trial) groupOrder(d dice, name string, in stream) (args []string, partition, order string) {
	columns := d.columns(in.where(keys), 3)
	if len(columns) == 0 || in.mixed {
		return nil, "", ""
	}
	key := names(columns[:d.IntN(len(columns))])
	var all, by, within []string
	for _, k := range key {
		all = append(all, k+" NULLS LAST")
	}
	for _, c := range columns[len(key):] {
		direction := pick(d, [2]string{"", "ASC"}, [2]string{"-", "DESC"})
		by, within = append(by, `"`+direction[0]+c.name+`"`), append(within, c.name+" "+direction[1]+" NULLS LAST")
	}
	t.table(name+"_sorted", "SELECT * REPLACE ((row_number() OVER (ORDER BY %s, _order))::HUGEINT AS _order) FROM %s", list(append(all, within...)), in.name)
	if args = []string{"by=[" + list(by) + "]"}; len(key) > 0 {
		args, partition = append(args, "key=["+list(key)+"]"), "PARTITION BY "+list(key)
	}
	return args, partition, list(within)
}

func top(t *trial, d dice, name string, in stream) stream {
	args, partition, _ := t.groupOrder(d, name, in)
	if args == nil {
		return in
	}
	n := pick(d, 1, 2, 5, 2049)
	t.step("top", name, in.name, append(args, fmt.Sprint("n=", n))...)
	t.table(name, "FROM %s_sorted QUALIFY row_number() OVER (%s ORDER BY _order) <= %d", name, partition, n)
	return in.next(name)
}

// windowForms are the calls of the step window. In the SQL, {rows} tells equal rows apart and {frame} is that of aggregates.
var windowForms = []aggregateForm{
	{takes: keys, dsl: "row_number()", sql: "row_number() OVER ({rows})", gives: integer},
	{takes: keys, dsl: "rank()", sql: "rank() OVER ({peers})", gives: integer},
	{takes: keys, dsl: "dense_rank()", sql: "dense_rank() OVER ({peers})", gives: integer},
	{takes: sortable, dsl: "lag({0})", sql: "lag({0}) OVER ({rows})"},
	{takes: sortable, dsl: "lead({0}, 2)", sql: "lead({0}, 2) OVER ({rows})"},
	{takes: sortable, dsl: "count({0})", sql: "count({0}) OVER ({frame})", gives: integer},
	{takes: "idst", dsl: "min({0})", sql: "min({0}) OVER ({frame})"},
	{takes: "idst", dsl: "max({0})", sql: "max({0}) OVER ({frame})"},
	{takes: sortable, dsl: "first({0})", sql: "arg_min({0}, _order) OVER ({frame})"},
	{takes: sortable, dsl: "last({0})", sql: "arg_max({0}, _order) OVER ({frame})"},
	{takes: "i", dsl: "sum({0})", sql: "sum({0}) OVER ({frame})"},
}

func window(t *trial, d dice, name string, in stream) stream {
	args, partition, order := t.groupOrder(d, name, in)
	if args == nil {
		return in
	}
	rows, peers := partition+" ORDER BY _order", partition+" ORDER BY "+order
	frame := peers
	if n := pick(d, 0, 0, 1, 3); n > 0 {
		args, frame = append(args, fmt.Sprint("rows=", n)), fmt.Sprintf("%s ROWS %d PRECEDING", rows, n-1)
	}
	out, values, results := in.next(name), map[string]string{}, []string{"*"}
	var caveats []caveat
	for i := range pick(d, 1, 2, 4) {
		f, target := pick(d, windowForms...), fmt.Sprint(name, "_", i)
		c, ok := d.column(in.where(f.takes))
		if !ok {
			f = windowForms[0]
		}
		filled := strings.NewReplacer("{0}", c.name, "{rows}", rows, "{peers}", peers, "{frame}", frame)
		args, results, values[target] = append(args, target+`="`+filled.Replace(f.dsl)+`"`), append(results, filled.Replace(f.sql)+" AS "+target), target
		if strings.HasPrefix(f.dsl, "sum") {
			caveats = append(caveats, caveat{noteMayFail, target + " NOT BETWEEN -9223372036854775808 AND 9223372036854775807"})
		}
		if f.gives != 0 {
			c.valueType = valueType{kind: f.gives}
		}
		out.put(column{name: target, valueType: c.valueType})
	}
	t.step("window", name, in.name, args...)
	t.table(name+"_windows", "SELECT %s FROM %s_sorted", list(results), name)
	return t.project(out, t.checked(name, name+"_windows", nil, nil, caveats), values)
}

func pivot(t *trial, d dice, name string, in stream) stream {
	by, ok := d.column(in.where(string(truth)))
	value, found := d.column(in.where("idst"))
	if !ok || !found {
		return in
	}
	out := stream{name: name, rows: in.rows, mixed: in.mixed, columns: d.columns(in.where(keys), 2)}
	key := list(names(out.columns))
	t.step("pivot", name+"_wide", in.name, "key=["+key+"]", "column="+by.name, `values=["true", "false"]`, `value="max(`+value.name+`)"`)
	t.step("rename", name, name+"_wide", name+`_true="true"`, name+`_false="false"`)
	t.table(name, "SELECT min(_order) AS _order, %[1]s, max(%[2]s) FILTER (%[3]s) AS %[4]s_true, max(%[2]s) FILTER (NOT %[3]s) AS %[4]s_false FROM %[5]s GROUP BY %[1]s",
		key, value.name, by.name, name, in.name)
	out.put(column{name: name + "_true", valueType: value.valueType})
	out.put(column{name: name + "_false", valueType: value.valueType})
	return out
}

func unpivot(t *trial, d dice, name string, in stream) stream {
	k := pick(d, text, truth)
	turned := names(d.columns(in.where(string(k)), 3))
	if len(turned) == 0 {
		return in
	}
	t.step("unpivot", name, in.name, "fields=["+list(turned)+"]", `column="`+name+`_column"`, `value="`+name+`_value"`)
	var parts []string
	for i, c := range turned {
		parts = append(parts, fmt.Sprintf("SELECT * EXCLUDE (%s) REPLACE (_order * 4 + %d AS _order), '%s' AS %[4]s_column, %[3]s AS %[4]s_value FROM %s WHERE %[3]s IS NOT NULL",
			list(turned), i, c, name, in.name))
	}
	t.table(name, "%s", strings.Join(parts, " UNION ALL "))
	out := in.next(name)
	out.rows, out.columns = in.rows*len(turned), slices.DeleteFunc(out.columns, func(c column) bool { return slices.Contains(turned, c.name) })
	out.put(column{name: name + "_column", valueType: valueType{kind: text}})
	out.put(column{name: name + "_value", valueType: valueType{kind: k}})
	return out
}
