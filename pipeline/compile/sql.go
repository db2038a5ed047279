package compile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql"
)

// A SQL step is replaced with the built-in steps that package sql translates it into, and with a source for each call
// of read. They are then compiled like the user's own blocks, so lineage, masks, dead letters and placement need no
// knowledge of SQL.

// Query is a pipeline that consists of one SQL query and one sink. Any rejected row fails its run.
type Query struct {
	File, Text string // File names the text in messages
	// Table returns the URI of a table that the query names, or "" if there is none.
	Table            func(name string) string
	TableNames       []string
	OneRow           string // the URI of a small table, for a query that reads no other
	Sink, SinkFormat string // SinkFormat may be empty
	// IntegerDivision makes / on two integers return an integer, as in PostgreSQL and SQLite.
	IntegerDivision bool
}

// Compile compiles the query. Relative paths start at dir.
func (q *Query) Compile(ctx context.Context, dir string) (*Result, error) {
	format := ""
	if q.SinkFormat != "" {
		format = ", format=" + lang.Quote(q.SinkFormat)
	}
	src := fmt.Sprintf("@nulls(sql)\nScenario: Query\n\n@step(\"sql\", name=query, file=%s, on_error=fail)\n\n@sink(%s, name=result, on_error=fail%s)\n",
		lang.Quote(q.File), lang.Quote(q.Sink), format)
	return compileSource(ctx, dir, "pipeline.dsl", []byte(src), options{query: q})
}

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
}

// errReported ends a translation whose cause has a diagnostic already.
var errReported = errors.New("already reported")

func (s *scenario) expandQuery(b *graph.Block) {
	b.Query, b.Output = b, &graph.Stream{Block: b}
	x := &expansion{s: s, b: b, written: b.AST}
	if !x.checkAnnotations() || !x.load() {
		return
	}
	steps, err := sql.Translate(x.text, b.Name, x)
	if e, ok := errors.AsType[*sql.Error](err); ok {
		s.Diags.Add(lang.CodeSQL, x.pos(e.Offset), e.Width, "%s", e.Message).WithHint("%s", e.Hint)
	}
	if err != nil {
		return
	}
	// The steps record their own null semantics, so they must not change those of the plan.
	defer func(nulls string, used bool) { s.nulls, s.usesSQLNulls = nulls, used }(s.nulls, s.usesSQLNulls)
	s.nulls = plan.NullsSQL
	for _, step := range steps[:len(steps)-1] {
		if x.add(plan.KindStep, step.Name, x.head("step", step.Kind, step.Args, step.At)).OutSchema == nil {
			return
		}
	}
	last := steps[len(steps)-1]
	b.AST = &lang.Block{Head: x.head("step", last.Kind, last.Args, last.At), Mods: x.written.Mods, Prose: b.Prose}
	b.AST.Head.Pos = b.Pos
	s.connectBlock(b, nil, new(int))
}

func (x *expansion) checkAnnotations() (ok bool) {
	s, head := x.s, x.written.Head
	ok = !head.Broken()
	for _, a := range head.Args {
		if a.Key != "" && (a.Column || !slices.Contains([]string{"name", "file", "on_error"}, a.Key)) {
			s.Diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "a SQL step has no key %q", a.Key).WithHint("the valid keys are name, file and on_error; the query names the streams that it reads")
			ok = false
		}
	}
	for _, m := range slices.Concat(x.written.Mod("parallel"), x.written.Mod("window")) {
		s.notImplemented(m.Pos, m.Width(), "@%s on a SQL step", m.Name)
		ok = false
	}
	return ok
}

// load finds the text of the query.
func (x *expansion) load() bool {
	s, file, doc := x.s, x.written.Head.Arg("file"), x.written.Doc
	switch {
	case (file == nil) == (doc == nil):
		s.Diags.Add(lang.CodeValue, x.b.Pos, x.b.Width(), "a SQL step needs either a doc string or file=").WithHint(`write the query below the step, between two lines of """`)
		return false
	case doc != nil:
		x.text, x.start = doc.Text, doc.TextPos
		return true
	case s.query != nil:
		x.text = s.query.Text
	default:
		text, err := readQuery(filepath.Join(s.dir, file.Value.Text))
		if err != nil {
			s.Diags.Add(lang.CodeValue, file.Value.Pos, file.Value.Width(), "cannot read the query: %v", err).WithHint("specify a path relative to the .dsl file")
			return false
		}
		x.text = string(text)
	}
	x.text, x.start = strings.TrimPrefix(x.text, "\ufeff"), plan.Pos{File: file.Value.Text, Line: 1, Col: 1}
	if s.queryFiles == nil {
		s.queryFiles = map[string][]byte{}
	}
	s.queryFiles[x.start.File] = []byte(x.text)
	s.Diags.AddSource(x.start.File, []byte(x.text))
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
	before := x.text[:min(offset, len(x.text))]
	return plan.Pos{File: x.start.File, Line: x.start.Line + strings.Count(before, "\n"), Col: len(before) - strings.LastIndexByte(before, '\n')}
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

// add compiles a generated block. It is placed and handles errors like the SQL step.
func (x *expansion) add(kind plan.BlockKind, name string, head *lang.Annotation) *graph.Block {
	s := x.s
	part := &graph.Block{AST: &lang.Block{Head: head}, Index: x.b.Index, Query: x.b, OwnPlacement: x.b.OwnPlacement, UsesGPUs: x.b.UsesGPUs}
	part.Name, part.Kind, part.Pos, part.Prose = name, kind, head.Pos, "part of the query "+x.b.Name
	part.Requires, part.Affinity, part.OnError = x.b.Requires, x.b.Affinity, x.b.OnError
	// Clone the list, because the caller is still iterating over the original.
	s.Blocks, s.ByName[name] = slices.Insert(slices.Clone(s.Blocks), slices.Index(s.Blocks, x.b), part), part
	if kind == plan.KindSource {
		s.parseURI(part, head.Args[0].Value)
	}
	s.connectBlock(part, nil, new(int))
	return part
}

// Params implements sql.Catalog.
func (x *expansion) Params() []plan.Param { return x.s.Params.List }

// DividesIntegers implements sql.Dialect.
func (x *expansion) DividesIntegers() bool { return x.s.query != nil && x.s.query.IntegerDivision }

// TableNames implements sql.Catalog.
func (x *expansion) TableNames() []string {
	if x.s.query != nil {
		return x.s.query.TableNames
	}
	return x.s.streamsAbove(x.b)
}

// Table implements sql.Catalog.
func (x *expansion) Table(name string, at int) (*sql.Table, error) {
	if q := x.s.query; q != nil {
		if uri := q.Table(name); uri != "" {
			return x.Read(uri, nil, at)
		}
		return nil, nil
	}
	block, port, hasPort := strings.Cut(name, ".")
	known := x.TableNames()
	i := slices.Index(known, block)
	if i < 0 {
		i = slices.IndexFunc(known, func(other string) bool { return strings.EqualFold(other, block) })
	}
	if i < 0 {
		return nil, nil
	}
	if name = known[i]; hasPort {
		name += "." + port
	}
	return x.table(name, x.s.resolveStream(x.b, lang.Value{Text: name, Pos: x.pos(at)}), at)
}

// AnyTable implements sql.Catalog.
func (x *expansion) AnyTable(at int) (*sql.Table, error) {
	if q := x.s.query; q != nil {
		return x.Read(q.OneRow, nil, at)
	}
	for _, b := range x.s.Blocks {
		if b.Kind == plan.KindSource && b.Output != nil && (b.Query == nil || b.Query == x.b) && !b.IsStreaming() {
			return x.table(b.Name, b.Output, at)
		}
	}
	return nil, &sql.Error{Offset: at, Message: "a query without FROM needs a source above it", Hint: "add a @source, or read a file with read('file')"}
}

// Read implements sql.Catalog.
func (x *expansion) Read(uri string, options []sql.Arg, at int) (*sql.Table, error) {
	if !strings.Contains(uri, "://") && uri != "-" {
		uri = "file://" + uri
	}
	for _, o := range options {
		if slices.Contains([]string{"name", "on_error", "follow"}, o.Key) {
			return nil, &sql.Error{Offset: at, Message: "read has no option " + o.Key, Hint: "declare a @source above the step instead"}
		}
	}
	head := x.head("source", uri, options, at)
	lang.CheckAnnotation(head, lang.InBlock, x.s.Diags)
	x.sources++
	b := x.add(plan.KindSource, x.b.Name+"."+nameOfURI(uri, plan.KindSource)+"-"+strconv.Itoa(x.sources), head)
	return x.table(b.Name, b.Output, at)
}

func (x *expansion) table(name string, st *graph.Stream, at int) (*sql.Table, error) {
	if graph.SchemaOf(st) == nil {
		return nil, errReported
	}
	if st.Block.IsStreaming() {
		x.s.notImplemented(x.pos(at), len(name), "a query over an unbounded stream")
		return nil, errReported
	}
	return &sql.Table{Stream: name, Fields: st.Schema.Fields, Rows: x.s.estimateRows(st.Block)}, nil
}

// estimateRows guesses the size of a block's output from that of its first source.
func (s *scenario) estimateRows(b *graph.Block) float64 {
	const bytesPerRow, unknown = 100, 1e6
	for len(b.Inputs) > 0 {
		b = b.Inputs[0].Block
	}
	path, local := s.sourcePath(b)
	if !local {
		return cmp.Or(b.EstimatedRows, unknown)
	}
	files, err := s.sourceFiles(b, path)
	if err != nil || len(files) == 0 { // A source with a contract may have no files yet.
		return unknown
	}
	info, err := os.Stat(files[0])
	if err != nil || len(files) == 1 && b.EstimatedRows > 0 {
		return cmp.Or(b.EstimatedRows, unknown)
	}
	return max(b.EstimatedRows, float64(info.Size())*float64(len(files))/bytesPerRow)
}
