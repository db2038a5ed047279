package compile

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/operator/series"
	"github.com/runink/runink/pipeline/sql"
)

// A SQL step is replaced with the built-in steps that package sql translates it into, and with a source for each call
// of read. They are then compiled like the user's own blocks, so lineage, masks, dead letters and placement need no
// knowledge of SQL.

func isSQLStep(b *graph.Block) bool {
	name := b.AST.Head.Positional(0)
	return b.Kind == plan.KindStep && !b.IsLLM() && name != nil && name.Value.Text == lang.SQLStep
}

// expansion is a SQL step that is being replaced. It implements sql.Catalog.
type expansion struct {
	s       *scenario
	b       *graph.Block
	written *lang.Block
	text    string
	start   plan.Pos // of the text, which begins a line
	sources int
	tables  map[string]*logical.Table
	blocks  map[string]*graph.Block // by Table.Stream
	aliases []*tableAlias
	uses    []tableUse
	views   map[*logical.Table]*sql.View // by placeholder

	differences []difference
	lineStarts  []int // of text, once pos has been called
	ownsBlocks  bool  // insert has cloned the scenario's list
}

// errReported ends a translation whose cause has a diagnostic already.
var errReported = errors.New("already reported")

func (s *scenario) expandQuery(b *graph.Block) {
	b.Query, b.Output = b, &graph.Stream{Block: b}
	x := &expansion{s: s, b: b, written: b.AST, tables: map[string]*logical.Table{}, blocks: map[string]*graph.Block{}}
	defer func() {
		if b.OutSchema == nil && s.Stream != nil { // Its readers must not add errors about a bounded input.
			b.Flow = &plan.Flow{}
		}
	}()
	if !x.checkAnnotations() || !x.parseAliases() || !x.load() {
		return
	}
	var disabled []rules.Rule
	if s.query != nil {
		disabled = s.query.DisabledRules
	}
	steps, err := sql.Translate(x.text, b.Name, x, disabled...)
	if e, ok := errors.AsType[*sql.Error](err); ok {
		at := x.pos(e.Offset)
		d := s.Diags.Add(lang.CodeSQL, at, e.Width, "%s", e.Message).WithHint("%s", e.Hint)
		if line, _, _ := strings.Cut(x.text[x.lineStarts[at.Line-x.start.Line]:], "\n"); strings.ContainsAny(line, "\u00a0\u202f\u2007") {
			d.Note("this line has a no-break space, which SQL takes for a letter")
		}
		if e.Hint == sql.CastToNumber {
			x.proposeDecimals()
		}
	}
	if err != nil || !x.checkAliasesUsed() || !x.checkOptionsApply(steps) {
		return
	}
	x.dropUnreadSources(steps)
	x.warnOfDialect()
	x.warnOfTextOrder()
	// The steps record their own null semantics, so they must not change those of the plan.
	defer func(nulls string, used bool) { s.nulls, s.usesSQLNulls = nulls, used }(s.nulls, s.usesSQLNulls)
	s.nulls = plan.NullsSQL
	for _, step := range steps[:len(steps)-1] {
		if x.addStep(step).OutSchema == nil {
			return
		}
	}
	last := steps[len(steps)-1]
	b.AST = &lang.Block{Head: x.head("step", last.Kind, last.Args, last.At), Prose: b.Prose}
	b.AST.Mods = slicesx.Without(x.written.Mods, func(m *lang.Annotation) bool { return m.Name == "parallel" || m.Name == "window" })
	b.AST.Head.Pos, b.Estimate = b.Pos, last.Rows
	b.SampledShapes = last.SampledShapes
	s.connectBlock(b, nil, new(int))
	b.SetQueryText(x.text)
	x.markExcluding(steps)
	x.markStarred()
}

func (x *expansion) checkAnnotations() (ok bool) {
	s, head := x.s, x.written.Head
	ok = !head.Broken()
	for _, a := range head.Args {
		if a.Key != "" && (a.Column || !slices.Contains([]string{"name", "file", "tables", "on_error", "ttl", "refresh"}, a.Key)) {
			s.Diags.AddAtKey(lang.CodeKey, &a, "a SQL step has no key %q", a.Key).WithHint("the valid keys are name, file, tables, on_error, ttl and refresh; the query names the streams that it reads")
			ok = false
		}
	}
	for _, m := range slices.Concat(x.written.Mod("parallel"), x.written.Mod("window")) {
		for _, a := range m.Args {
			if !slices.Contains([]string{"", "max", "lateness", "idle", "ahead", "jump", "zone"}, a.Key) {
				s.Diags.AddAtKey(lang.CodeKey, &a, "@%s on a SQL step has no key %q", m.Name, a.Key).WithHint("remove it; the query determines its keys, times and windows, as in tumble(bids, at, INTERVAL '1 hour', early => true)")
				ok = false
			}
		}
	}
	return ok
}

// checkOptionsApply reports an annotation that no part of the query can use. A batch pipeline may
// have the options of a stream, so that only follow= needs to change between the two.
func (x *expansion) checkOptionsApply(steps []sql.Step) bool {
	diags := x.s.Diags
	changes := slices.ContainsFunc(slices.Collect(maps.Values(x.tables)), func(t *logical.Table) bool { return t.Changes })
	if ttl := x.written.Head.Arg("ttl"); changes && ttl != nil && !slices.ContainsFunc(steps, func(st sql.Step) bool { return st.Updates || st.Ordered }) {
		diags.AddAtKey(lang.CodeMisplaced, ttl, "the rows of a changing table do not expire").WithHint("remove ttl=")
		return false
	}
	// The windows of a changing table have no watermark, but they do use zone=.
	if m := x.written.Mod("window"); len(m) > 0 && x.s.Stream != nil && !changes && !slices.ContainsFunc(steps, func(st sql.Step) bool { return st.Window != nil }) {
		diags.AddAt(lang.CodeMisplaced, m[0], "the query has no window of time, no lag and no join of two streams").WithHint("remove @window, or read a table with tumble, hop or session")
		return false
	}
	if m := x.written.Mod("parallel"); len(m) > 0 && !slices.ContainsFunc(steps, func(st sql.Step) bool { return st.Parallel }) {
		diags.AddAt(lang.CodeMisplaced, m[0], "no part of the query can run in parallel").Warn().WithHint("move @parallel to its source")
	}
	return true
}

// load finds the text of the query.
func (x *expansion) load() bool {
	s, file, doc := x.s, x.written.Head.Arg("file"), x.written.Doc
	switch {
	case (file == nil) == (doc == nil):
		s.Diags.AddAt(lang.CodeValue, x.b, "a SQL step needs either a doc string or file=").WithHint(`write the query below the step, between two lines of """`)
		return false
	case doc != nil:
		x.text, x.start = doc.Text, doc.TextPos
		return true
	case s.query != nil:
		x.text = s.query.Text
	default:
		text, err := readQuery(s.directories.path(file.Value.Text))
		if err != nil {
			s.Diags.AddAt(lang.CodeValue, file.Value, "cannot read the query: %v", err).WithHint("specify a path relative to the .dsl file")
			return false
		}
		x.text = string(text)
	}
	x.text, x.start = lang.DecodeText([]byte(x.text)), plan.Pos{File: s.directories.shown(file.Value.Text), Line: 1, Col: 1}
	mapsx.Set(&s.queryFiles, x.start.File, []byte(x.text))
	s.Diags.AddSource(x.start.File, []byte(x.text))
	x.text = s.vars.expand(x.text)
	return true
}

func readQuery(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err == nil && (!info.Mode().IsRegular() || info.Size() > sql.MaxBytes) {
		err = fmt.Errorf("%s is not a file of at most %d bytes", filepath.Base(path), sql.MaxBytes)
	}
	if err != nil {
		return nil, err
	}
	return os.ReadFile(path)
}

// pos returns the position of an offset in the query.
func (x *expansion) pos(offset int) plan.Pos {
	if x.lineStarts == nil {
		start := 0
		for line := range strings.SplitAfterSeq(x.text, "\n") {
			x.lineStarts = append(x.lineStarts, start)
			start += len(line)
		}
	}
	offset = min(offset, len(x.text))
	next, _ := slices.BinarySearch(x.lineStarts, offset+1)
	return plan.Pos{File: x.start.File, Line: x.start.Line + next - 1, Col: offset - x.lineStarts[next-1] + 1}
}

// head returns the annotation of a generated block.
func (x *expansion) head(name, first string, args []sql.Arg, offset int) *lang.Annotation {
	pos := x.pos(offset)
	head := &lang.Annotation{Name: name, Pos: pos, Args: []lang.Arg{{KeyPos: pos, Value: lang.Value{Text: first, Pos: pos}}}}
	for _, a := range args {
		v := lang.Value{Text: a.Value, Pos: pos}
		if a.IsList {
			v.Kind = lang.ValueList
		}
		for _, element := range a.List {
			v.List = append(v.List, lang.Value{Text: element, Pos: pos})
		}
		head.Args = append(head.Args, lang.Arg{Key: a.Key, Column: a.Column, KeyPos: pos, Value: v})
	}
	return head
}

// addStep compiles a step of the query, with those of the SQL step's options that apply to it.
func (x *expansion) addStep(step sql.Step) *graph.Block {
	s, head := x.s, x.head("step", step.Kind, step.Args, step.At)
	b := x.insert(plan.KindStep, step.Name, head)
	if labels := strings.Join(step.Labels, ", "); labels != "" {
		b.Prose += ": " + labels
	}
	if b.Estimate = step.Rows; step.Series != nil {
		head.Args[0].Value.Text, b.Step = series.Def.Name, series.Step(step.Series.Rows)
		b.OutSchema = s.registerSchema(&graph.Schema{Name: b.Name, Fields: []plan.Field{{Name: step.Series.Column, Type: "int64"}}})
		b.InSchema, b.Output = b.OutSchema, &graph.Stream{Block: b, Schema: b.OutSchema}
		setLineage(b, step.Series.Column, nil)
		return b
	}
	if step.Recursion != nil {
		x.addRecursion(b, step.Recursion)
		return b
	}
	for _, a := range x.written.Head.Args {
		if a.Key == "ttl" && (step.Updates || step.Ordered) || a.Key == "refresh" && step.Lookup {
			head.Args = append(head.Args, a)
		}
	}
	if step.Window != nil {
		window := x.head("window", "", step.Window, step.At)
		window.Args = window.Args[1:]
		for _, written := range x.written.Mod("window") {
			window.Args = append(window.Args, written.Args...)
		}
		if head.Arg("with") != nil || step.Ordered { // These steps have no days.
			window.Args = slices.DeleteFunc(window.Args, func(a lang.Arg) bool { return a.Key == "zone" })
		}
		b.AST.Mods = append(b.AST.Mods, window)
	}
	if step.Parallel && (s.Stream == nil || step.Unbounded) {
		b.AST.Mods = append(b.AST.Mods, x.written.Mod("parallel")...)
	}
	s.parseWindow(b)
	s.parseParallel(b)
	if s.connectBlock(b, nil, new(int)); b.Step != nil {
		b.Step.Build = step.Build
	}
	if step.RarelyRejects {
		b.RareRejections = append(b.RareRejections, "step")
	}
	return b
}

// insert adds a generated block to the graph. It is placed and handles errors like the SQL step.
func (x *expansion) insert(kind plan.BlockKind, name string, head *lang.Annotation) *graph.Block {
	s := x.s
	part := &graph.Block{AST: &lang.Block{Head: head}, Index: x.b.Index, Query: x.b, OwnPlacement: x.b.OwnPlacement, UsesGPUs: x.b.UsesGPUs}
	part.Name, part.Kind, part.Pos, part.Prose = name, kind, head.Pos, "part of the query "+x.b.Name
	part.Requires, part.Affinity, part.OnError = x.b.Requires, x.b.Affinity, x.b.OnError
	if !x.ownsBlocks { // The caller is still iterating over the original.
		s.Blocks = slices.Clone(s.Blocks)
		x.ownsBlocks = true
	}
	s.Blocks = slices.Insert(s.Blocks, slices.Index(s.Blocks, x.b), part)
	s.ByName[name] = part
	return part
}

// Params implements sql.Catalog.
func (x *expansion) Params() []plan.Param { return x.s.Params.List }

// DeclareStart implements sql.Session.
func (x *expansion) DeclareStart(at int) bool {
	params := &x.s.Params
	if params.Find(plan.RunStarted) == nil {
		params.List = append(params.List, plan.Param{Name: plan.RunStarted, Type: "time", Pos: x.pos(at)})
	}
	return x.s.Stream == nil && params.Find(plan.RunStarted).Type == "time"
}

// ConstantParam implements sql.Session.
func (x *expansion) ConstantParam(name string) (typ, text string) {
	if x.s.query == nil {
		return "", ""
	}
	p := x.s.query.Constants[name]
	return p.Type, p.Default
}

// DividesIntegers implements sql.Session.
func (x *expansion) DividesIntegers() bool {
	return x.s.postgresDialect || x.s.query != nil && x.s.query.IntegerDivision
}

// WindowZone implements sql.Session.
func (x *expansion) WindowZone() string {
	if m := x.written.Mod("window"); len(m) > 0 && m[0].Arg("zone") != nil {
		return m[0].Arg("zone").Value.Text
	}
	return ""
}

// Settings implements sql.Session.
func (x *expansion) Settings() logical.Settings {
	s := x.s
	return logical.Settings{Postgres: s.postgresDialect, Streaming: s.Stream != nil, TimesAsKeys: s.timesAsKeys}
}

// joinsEqualTimes reports whether a query joins two streams on the equality of their event times.
func joinsEqualTimes(b *graph.Block) bool {
	st := b.Step
	return st != nil && st.SQL && st.Timed != nil && st.Timed.Within != nil && st.Timed.Within[0] == st.Timed.Within[1]
}
