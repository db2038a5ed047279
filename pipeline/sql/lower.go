package sql

import (
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
)

// lowerer collects the steps of a query.
type lowerer struct {
	*estimator
	Settings
	name      string
	streaming bool
	steps     []Step
	taken     map[string]bool // the names of all columns
	suffixes  map[string]int  // the number of names that have been tried for each hint
	stateful  map[string]int  // the number of stateful steps of each kind
	opened    map[*Table]bool

	// A shared result must have the columns of all its readers, which become known only as those are lowered. Trial
	// runs collect them in sharedNeeds.
	sharedNeeds   map[*sharedResult]*columnSet
	sharedStreams map[*sharedResult]stream
	isTrial       bool
	needsGrew     bool
}

// stream is the output of a step or a table.
type stream struct {
	name      string
	fields    []string
	names     map[*column]string // the field that holds each column
	unbounded bool
	rows      func() float64
}

func lower(q query, name string, e *estimator, settings Settings) []Step {
	needs, isTrial := map[*sharedResult]*columnSet{}, false
	walk(q.rel, func(r relation) {
		_, isShared := r.(*reuse)
		isTrial = isTrial || isShared
	})
	for {
		l := &lowerer{
			estimator: e, Settings: settings, name: name, streaming: isUnbounded(q.rel), taken: map[string]bool{}, suffixes: map[string]int{}, stateful: map[string]int{}, opened: map[*Table]bool{},
			sharedNeeds: needs, sharedStreams: map[*sharedResult]stream{}, isTrial: isTrial,
		}
		if l.query(q); !isTrial {
			return l.steps
		}
		isTrial = l.needsGrew
	}
}

func (l *lowerer) query(q query) {
	l.taken[plan.WindowStart], l.taken[plan.WindowEnd], l.taken[plan.WindowFinal] = true, true, true
	readsTable(q.rel, func(t *Table) bool {
		for _, f := range t.Fields {
			l.taken[f.Name] = true
		}
		return false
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
	last := &l.steps[len(l.steps)-1]
	last.Name = l.name
	last.SampledShapes = map[string]string{}
	for i, c := range columns {
		if c.origin.table == nil && (isSampled(c.typ) || c.typ.Kind == types.EnumKind) {
			last.SampledShapes[names[i]] = stored.Shape(visibleType(c.typ)).String()
		}
	}
	l.keepArrivalOrder()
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
	for l.taken[name] {
		l.suffixes[hint]++
		name = hint + "_" + strconv.Itoa(1+l.suffixes[hint])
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
	l.steps = append(l.steps, Step{Name: name, Kind: kind, Args: append([]Arg{{Key: "from", Value: in.name}}, args...), At: at, Unbounded: in.unbounded, Rows: in.rows})
	return stream{name, slices.Clone(in.fields), maps.Clone(in.names), in.unbounded, in.rows}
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
	hint := c.hint
	if l.streaming { // Checkpoints find state by column names, so a name must change if and only if its value does.
		words := strings.Trim(notInName.ReplaceAllString(strings.ToLower(text), "_"), "_")
		hint = fmt.Sprintf("%.24s_%08x", words, crc32.ChecksumIEEE([]byte(text)))
	}
	name := l.newName(hint)
	step := &l.steps[len(l.steps)-1]
	step.Args, s.fields, s.names[c] = append(step.Args, Arg{Key: name, Column: true, Value: text}), append(s.fields, name), name
}

func (l *lowerer) derive(in stream, columns []*column, values []*scalar) stream {
	if len(columns) == 0 {
		return in
	}
	out := l.add(values[0].at, "derive", in)
	for i, c := range columns {
		l.define(&out, c, l.printer(in.names).columnText(values[i]))
		l.label(values[i].label() + " AS " + c.hint)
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
	// Every step lists all its columns, so carrying those of a wide table would make the plan large.
	const maxUnused = 32
	s := l.lowerWide(r, needed)
	if len(s.fields) > len(needed)+maxUnused {
		if done, ok := r.(*lowered); ok {
			needed = append(slices.Clip(needed), done.time)
		}
		s = l.keep(0, s, needed)
		maps.DeleteFunc(s.names, func(_ *column, name string) bool { return !slices.Contains(s.fields, name) })
	}
	return s
}

// lowerWide is like lower, but adds no step to drop columns.
func (l *lowerer) lowerWide(r relation, needed []*column) stream {
	if done, ok := r.(*lowered); ok {
		return done.stream
	}
	if l.streaming {
		checkStreamable(r)
	} else {
		r = extractMembersEarly(r)
	}
	before := len(l.steps)
	s := l.node(r, needed)
	s.rows, s.unbounded = func() float64 { return l.rows(r) }, l.streaming && isUnbounded(r)
	if len(l.steps) == before {
		return s
	}
	step := &l.steps[len(l.steps)-1]
	step.Rows, step.Unbounded = s.rows, s.unbounded
	switch r := r.(type) {
	case *aggregate:
		step.RarelyRejects = !slices.ContainsFunc(expressions(r), func(s *scalar) bool { return s.canFail })
		if step.Parallel = len(r.keys) > 0; s.unbounded {
			l.nameStateful(&s, "groups").Updates = true
		}
	case *windowAggregate:
		step.Parallel = len(r.keys) > 0
	case *window:
		step.Parallel = step.Parallel || s.unbounded && step.Kind == "window" && len(r.keys) > 0
	case *filter, *derive:
		_, step.Parallel = inputs(r)[0].(*scan)
	}
	return s
}

func (l *lowerer) node(r relation, needed []*column) stream {
	need := setOf(needed)
	switch r := r.(type) {
	case *scan:
		return l.scan(r, need)
	case *explode:
		return l.explode(r, needed)
	case *series:
		field := l.newName(r.number.hint)
		out := l.add(r.at, "", stream{fields: []string{field}, names: map[*column]string{r.number: field}})
		l.steps[len(l.steps)-1] = Step{Name: out.name, At: r.at, Series: &Series{field, r.rows}}
		return out
	case *reuse:
		return l.reuse(r, need)
	case *subtotals:
		return l.subtotals(r, need)
	case *windowAggregate:
		return l.windowAggregate(r, need)
	case *filter:
		in := l.lowerWide(r.in, slices.Concat(needed, columnsOf(r.conditions...)))
		out := l.add(r.conditions[0].at, "filter", in, Arg{Key: "where", Value: l.printer(in.names).text(and(r.conditions...))})
		l.label(labelOfAll(r.conditions))
		return out
	case *derive:
		var values []*scalar
		for i, c := range r.columns {
			if need.has[c] {
				values = append(values, r.values[i])
			}
		}
		if !l.Frozen { // In release 0.4, the number of needed columns decides where a step drops the others.
			own := setOf(r.columns)
			needed = slices.DeleteFunc(slices.Clone(need.list), func(c *column) bool { return own.has[c] })
		}
		return l.derive(l.lower(r.in, slices.Concat(needed, columnsOf(values...))), need.among(r.columns), values)
	case *aggregate:
		return l.aggregate(r, need)
	case *window:
		return l.window(r, need)
	case *order:
		needed = slices.Concat(needed, sortColumns(r.keys))
		s := l.keep(r.at, l.lower(r.in, needed), setOf(outputs(r)).among(needed))
		if s.unbounded {
			return l.add(r.at, "top", s, Arg{Key: "n", Value: strconv.FormatInt(r.limit, 10)}, list("by", s.sortOrder(r.keys)))
		}
		if len(r.keys) > 0 {
			l.keepTopGroups(r, s)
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
	s := stream{name: r.table.Stream, names: map[*column]string{}, unbounded: r.table.Unbounded, rows: r.table.rows}
	if l.opened[r.table] && r.table.Reopen != nil && !l.isTrial {
		var err error
		if s.name, err = r.table.Reopen(); err != nil {
			panic(bailout{err})
		}
	}
	l.opened[r.table] = true
	for i, c := range r.columns {
		s.fields, s.names[c] = append(s.fields, r.table.Fields[i].Name), r.table.Fields[i].Name
	}
	if readsChanges(r) { // Another slice would get all columns, so the source would have to store and decode them.
		s = l.keep(r.at, s, need.among(r.columns))
	}
	// Even an unused column must not keep a name such as 2023, because a number in an expression would refer to it.
	if slices.ContainsFunc(s.fields, func(name string) bool { return !isPlain(name) }) {
		return l.rename(r.at, l.keep(r.at, s, need.among(r.columns)), func(name string) bool { return !isPlain(name) })
	}
	return s
}

func (l *lowerer) reuse(r *reuse, need *columnSet) stream {
	if l.sharedNeeds[r.of] == nil {
		l.sharedNeeds[r.of] = setOf()
	}
	all := l.sharedNeeds[r.of]
	shared, exists := l.sharedStreams[r.of]
	for i, c := range r.of.columns {
		if need.has[r.columns[i]] && !all.has[c] {
			all.add(c)
			l.needsGrew = l.needsGrew || exists
		}
	}
	if !exists {
		shared = l.lower(r.of.rel, slices.Clone(all.list))
		l.sharedStreams[r.of] = shared
	}
	s := shared
	s.fields, s.names = slices.Clone(shared.fields), map[*column]string{}
	for i, c := range r.of.columns {
		if all.has[c] {
			s.names[r.columns[i]] = shared.names[c]
		}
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

func (l *lowerer) printer(names map[*column]string) printer { return printer{l.Settings, names} }

// label adds to the description of the latest step.
func (l *lowerer) label(text string) {
	step := &l.steps[len(l.steps)-1]
	step.Labels = append(step.Labels, text)
}
