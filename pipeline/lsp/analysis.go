package lsp

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/project"
	"github.com/runink/runink/pipeline/sql/sqltext"
)

// symbols holds the names that an analysis has found. It is not modified afterwards.
type symbols struct {
	scenarios []scenario
	// For a .sql file, step is the step that uses it. If there is none, files lists the tables in its directory.
	step  *blockRef
	files []string
	// tables holds the columns of the tables that are not streams, by their text in a query.
	tables map[string][]plan.Field
}

// blockRef identifies a block by its indexes in the syntax tree.
type blockRef struct{ scenario, block int }

type scenario struct {
	params  []string
	streams []stream
}

// stream is the output of a source or step.
type stream struct {
	name   string
	block  int
	isStep bool
	fields []plan.Field // nil if unknown
}

func fieldsOf(streams []stream, name string) []plan.Field {
	if i := slices.IndexFunc(streams, func(s stream) bool { return strings.EqualFold(s.name, name) }); i >= 0 {
		return streams[i].fields
	}
	return nil
}

// analysis compiles a copy of a document, and replaces the copy's symbols.
type analysis struct {
	document
	buffers     map[string]string // all open documents, by path
	draft       compile.Draft
	previous    symbols
	diagnostics []diagnostic
}

func (a *analysis) run(ctx context.Context) {
	a.previous, a.known = a.known, symbols{tables: map[string][]plan.Field{}}
	a.draft = compile.Draft{Buffers: a.buffers, Offline: !a.saved}
	if err := a.compile(compile.WithDraft(ctx, &a.draft)); err != nil {
		a.known = a.previous
		a.diagnostics = append(a.diagnostics, diagnostic{Severity: severityError, Source: "runink", Message: err.Error()})
	}
}

func (a *analysis) compile(ctx context.Context) (err error) {
	defer func() { // A compiler bug that unfinished text triggers must not end the session.
		if v := recover(); v != nil {
			err = fmt.Errorf("this is a compiler bug; please report it and include the file: %v", v)
		}
	}()
	if len(a.text) > compile.MaxSource {
		return fmt.Errorf("the file is not checked, because it is larger than %d bytes", compile.MaxSource)
	}
	path, text := a.path, string(a.text)
	if a.isSQL() {
		if path, text, a.known.step = a.findPipeline(); a.known.step == nil {
			return a.compileStatements(ctx)
		}
	}
	withUpstream := compile.WithTableCatalog(ctx, func(local compile.TableCatalog) compile.TableCatalog {
		return project.Upstream(filepath.Dir(path), local)
	})
	r, err := compile.Source(withUpstream, filepath.Dir(path), filepath.Base(path), []byte(text))
	if err != nil {
		return err
	}
	if !a.draft.SkippedSource {
		a.report(r)
	} else if !a.isSQL() {
		syntax := &compile.Result{Dir: r.Dir}
		syntax.File, syntax.Diags = a.parse()
		lang.CheckFile(syntax.File, syntax.Diags)
		a.report(syntax)
	}
	reader := &compile.Query{Table: func(string) string { return "" }}
	for i, sc := range r.File.Scenarios {
		a.known.scenarios = append(a.known.scenarios, a.scenarioOf(i, r.Graphs[sc]))
		for _, b := range sc.Blocks {
			if b.Doc != nil {
				a.learnTables(ctx, reader, r.Dir, b.Doc.Text)
			}
		}
	}
	return nil
}

// scenarioOf lists the streams of scenario i. A stream with errors keeps its previous columns.
func (a *analysis) scenarioOf(i int, g *graph.Graph) (sc scenario) {
	if g == nil {
		return sc
	}
	for _, p := range g.Params.List {
		sc.params = append(sc.params, p.Name)
	}
	for _, b := range g.Blocks {
		if b.Output == nil || b.IsCounter || b.MeasuresRule || strings.Contains(b.Name, ".") { // The user cannot name a generated block.
			continue
		}
		s := stream{name: b.Name, block: b.Index, isStep: b.Kind == plan.KindStep}
		if schema := graph.SchemaOf(b.Output); schema != nil {
			s.fields = schema.Fields
		} else if i < len(a.previous.scenarios) {
			s.fields = fieldsOf(a.previous.scenarios[i].streams, b.Name)
		}
		sc.streams = append(sc.streams, s)
	}
	return sc
}

// learnTables records the columns of the files and URIs in a query. It samples each again only after a save.
func (a *analysis) learnTables(ctx context.Context, q *compile.Query, dir, text string) {
	for _, t := range sqltext.Tables(text) {
		if _, done := a.known.tables[t.Text]; done || t.Name != "" && q.Table(t.Name) == "" {
			continue
		}
		if a.known.tables[t.Text] = a.previous.tables[t.Text]; a.saved || a.known.tables[t.Text] == nil {
			a.known.tables[t.Text] = q.Columns(ctx, dir, t.Text)
		}
	}
}

// findPipeline looks for a step that uses the .sql document: in the open pipelines, and in those in the document's
// directory and its parent. What cannot be read is not a candidate.
func (a *analysis) findPipeline() (path, text string, step *blockRef) {
	paths := slices.Sorted(maps.Keys(a.buffers))
	for _, dir := range []string{filepath.Dir(a.path), filepath.Dir(filepath.Dir(a.path))} {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return filepath.Ext(path) != ".dsl" }) {
		text, open := a.buffers[path]
		if info, err := os.Stat(path); !open && err == nil && info.Mode().IsRegular() && info.Size() <= compile.MaxSource {
			data, _ := os.ReadFile(path)
			text = string(data)
		}
		for i, sc := range lang.Parse(path, []byte(text), &lang.Diagnostics{}).Scenarios {
			for k, b := range sc.Blocks {
				if file := b.QueryFile(); file != "" && filepath.Join(filepath.Dir(path), file) == a.path {
					return path, text, &blockRef{i, k}
				}
			}
		}
	}
	return "", "", nil
}

// compileStatements checks a .sql file as `runink sql` would run it in its directory. It skips statements with
// parameters, whose types are unknown.
func (a *analysis) compileStatements(ctx context.Context) error {
	dir, q := filepath.Dir(a.path), &compile.Query{File: filepath.Base(a.path), Sink: "-"}
	if err := q.FindTables(dir, nil); err != nil {
		return err
	}
	a.known.files = q.TableNames
	for rest := string(a.text); rest != ""; {
		var statement string
		statement, rest, _ = sqltext.Cut(rest)
		if q.Text, _, _ = sqltext.StripExplain(sqltext.Padding(q.Text) + statement); sqltext.IsEmpty(statement) || sqltext.HasParameters(statement) {
			continue
		}
		draft := &compile.Draft{Offline: a.draft.Offline}
		r, err := q.Compile(compile.WithDraft(ctx, draft), dir)
		if err != nil {
			return err
		}
		if draft.SkippedSource {
			a.draft.SkippedSource = true
		} else {
			a.report(r)
		}
	}
	a.learnTables(ctx, q, dir, string(a.text))
	return nil
}

// report converts the compiler's diagnostics. A pipeline shows those of its other files where it names the file, or
// else at its start. A .sql file shows only its own.
func (a *analysis) report(r *compile.Result) {
	list, _ := r.Diags.First(lang.MaxShown)
	for _, x := range list {
		lines := append([]string{x.Message}, x.Notes...)
		if x.Hint != "" {
			lines = append(lines, "hint: "+x.Hint)
		}
		d := diagnostic{Severity: severityError, Code: string(x.Code), Source: "runink", Message: strings.Join(lines, "\n")}
		if x.Severity == lang.Warning {
			d.Severity = severityWarning
		}
		switch {
		case filepath.Join(r.Dir, x.Pos.File) == a.path:
			start := a.text.offsetOf(x.Pos)
			d.Range = a.text.span(start, start+x.Width)
		case a.isSQL():
			continue
		default:
			d.Message = lang.FormatPos(x.Pos) + ": " + d.Message
			if start := strings.Index(string(a.text), x.Pos.File); start >= 0 {
				d.Range = a.text.span(start, start+len(x.Pos.File))
			}
		}
		a.diagnostics = append(a.diagnostics, d)
	}
}
