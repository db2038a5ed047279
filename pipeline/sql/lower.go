package sql

import (
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
)

// lowerer collects the steps of a query.
type lowerer struct {
	*rules.Optimizer
	logical.Settings
	name      string
	streaming bool
	steps     []Step
	taken     map[string]bool // the names of all columns
	suffixes  map[string]int  // the number of names that have been tried for each hint
	stateful  map[string]int  // the number of stateful steps of each kind
	opened    map[*logical.Table]bool

	workingTables map[*logical.Recursion]stream

	// A shared result must have the columns of all its readers, which become known only as those are lowered. Trial
	// runs collect them in sharedNeeds.
	sharedNeeds   map[*logical.SharedResult]*logical.ColumnSet
	sharedStreams map[*logical.SharedResult]stream
	isTrial       bool
	needsGrew     bool
}

// stream is the output of a step or a table.
type stream struct {
	name      string
	fields    []string
	names     map[*logical.Column]string // the field that holds each column
	unbounded bool
	rows      func() float64
}

func lower(q query, name string, o *rules.Optimizer, settings logical.Settings) []Step {
	needs, isTrial := map[*logical.SharedResult]*logical.ColumnSet{}, false
	logical.Walk(q.rel, func(r logical.Relation) {
		_, isShared := r.(*logical.Reuse)
		isTrial = isTrial || isShared
	})
	for {
		l := &lowerer{
			Optimizer: o, Settings: settings, name: name, streaming: logical.IsUnbounded(q.rel), taken: map[string]bool{}, suffixes: map[string]int{}, stateful: map[string]int{}, opened: map[*logical.Table]bool{},
			sharedNeeds: needs, sharedStreams: map[*logical.SharedResult]stream{}, isTrial: isTrial,
			workingTables: map[*logical.Recursion]stream{},
		}
		if l.query(q); !isTrial {
			return l.steps
		}
		isTrial = l.needsGrew
	}
}

func (l *lowerer) query(q query) {
	l.taken[plan.WindowStart], l.taken[plan.WindowEnd], l.taken[plan.WindowFinal] = true, true, true
	logical.ReadsTable(q.rel, func(t *logical.Table) bool {
		for _, f := range t.Fields {
			l.taken[f.Name] = true
		}
		return false
	})
	var (
		columns []*logical.Column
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
		if c.Origin.Table == nil && (logical.IsSampled(c.Type) || c.Type.Kind == types.EnumKind) {
			last.SampledShapes[names[i]] = stored.Shape(logical.VisibleType(c.Type)).String()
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

func (s stream) namesOf(columns []*logical.Column) (names []string) {
	for _, c := range columns {
		names = append(names, s.names[c])
	}
	return names
}

func (s stream) sortOrder(keys []logical.SortKey) (by []string) {
	for _, k := range keys {
		by = append(by, map[bool]string{true: "-"}[k.Descending]+s.names[k.Column])
	}
	return by
}

// define adds a column to the output of the latest step.
func (l *lowerer) define(s *stream, c *logical.Column, text string) {
	hint := c.Hint
	if l.streaming { // Checkpoints find state by column names, so a name must change if and only if its value does.
		words := strings.Trim(notInName.ReplaceAllString(strings.ToLower(withoutCalls(text)), "_"), "_")
		hint = fmt.Sprintf("%.24s_%08x", words, crc32.ChecksumIEEE([]byte(text)))
	}
	name := l.newName(hint)
	step := &l.steps[len(l.steps)-1]
	step.Args, s.fields, s.names[c] = append(step.Args, Arg{Key: name, Column: true, Value: text}), append(s.fields, name), name
}

// quotedOrNumbered matches the names, the types and the references in an expr.TypedTree.
var quotedOrNumbered = lazyregexp.New(expr.TypedTree + `|"(?:[^"\\]|\\.)*"|\[\d+\]`)

// withoutCalls reduces a stored tree to the columns and numbers that the user has written. Any other text stays as it is.
func withoutCalls(text string) string {
	if !strings.Contains(text, expr.TypedTree) {
		return text
	}
	return quotedOrNumbered().ReplaceAllString(text, "")
}

func (l *lowerer) derive(in stream, columns []*logical.Column, values []*logical.Expr) stream {
	if len(columns) == 0 {
		return in
	}
	out := l.add(values[0].At, "derive", in)
	for i, c := range columns {
		l.define(&out, c, l.printer(in.names).ColumnText(values[i]))
		l.label(values[i].Label() + aliasOf(c))
	}
	return out
}

// keep drops the fields that hold none of the given columns. A stream always has at least one field.
func (l *lowerer) keep(at offset, in stream, columns []*logical.Column) stream {
	wanted := in.namesOf(columns)
	fields := slicesx.Filter(in.fields, func(name string) bool { return slices.Contains(wanted, name) })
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
func (l *lowerer) project(at offset, in stream, columns []*logical.Column, names []string) stream {
	columns = slices.Clone(columns)
	var (
		copies []*logical.Column
		values []*logical.Expr
	)
	for i, c := range slices.Backward(columns) {
		if slices.Contains(columns[:i], c) {
			columns[i] = new(*c)
			copies, values = append(copies, columns[i]), append(values, logical.ColumnRef(c, at))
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
func (l *lowerer) lower(r logical.Relation, needed []*logical.Column) stream {
	// Every step lists all its columns, so carrying those of a wide table would make the plan large.
	const maxUnused = 32
	s := l.lowerWide(r, needed)
	if len(s.fields) > len(needed)+maxUnused {
		if done, ok := r.(*lowered); ok {
			needed = append(slices.Clip(needed), done.time)
		}
		s = l.keep(0, s, needed)
		maps.DeleteFunc(s.names, func(_ *logical.Column, name string) bool { return !slices.Contains(s.fields, name) })
	}
	return s
}

// lowerWide is like lower, but adds no step to drop columns.
func (l *lowerer) lowerWide(r logical.Relation, needed []*logical.Column) stream {
	if done, ok := r.(*lowered); ok {
		return done.stream
	}
	if l.streaming {
		checkStreamable(r)
	} else {
		r = l.WithEarlyMembers(r)
	}
	before := len(l.steps)
	s := l.node(r, needed)
	s.rows, s.unbounded = func() float64 { return l.Rows(r) }, l.streaming && logical.IsUnbounded(r)
	if len(l.steps) == before {
		return s
	}
	step := &l.steps[len(l.steps)-1]
	step.Rows, step.Unbounded = s.rows, s.unbounded
	switch r := r.(type) {
	case *logical.Aggregate:
		step.RarelyRejects = !slices.ContainsFunc(logical.Expressions(r), func(s *logical.Expr) bool { return s.CanFail })
		if step.Parallel = len(r.Keys) > 0; s.unbounded {
			l.nameStateful(&s, "groups").Updates = true
		}
	case *logical.WindowAggregate:
		step.Parallel = len(r.Keys) > 0
	case *logical.Window:
		step.Parallel = step.Parallel || s.unbounded && step.Kind == "window" && len(r.Keys) > 0
	case *logical.Filter, *logical.Derive:
		_, step.Parallel = logical.Inputs(r)[0].(*logical.Scan)
	}
	return s
}

func (l *lowerer) node(r logical.Relation, needed []*logical.Column) stream {
	need := logical.SetOf(needed)
	switch r := r.(type) {
	case *logical.Scan:
		return l.scan(r, need)
	case *logical.Explode:
		return l.explode(r, needed)
	case *logical.Series:
		field := l.newName(r.Number.Hint)
		out := l.add(r.At, "", stream{fields: []string{field}, names: map[*logical.Column]string{r.Number: field}})
		l.steps[len(l.steps)-1] = Step{Name: out.name, At: r.At, Series: &Series{field, r.Rows}}
		return out
	case *logical.Reuse:
		return l.reuse(r, need)
	case *logical.Subtotals:
		return l.subtotals(r, need)
	case *logical.WindowAggregate:
		return l.windowAggregate(r, need)
	case *logical.Filter:
		in := l.lowerWide(r.In, slices.Concat(needed, logical.ColumnsOf(r.Conditions...)))
		out := l.add(r.Conditions[0].At, "filter", in, Arg{Key: "where", Value: l.printer(in.names).Text(logical.And(r.Conditions...))})
		l.label(logical.LabelOfAll(r.Conditions))
		return out
	case *logical.Derive:
		var values []*logical.Expr
		for i, c := range r.Columns {
			if need.Has[c] {
				values = append(values, r.Values[i])
			}
		}
		own := logical.SetOf(r.Columns)
		needed = slicesx.Without(need.List, func(c *logical.Column) bool { return own.Has[c] })
		return l.derive(l.lower(r.In, slices.Concat(needed, logical.ColumnsOf(values...))), need.Among(r.Columns), values)
	case *logical.Aggregate:
		return l.aggregate(r, need)
	case *logical.Window:
		return l.window(r, need)
	case *logical.Order:
		needed = slices.Concat(needed, logical.SortColumns(r.Keys))
		s := l.keep(r.At, l.lower(r.In, needed), logical.SetOf(logical.Outputs(r)).Among(needed))
		if s.unbounded {
			return l.add(r.At, "top", s, Arg{Key: "n", Value: strconv.FormatInt(r.Limit, 10)}, list("by", s.sortOrder(r.Keys)))
		}
		if len(r.Keys) > 0 {
			l.keepTopGroups(r, s)
			s = l.add(r.At, "sort", s, list("by", s.sortOrder(r.Keys)))
		}
		if r.Limit > 0 {
			s = l.add(r.At, "limit", s, Arg{Key: "n", Value: strconv.FormatInt(r.Limit, 10)})
		}
		return s
	case *logical.Recursive:
		return l.recursive(r)
	case *logical.WorkingTable:
		return l.workingTables[r.Of].holding(r.Columns)
	case *logical.Union:
		return l.union(r, need)
	}
	return l.join(r.(*logical.Join), needed)
}

func (l *lowerer) scan(r *logical.Scan, need *logical.ColumnSet) stream {
	s := stream{name: r.Table.Stream, names: map[*logical.Column]string{}, unbounded: r.Table.Unbounded, rows: r.Table.Rows}
	if l.opened[r.Table] && r.Table.Reopen != nil && !l.isTrial {
		var err error
		if s.name, err = r.Table.Reopen(); err != nil {
			panic(bailout{err})
		}
	}
	l.opened[r.Table] = true
	for i, c := range r.Columns {
		s.fields, s.names[c] = append(s.fields, r.Table.Fields[i].Name), r.Table.Fields[i].Name
	}
	if logical.ReadsChanges(r) { // Another slice would get all columns, so the source would have to store and decode them.
		s = l.keep(r.At, s, need.Among(r.Columns))
	}
	// Even an unused column must not keep a name such as 2023, because a number in an expression would refer to it.
	if slices.ContainsFunc(s.fields, func(name string) bool { return !isPlain(name) }) {
		return l.rename(r.At, l.keep(r.At, s, need.Among(r.Columns)), func(name string) bool { return !isPlain(name) })
	}
	return s
}

func (l *lowerer) reuse(r *logical.Reuse, need *logical.ColumnSet) stream {
	if l.sharedNeeds[r.Of] == nil {
		l.sharedNeeds[r.Of] = logical.SetOf()
	}
	all := l.sharedNeeds[r.Of]
	shared, exists := l.sharedStreams[r.Of]
	for i, c := range r.Of.Columns {
		if need.Has[r.Columns[i]] && !all.Has[c] {
			all.Add(c)
			l.needsGrew = l.needsGrew || exists
		}
	}
	if !exists {
		shared = l.lower(r.Of.Rel, slices.Clone(all.List))
		l.sharedStreams[r.Of] = shared
	}
	s := shared
	s.fields, s.names = slices.Clone(shared.fields), map[*logical.Column]string{}
	for i, c := range r.Of.Columns {
		if all.Has[c] {
			s.names[r.Columns[i]] = shared.names[c]
		}
	}
	return s
}

func (l *lowerer) union(r *logical.Union, need *logical.ColumnSet) stream {
	columns := need.Among(r.Columns)
	if len(columns) == 0 {
		columns = r.Columns[:1]
	}
	out := stream{names: map[*logical.Column]string{}}
	for _, c := range columns {
		out.names[c] = l.newName(c.Hint)
	}
	out.fields = out.namesOf(columns)
	var from []string
	for i, in := range r.Inputs {
		var sources []*logical.Column
		for _, c := range columns {
			sources = append(sources, r.Sources[i][slices.Index(r.Columns, c)])
		}
		from = append(from, l.unionInput(r.At, in, sources, out.fields).name)
	}
	if out.name = from[0]; len(from) > 1 {
		out = l.add(r.At, "union", out)
		l.steps[len(l.steps)-1].Args = []Arg{list("from", from)}
	}
	return out
}

// unionInput lowers one input of a union, and projects it. All inputs must have the same plan types, so it converts each
// column whose plan type differs from that of a computed value.
func (l *lowerer) unionInput(at offset, r logical.Relation, columns []*logical.Column, names []string) stream {
	var (
		declared []*logical.Column
		values   []*logical.Expr
	)
	for _, c := range logical.SetOf(columns).List {
		if logical.DiffersFromComputed(c.Type) {
			declared = append(declared, c)
			values = append(values, retyped(logical.ColumnRef(c, at), c.Type))
		}
	}
	return l.project(at, l.derive(l.lower(r, columns), declared, values), columns, names)
}

func (l *lowerer) printer(names map[*logical.Column]string) logical.Printer {
	return logical.Printer{Names: names}
}

// label adds to the description of the latest step.
func (l *lowerer) label(text string) {
	step := &l.steps[len(l.steps)-1]
	step.Labels = append(step.Labels, text)
}

// aliasOf returns the end of a computed column's label, which is "" if the column has a generated name.
func aliasOf(c *logical.Column) string {
	if slices.Contains([]string{"value", "key", "argument", "member"}, c.Hint) {
		return ""
	}
	return " AS " + c.Hint
}
