package sql

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/pipeline/expr"
)

// lowerer collects the steps of a query.
type lowerer struct {
	name  string
	steps []Step
	taken map[string]bool // the names of all columns
}

// stream is the output of a step or a table.
type stream struct {
	name   string
	fields []string
	names  map[*column]string // the field that holds each column
}

func lower(q query, name string) []Step {
	l := &lowerer{name: name, taken: map[string]bool{}}
	walk(q.rel, func(r relation) {
		if s, ok := r.(*scan); ok {
			for _, f := range s.table.Fields {
				l.taken[f.Name] = true
			}
		}
	})
	var (
		columns []*column
		names   []string
	)
	for _, o := range q.outputs {
		unique := o.name
		for n := 1; slices.Contains(names, unique); n++ {
			unique = o.name + "_" + strconv.Itoa(n)
		}
		columns, names = append(columns, o.column), append(names, unique)
	}
	l.project(0, l.lower(q.rel, columns), columns, names)
	l.steps[len(l.steps)-1].Name = name
	return l.steps
}

var (
	plainName   = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	notInName   = regexp.MustCompile(`[^a-z0-9_]+`)
	exprKeyword = strings.Fields("in not and or nil true false matches contains startsWith endsWith let if else")
)

// isPlain reports whether a name needs no quotes, in an expression or in an argument.
func isPlain(name string) bool {
	return plainName.MatchString(name) && !slices.Contains(exprKeyword, name)
}

// newName returns a name that no column has.
func (l *lowerer) newName(hint string) string {
	if !isPlain(hint) {
		hint = "c_" + notInName.ReplaceAllString(strings.ToLower(hint), "_")
	}
	name := hint
	for n := 2; l.taken[name]; n++ {
		name = hint + "_" + strconv.Itoa(n)
	}
	l.taken[name] = true
	return name
}

func list(key string, values []string) Arg {
	return Arg{Key: key, List: slices.Clone(values), IsList: true}
}

// add adds a step that reads in, and returns its output with the columns of in.
func (l *lowerer) add(at offset, kind string, in stream, args ...Arg) stream {
	name := l.name + "." + strconv.Itoa(len(l.steps)+1)
	l.steps = append(l.steps, Step{name, kind, append([]Arg{{Key: "from", Value: in.name}}, args...), int(at)})
	return stream{name, slices.Clone(in.fields), maps.Clone(in.names)}
}

func (s stream) namesOf(columns []*column) (names []string) {
	for _, c := range columns {
		names = append(names, s.names[c])
	}
	return names
}

func (s stream) sortOrder(keys []sortKey) (by []string) {
	for _, k := range keys {
		by = append(by, map[bool]string{true: "-"}[k.descending]+s.names[k.column])
	}
	return by
}

// define adds a column to the output of the latest step.
func (l *lowerer) define(s *stream, c *column, text string) {
	name := l.newName(c.hint)
	step := &l.steps[len(l.steps)-1]
	step.Args, s.fields, s.names[c] = append(step.Args, Arg{Key: name, Column: true, Value: text}), append(s.fields, name), name
}

func (l *lowerer) derive(in stream, columns []*column, values []*scalar) stream {
	if len(columns) == 0 {
		return in
	}
	out := l.add(values[0].at, "derive", in)
	for i, c := range columns {
		l.define(&out, c, values[i].text(in.names))
	}
	return out
}

// keep drops the fields that hold none of the given columns. A stream always has at least one field.
func (l *lowerer) keep(at offset, in stream, columns []*column) stream {
	wanted := in.namesOf(columns)
	fields := slices.DeleteFunc(slices.Clone(in.fields), func(name string) bool { return !slices.Contains(wanted, name) })
	if len(fields) == 0 {
		fields = in.fields[:1]
	}
	if len(fields) == len(in.fields) {
		return in
	}
	out := l.add(at, "select", in, list("fields", fields))
	out.fields = fields
	return out
}

// rename gives new names to the fields for which clashes returns true.
func (l *lowerer) rename(at offset, in stream, clashes func(name string) bool) stream {
	var args []Arg
	newNames := map[string]string{}
	for _, name := range in.fields {
		if clashes(name) {
			newNames[name] = l.newName(name)
			args = append(args, Arg{Key: newNames[name], Column: true, Value: name})
		}
	}
	if len(args) == 0 {
		return in
	}
	out := l.add(at, "rename", in, args...)
	for i, name := range out.fields {
		if newNames[name] != "" {
			out.fields[i] = newNames[name]
		}
	}
	for c, name := range out.names {
		if newNames[name] != "" {
			out.names[c] = newNames[name]
		}
	}
	return out
}

// project returns a stream with exactly the given columns, under the given names. It adds at least one step.
func (l *lowerer) project(at offset, in stream, columns []*column, names []string) stream {
	columns = slices.Clone(columns)
	var (
		copies []*column
		values []*scalar
	)
	for i, c := range slices.Backward(columns) {
		if slices.Contains(columns[:i], c) {
			columns[i] = new(*c)
			copies, values = append(copies, columns[i]), append(values, columnRef(c, at))
		}
	}
	in = l.derive(in, copies, values)
	fields := in.namesOf(columns)
	out := l.add(at, "select", in, list("fields", fields))
	var renames []Arg
	for i, name := range names {
		if name != fields[i] {
			renames = append(renames, Arg{Key: name, Column: true, Value: fields[i]})
		}
	}
	if len(renames) > 0 {
		out = l.add(at, "rename", out, renames...)
	}
	return stream{name: out.name, fields: names}
}

// lower returns a stream with the rows of r, and at least those of the needed columns that r has.
func (l *lowerer) lower(r relation, needed []*column) stream {
	need := setOf(needed)
	switch r := r.(type) {
	case *scan:
		return l.scan(r, need)
	case *filter:
		in := l.lower(r.in, slices.Concat(needed, columnsOf(r.conditions...)))
		return l.add(r.conditions[0].at, "filter", in, Arg{Key: "where", Value: and(r.conditions...).text(in.names)})
	case *derive:
		var values []*scalar
		for i, c := range r.columns {
			if need.has[c] {
				values = append(values, r.values[i])
			}
		}
		return l.derive(l.lower(r.in, slices.Concat(needed, columnsOf(values...))), need.among(r.columns), values)
	case *aggregate:
		return l.aggregate(r, need)
	case *window:
		return l.window(r, need)
	case *order:
		needed = slices.Concat(needed, sortColumns(r.keys))
		s := l.keep(r.at, l.lower(r.in, needed), setOf(outputs(r)).among(needed))
		if len(r.keys) > 0 {
			s = l.add(r.at, "sort", s, list("by", s.sortOrder(r.keys)))
		}
		if r.limit > 0 {
			s = l.add(r.at, "limit", s, Arg{Key: "n", Value: strconv.FormatInt(r.limit, 10)})
		}
		return s
	case *union:
		return l.union(r, need)
	}
	return l.join(r.(*join), needed)
}

func (l *lowerer) scan(r *scan, need *columnSet) stream {
	s := stream{name: r.table.Stream, names: map[*column]string{}}
	for i, c := range r.columns {
		s.fields, s.names[c] = append(s.fields, r.table.Fields[i].Name), r.table.Fields[i].Name
	}
	// Even an unused column must not keep a name such as 2023, because a number in an expression would refer to it.
	if slices.ContainsFunc(s.fields, func(name string) bool { return !isPlain(name) }) {
		return l.rename(r.at, l.keep(r.at, s, need.among(r.columns)), func(name string) bool { return !isPlain(name) })
	}
	return s
}

func (l *lowerer) union(r *union, need *columnSet) stream {
	columns := need.among(r.columns)
	if len(columns) == 0 {
		columns = r.columns[:1]
	}
	out := stream{names: map[*column]string{}}
	for _, c := range columns {
		out.names[c] = l.newName(c.hint)
	}
	out.fields = out.namesOf(columns)
	var from []string
	for i, in := range r.inputs {
		var sources []*column
		for _, c := range columns {
			sources = append(sources, r.sources[i][slices.Index(r.columns, c)])
		}
		from = append(from, l.project(r.at, l.lower(in, sources), sources, out.fields).name)
	}
	if out.name = from[0]; len(from) > 1 {
		out = l.add(r.at, "union", out)
		l.steps[len(l.steps)-1].Args = []Arg{list("from", from)}
	}
	return out
}

// joinKeys returns the pairs of values that the engine can match for a condition, or nil if it must test each pair of rows.
func joinKeys(c *scalar, left, right *columnSet) [][2]*scalar {
	l, r, ok := sidesOf(c, left)
	if !ok || !right.covers(r) || r.constant {
		return nil
	}
	if l.typ.isNumber() { // The engine's joins compare exactly, but SQL converts an integer to a float first.
		if l.typ.kind() == expr.Float || r.typ.kind() == expr.Float {
			l, r = cast(c.at, l, floatType), cast(c.at, r, floatType)
		}
	} else if !expr.Comparable(l.typ.orInt().name, r.typ.orInt().name) {
		return nil
	}
	if c.op == opEqual || !l.nullable() || !r.nullable() {
		return [][2]*scalar{{l, r}}
	}
	return [][2]*scalar{{isNull(l), isNull(r)}, {coalesce(c.at, l, zero(l.typ, c.at)), coalesce(c.at, r, zero(r.typ, c.at))}}
}

func (l *lowerer) join(j *join, needed []*column) stream {
	at, leftColumns, rightColumns := j.at, setOf(outputs(j.left)), setOf(outputs(j.right))
	var (
		keys  [][2]*scalar
		tests []*scalar
	)
	for _, c := range j.conditions {
		pairs := joinKeys(c, leftColumns, rightColumns)
		if keys, at = append(keys, pairs...), j.conditions[0].at; pairs == nil {
			tests = append(tests, c)
		}
	}
	kind := string(j.kind)
	if len(keys) == 0 && j.kind == innerJoin {
		kind = "cross"
	} else if len(keys) == 0 {
		keys = [][2]*scalar{{intLiteral(0, at), intLiteral(0, at)}}
	}
	carried := slices.Concat(needed, columnsOf(tests...))
	// A join drops the keys of its right side, and a full join puts them into the keys of its left side. Those keys are
	// therefore copies, unless nothing else needs them.
	side := func(r relation, columns *columnSet, i int, changesKeys bool) (stream, []*column) {
		var keyColumns, computed, read []*column
		var values []*scalar
		for _, pair := range keys {
			key := pair[i].column
			if key == nil || slices.Contains(keyColumns, key) || changesKeys && slices.Contains(carried, key) {
				key = &column{hint: "key"}
				computed, values = append(computed, key), append(values, pair[i])
			}
			keyColumns, read = append(keyColumns, key), append(read, columnsOf(pair[i])...)
		}
		own := columns.among(carried)
		s := l.derive(l.lower(r, slices.Concat(own, read)), computed, values)
		if changesKeys {
			s = l.keep(at, s, slices.Concat(own, keyColumns))
		}
		return s, keyColumns
	}
	left, leftKeys := side(j.left, leftColumns, 0, j.kind == fullJoin)
	right, rightKeys := side(j.right, rightColumns, 1, true)
	right = l.rename(at, right, func(name string) bool { return slices.Contains(left.fields, name) })

	args, names := []Arg{{Key: "with", Value: right.name}, {Key: "kind", Value: kind}}, maps.Clone(left.names)
	for _, c := range rightColumns.among(carried) {
		names[c] = right.names[c]
	}
	var on []string
	for i := range keys {
		on = append(on, left.names[leftKeys[i]]+"="+right.names[rightKeys[i]])
	}
	if len(on) > 0 {
		args = append(args, list("on", on))
	}
	if len(tests) > 0 {
		args = append(args, Arg{Key: "where", Value: and(tests...).text(names)})
	}
	out := l.add(at, "join", left, args...)
	if !j.kind.onlyFilters() {
		dropped := right.namesOf(rightKeys)
		out.names, out.fields = names, append(out.fields, slices.DeleteFunc(right.fields, func(name string) bool { return slices.Contains(dropped, name) })...)
	}
	return out
}
