package differential

import (
	"fmt"
	"slices"
	"strings"
)

// A stepGenerator adds a pipeline step and the equivalent SQL table, both with the given name, and returns the
// output stream. If the step cannot be applied to the input, it returns the input unchanged.
type stepGenerator func(t *trial, d partRand, name string, in stream) stream

// steps lists the generators. Repeated entries are chosen more often.
var steps = []stepGenerator{
	filter, filter, filter, derive, derive, derive, derive, aggregate, aggregate, aggregate, join, join, join,
	cast, cast, sortRows, sortRows, selectColumns, selectColumns, rename, distinct, limit, union, explode, sample,
	window, window, top, pivot, unpivot, setOperation,
}

// The kinds that can be sorted, and the kinds that can be used as keys.
const (
	sortable = "ifdsbt"
	keys     = "idsbt"
)

// copyAs returns a copy of s with a new name.
func (s stream) copyAs(name string) stream {
	s.name, s.columns = name, slices.Clone(s.columns)
	return s
}

// put adds a column, or replaces the existing column of the same name.
func (s *stream) put(c column) {
	if i := slices.Index(names(s.columns), c.name); i >= 0 {
		s.columns[i] = c
	} else {
		s.columns = append(s.columns, c)
	}
}

// project adds the SQL table for out. values holds the SQL for the columns that are not copied from the input.
func (t *trial) project(out stream, from string, values map[string]string) stream {
	columns := []string{"_order"}
	for _, c := range out.columns {
		if value, ok := values[c.name]; ok {
			columns = append(columns, fmt.Sprintf("try_cast(%s AS %s) AS %s", value, c.sql(), c.name))
		} else {
			columns = append(columns, c.name)
		}
	}
	t.table(out.name, "SELECT %s FROM %s", list(columns), from)
	return out
}

func filter(t *trial, d partRand, name string, in stream) stream {
	s := t.scope(in)
	x := s.condition(d)
	t.step("filter", name, in.name, `where="`+x.dsl+`"`)
	t.table(name, "FROM %s WHERE %s", t.checked(name, in.name, nil, []string{s.requiredOperand(x)}, x.withCaveats(s.nullShortCircuit(x)).caveats), x.value)
	return in.copyAs(name)
}

func derive(t *trial, d partRand, name string, in stream) stream {
	terms := map[string]term{}
	var order []string
	for i, d := range d.parts(1, 3) {
		target := fmt.Sprint(name, "_", i)
		if old, _ := d.column(in.columns); d.oneIn(5) && !slices.Contains(order, old.name) {
			target = old.name
		}
		order = append(order, target)
		terms[target] = t.scope(in).root(d, pick(d, integer, integer, float, float, text, text, decimal, boolean, timestamp, textList))
	}
	return t.derive(name, in, order, terms)
}

func (t *trial) derive(name string, in stream, order []string, terms map[string]term) stream {
	if len(order) == 0 {
		return in
	}
	out, values := in.copyAs(name), map[string]string{}
	var args, rejects []string
	var caveats []caveat
	for _, target := range order {
		x := terms[target]
		if copies := slices.Contains(names(in.columns), x.dsl); !x.returnsNull && !copies && !t.sqlNulls {
			x.rejects, x.nullable = x.rejectsOrNull(), false
		}
		args, rejects, caveats = append(args, target+`="`+x.dsl+`"`), append(rejects, x.rejects), append(caveats, x.withCaveats(t.scope(in).nullShortCircuit(x)).caveats...)
		values[target] = x.value
		out.put(column{valueType: x.valueType, name: target})
	}
	t.step("derive", name, in.name, args...)
	return t.project(out, t.checked(name, in.name, nil, rejects, caveats), values)
}

func selectColumns(t *trial, d partRand, name string, in stream) stream {
	out := in.copyAs(name)
	out.columns = d.columns(in.columns, 6)
	t.step("select", name, in.name, "fields=["+list(names(out.columns))+"]")
	return t.project(out, in.name, nil)
}

// rename gives one column a new name, or rotates the names of several columns.
func rename(t *trial, d partRand, name string, in stream) stream {
	out, values, old := in.copyAs(name), map[string]string{}, names(d.columns(in.columns, 3))
	var args []string
	for i, from := range old {
		to := old[(i+1)%len(old)]
		if len(old) == 1 {
			to = name + "_renamed"
		}
		out.columns[slices.Index(names(in.columns), from)].name, values[to] = to, in.name+"."+from
		args = append(args, to+`="`+from+`"`)
	}
	t.step("rename", name, in.name, args...)
	return t.project(out, in.name, values)
}

func distinct(t *trial, d partRand, name string, in stream) stream {
	key := names(d.columns(in.columnsOfKind(sortable), 3))
	args := []string{"key=[" + list(key) + "]"}
	if d.oneIn(3) && len(in.columnsOfKind(sortable)) == len(in.columns) {
		key, args = names(in.columns), nil
	}
	if in.unordered || len(key) == 0 {
		return in
	}
	t.step("distinct", name, in.name, args...)
	t.table(name, "FROM %[1]s WHERE _order IN (SELECT min(_order) FROM %[1]s GROUP BY %[2]s)", in.name, list(key))
	return in.copyAs(name)
}

// union combines the stream with a filtered copy of itself.
func union(t *trial, d partRand, name string, in stream) stream {
	filtered := filter(t, d, name+"_other", in)
	t.step("union", name, "["+in.name+", "+filtered.name+"]")
	t.table(name, "SELECT * REPLACE (2 * _order AS _order) FROM %s UNION ALL SELECT * REPLACE (2 * _order + 1 AS _order) FROM %s", in.name, filtered.name)
	out := in.copyAs(name)
	out.rows, out.unordered = 2*in.rows, true
	return out
}

// setOperation intersects some columns of the stream with a filtered copy of them, or subtracts that copy.
func setOperation(t *trial, d partRand, name string, in stream) stream {
	left := in.copyAs(name + "_left")
	if left.columns = d.columns(in.columnsOfKind(keys), 3); len(left.columns) == 0 {
		return in
	}
	columns := list(names(left.columns))
	t.step("select", left.name, in.name, "fields=["+columns+"]")
	left = t.project(left, in.name, nil)
	right, operation, all := filter(t, d, name+"_right", left), pick(d, "intersect", "except"), pick(d, "", "ALL")
	t.step(operation, name, "["+left.name+", "+right.name+"]", fmt.Sprint("all=", all != ""))
	t.table(name, "SELECT (row_number() OVER (ORDER BY %[1]s))::HUGEINT AS _order, * FROM (SELECT %[1]s FROM %[2]s %[3]s %[4]s SELECT %[1]s FROM %[5]s)", columns, left.name, operation, all, right.name)
	out := left.copyAs(name)
	out.unordered = true
	return out
}

func explode(t *trial, d partRand, name string, in stream) stream {
	c, ok := d.column(in.columnsOfKind(string(textList)))
	if !ok {
		c.name = name + "_list"
		x := t.scope(in).call(d, formsOf(textList, false)[0], 1)
		in = t.derive(name+"_lists", in, []string{c.name}, map[string]term{c.name: x})
	}
	args, elements, outer := []string{"field=" + c.name}, c.name, d.oneIn(3)
	if outer {
		args, elements = append(args, "outer=true"), fmt.Sprintf("CASE WHEN len(%[1]s) > 0 THEN %[1]s ELSE [NULL] END", c.name)
	}
	t.step("explode", name, in.name, args...)
	t.table(name, "SELECT * REPLACE (unnest(%[1]s) AS %[2]s, _order * 100000 + generate_subscripts(%[1]s, 1) AS _order) FROM %[3]s", elements, c.name, in.name)
	out := in.copyAs(name)
	out.rows *= 3
	out.put(column{valueType: valueType{kind: text, nullable: outer}, name: c.name})
	return out
}

func unpivot(t *trial, d partRand, name string, in stream) stream {
	first, ok := d.column(slices.DeleteFunc(slices.Clone(in.columns), func(c column) bool { return c.stored == "" }))
	if !ok {
		return in
	}
	signed := func(c column) bool { return strings.HasPrefix(c.stored, "int") }
	unpivoted := names(d.columns(slices.DeleteFunc(slices.Clone(in.columns), func(c column) bool {
		return c.stored != first.stored && !(c.kind == text && first.kind == text) && !(signed(c) && signed(first))
	}), 4))
	out := in.copyAs(name)
	out.rows *= len(unpivoted)
	out.columns = slices.DeleteFunc(out.columns, func(c column) bool { return slices.Contains(unpivoted, c.name) })
	out.put(column{valueType: valueType{kind: text}, name: name + "_column", stored: "string"})
	out.put(column{valueType: valueType{kind: first.kind, scale: first.scale}, name: name + "_value"})
	t.step("unpivot", name, in.name, "fields=["+list(unpivoted)+"]", `column="`+name+`_column"`, `value="`+name+`_value"`)
	t.table(name, "SELECT * REPLACE (_order * 10 + list_position(['%[1]s'], %[2]s_column) AS _order) FROM %[3]s UNPIVOT (%[2]s_value FOR %[2]s_column IN (%[4]s))",
		strings.Join(unpivoted, "', '"), name, in.name, list(unpivoted))
	return out
}

// sample adds a sample step. A sample cannot be compared row by row, so the step either keeps all rows or is
// followed by a count.
func sample(t *trial, d partRand, name string, in stream) stream {
	if d.oneIn(2) {
		t.step("sample", name, in.name, pick(d, "fraction=1", "n=1000000"))
		t.table(name, "FROM %s", in.name)
		return in.copyAs(name)
	}
	n := pick(d, 1, 3, 3000)
	t.step("sample", name+"_rows", in.name, fmt.Sprint("n=", n), fmt.Sprint("seed=", d.IntN(100)))
	t.step("aggregate", name, name+"_rows", "key=[]", name+`_n="count()"`)
	t.table(name, "SELECT 0::HUGEINT AS _order, least(count(*), %d) AS %s_n FROM %s HAVING count(*) > 0 OR %t", n, name, in.name, t.sqlNulls)
	return stream{name: name, rows: 1, columns: []column{{valueType: valueType{kind: integer}, name: name + "_n", stored: "int64"}}}
}

// conversion describes a column cast. In the SQL, {0} is the column, and the result is null if the value does not
// fit.
type conversion struct {
	from    kind
	to, sql string
}

var conversions = []conversion{
	{integer, "int8", "try_cast({0} AS TINYINT)"},
	{integer, "int32", "try_cast({0} AS INTEGER)"},
	{integer, "int64", "{0}"},
	{integer, "uint16", "try_cast({0} AS USMALLINT)"},
	{integer, "uint64", "try_cast({0} AS UBIGINT)"},
	{integer, "float64", "{0}"},
	{integer, "string", "{0}"},
	{integer, "bool", "CASE WHEN {0} IN (0, 1) THEN {0} = 1 END"},
	{integer, "decimal(2)", "try_cast({0} AS DECIMAL(18,2))"},
	{float, "int64", "CASE WHEN {0} = trunc({0}) THEN try_cast({0} AS BIGINT) END"},
	{float, "uint16", "CASE WHEN {0} = trunc({0}) THEN try_cast({0} AS USMALLINT) END"},
	{float, "float32", "try_cast({0} AS FLOAT)"},
	{float, "float64", "{0}"},
	{decimal, "int64", "CASE WHEN {0} = trunc({0}) THEN try_cast({0} AS BIGINT) END"},
	{decimal, "decimal(3)", "CASE WHEN {0} = round({0}, 3) THEN try_cast({0} AS DECIMAL(18,3)) END"},
	{decimal, "decimal(2)", "CASE WHEN {0} = round({0}, 2) THEN try_cast({0} AS DECIMAL(18,2)) END"},
	{decimal, "decimal(38,2)", "CASE WHEN {0} = round({0}, 2) THEN {0}::DECIMAL(38,2) END"},
	{decimal, "string", "{0}"},
	{text, "int64", "text_integer(regexp_replace(trim_space({0}), '([0-9])[.]0*$', '\\1'))"},
	{text, "float64", "text_float(trim_space({0}))"},
	{text, "bool", "try_cast(trim_space({0}) AS BOOLEAN)"},
	{boolean, "int32", "{0}"},
	{boolean, "string", "{0}"},
	{timestamp, "date", "{0}::DATE"},
	{timestamp, "time", "{0}"},
}

func cast(t *trial, d partRand, name string, in stream) stream {
	out, values := in.copyAs(name), map[string]string{}
	var args, rejects []string
	for _, c := range d.columns(in.columnsOfKind(sortable), 2) {
		v := pick(d.fork(), slices.DeleteFunc(slices.Clone(conversions), func(v conversion) bool { return v.from != c.kind })...)
		to, _ := storageOf(v.to)
		to.nullable = c.nullable
		values[c.name] = strings.ReplaceAll(v.sql, "{0}", in.name+"."+c.name)
		args, rejects = append(args, c.name+`="`+v.to+`"`), append(rejects, fmt.Sprintf("(%s IS NOT NULL AND %s IS NULL)", c.name, values[c.name]))
		t.float32 = t.float32 || v.to == "float32"
		out.put(column{valueType: to.valueType, name: c.name, stored: v.to})
	}
	if len(args) == 0 {
		return in
	}
	t.step("cast", name, in.name, args...)
	return t.project(out, t.checked(name, in.name, nil, rejects, nil)+" "+in.name, values)
}
