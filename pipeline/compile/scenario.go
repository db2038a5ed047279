package compile

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/pipeline/compile/access"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/compile/gotypes"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/lint"
	"github.com/runink/runink/pipeline/compile/routing"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/local"
)

// scenario holds the state for compiling one pipeline. The passes run in this order:
//
//   - blocks and their names
//   - streams and their types, from top to bottom
//   - routing and failure handling
//   - placement and lineage
type scenario struct {
	*graph.Graph
	ctx         context.Context
	dir         string // directory of the .dsl file
	file        *lang.File
	ast         *lang.Scenario
	loader      *gotypes.Loader
	linter      *lint.Linter
	vars        variables
	directories directories
	// sinkChecks run once all columns are known.
	sinkChecks []func()
	options
	assumptions
	nulls        string // the value of @nulls
	hasQuery     bool   // there is a SQL step, which must see the nulls of its sources
	usesSQLNulls bool   // SQL null semantics change the result of some expression

	postgresDialect bool // SQL has PostgreSQL's meaning where DuckDB's differs

	name   string
	nameAt *lang.Value // the value of @name, or nil

	herd, owner, module       string
	schedule                  *plan.Schedule
	partitioned               *plan.Partitioning
	scheduleAt, partitionedAt *lang.Annotation
	unavailable               bool                           // see Result
	dependsOnScale            bool                           // see Result
	proposedDecimals          []sourceColumn                 // for the next attempt
	previousSources           map[string]plan.InferredSource // inferred in the last run; nil until a source needs it
	proposedWidenings         graph.Widenings                // for the next attempt
	declaredNames             map[string]bool                // the predicted names of all blocks, for colocate_with
	columns                   []plan.ColumnLineage
	schemas                   map[string]*graph.Schema // schemas that do not come from Go types, by name
	examples                  []local.Example
	queryFiles                map[string][]byte // the files of SQL steps, by name
	definitions               map[string]string // as in plan.Plan
	// inspections stand in for the systems of external tables, by argsFingerprint. inspected describes the last source that was sampled.
	inspections map[string]*table.Inspection
	inspected   table.Inspection
	stepFiles   map[string][]byte // the digests of the files of external steps, by name

	contractFiles map[string][]byte // the ODCS files, by name
}

func newScenario(ctx context.Context, r *Result, sc *lang.Scenario, loader *gotypes.Loader) *scenario {
	g := graph.New(r.Diags)
	g.HasGoSteps = hasGoSteps(r.File)
	return &scenario{Graph: g, ctx: ctx, nulls: plan.NullsSQL, dir: r.Dir, file: r.File, ast: sc, loader: loader, linter: lint.New(g), proposedWidenings: graph.Widenings{}, stepFiles: map[string][]byte{}}
}

func (s *scenario) notImplemented(pos plan.Pos, width int, format string, args ...any) {
	s.Diags.Add(lang.CodeNotImplemented, pos, width, "not implemented yet: "+format, args...).
		WithHint("docs/start/status.md lists what is implemented")
}

// resolve runs all analysis passes. After an error, each pass continues as far as the results of the earlier passes
// allow.
func (s *scenario) resolve() {
	s.checkLanguage()
	s.parseDialect()
	s.parseName()
	s.parseSectionAnnotations()
	s.applyTarget()
	s.parseCheckpoint()
	s.collectBlocks()
	s.checkBlockHerds()
	s.hasQuery = slices.ContainsFunc(s.Blocks, isSQLStep)
	var current *graph.Stream
	sources := 0
	columns, limitColumns := 0, s.forCluster && !s.isLocal()
	for _, b := range s.Blocks {
		current = s.connectBlock(b, current, &sources)
		if !limitColumns || b.Kind != plan.KindStep || b.OutSchema == nil {
			continue
		}
		columns += len(b.OutSchema.Fields)
		if err := bundle.CheckColumns(columns); err != nil {
			reportTooLarge(s.Diags, b.Pos, err)
			return
		}
	}
	s.linter.CheckAmbiguousColumns(s.ambiguous)
	s.checkFileConflicts()
	s.checkManagedTables()
	s.checkPartitioning()
	access.CheckUsable(s.Graph)
	s.compileQualityRules()
	s.linter.CheckComparisons()
	s.linter.CheckIncrementalReads()
	s.checkStreaming()
	s.preferCopiedWords()
	s.recordGuesses()
	cdc.Check(s.Graph, s.loader, s.proposedWidenings)
	cdc.PlanFeeds(s.Graph)
	for _, check := range s.sinkChecks {
		check()
	}
	routing.Route(s.Graph)
	s.resolveExamples()
}

// isLocal reports whether the pipeline uses standard input or output, which is possible only in a local run.
func (s *scenario) isLocal() bool {
	return slices.ContainsFunc(s.Blocks, func(b *graph.Block) bool {
		uri := b.AST.Head.Positional(0)
		return b.Kind != plan.KindStep && uri != nil && uri.Value.Text == "-"
	})
}

// parseSectionAnnotations parses the annotations above Feature: and Scenario:.
func (s *scenario) parseSectionAnnotations() {
	for _, a := range append(append([]*lang.Annotation{}, s.file.Feature.Defaults...), s.ast.Defaults...) {
		if a.Name == "schedule" {
			s.parseSchedule(a)
		} else if a.Name == "partitioned" {
			s.parsePartitioned(a)
		}
		arg := a.Positional(0)
		if arg == nil {
			continue
		}
		switch a.Name {
		case "herd":
			s.herd = s.parseHerdName(arg.Value)
		case "nulls":
			if s.nulls = arg.Value.Text; s.nulls != plan.NullsSQL && s.nulls != "reject" {
				s.Diags.AddAt(lang.CodeValue, arg.Value, "@nulls must be sql or reject, not %q", s.nulls).
					WithHint("remove it for SQL's rules, or write @nulls(reject)")
			}
		case "owner":
			s.owner = arg.Value.Text
		case "module":
			s.module = arg.Value.Text
		case "param":
			s.parseParam(a, arg.Value)
		}
	}
	s.checkScheduledParam()
}

// singleValue returns the value of an annotation that a section may have only once, or nil if it is absent.
func (s *scenario) singleValue(section []*lang.Annotation, name string) (v *lang.Value) {
	for _, a := range section {
		switch arg := a.Positional(0); {
		case a.Name != name || arg == nil:
		case v != nil:
			s.Diags.AddAt(lang.CodeArgs, a, "section has more than one @%s annotation", name).Note("the first one is at %s", v.Pos).WithHint("remove one of them")
		default:
			v = &arg.Value
		}
	}
	return v
}

func (s *scenario) parseParam(a *lang.Annotation, name lang.Value) {
	p := plan.Param{Name: name.Text, Type: "string", Required: true, Pos: a.Pos}
	if !graph.IsIdent(p.Name) {
		s.Diags.AddAtText(lang.CodeParam, name, "invalid parameter name %q", p.Name).
			WithHint("use letters, digits and _, and do not start with a digit")
		return
	}
	if old := s.Params.Find(p.Name); old != nil {
		s.Diags.AddAtText(lang.CodeDuplicate, name, "duplicate parameter %q", p.Name).
			Note("the first one is at %s", old.Pos).WithHint("remove or rename one of them")
		return
	}
	if t := a.Arg("type"); t != nil {
		p.Type = t.Value.Text
		if !slices.Contains(rule.ParamTypes, p.Type) {
			s.Diags.AddAt(lang.CodeParam, t.Value, "unknown type %q", p.Type).
				WithHint("%s", cmp.Or(lang.DidYouMean(p.Type, rule.ParamTypes), "the types are "+strings.Join(rule.ParamTypes, ", ")))
			p.Type = "string"
		}
	}
	if d := a.Arg("default"); d != nil {
		p.Default, p.Required = rule.Normalize(p.Type, d.Value.Text), false
		if _, err := rule.Param(p.Type, p.Default); err != nil {
			s.Diags.AddAt(lang.CodeParam, d.Value, "invalid default for parameter %q: %q is not %s", p.Name, p.Default, rule.Article(p.Type)).
				WithHint("write %s, or omit default= to make the parameter required", rule.FormatHint(p.Type, ""))
		}
	}
	s.Params.List = append(s.Params.List, p)
}

// collectBlocks creates the blocks and sets their kind, name and URI.
func (s *scenario) collectBlocks() {
	for i, ab := range s.ast.Blocks {
		b := &graph.Block{AST: ab, Index: i}
		s.applyDefinition(b)
		b.Kind = plan.BlockKind(b.AST.Head.Name)
		if b.IsLLM() {
			b.Kind = plan.KindStep
		}
		switch b.Kind {
		case plan.KindSource, plan.KindStep, plan.KindSink, plan.KindDLQ, plan.KindDiscard:
		default:
			continue // CheckFile has already reported it
		}
		b.Prose, b.Pos = ab.Prose, ab.Head.Pos
		s.parseFollow(b)
		s.assignName(b)
		s.Blocks = append(s.Blocks, b)
		s.parseModifiers(b)
		// An attached @dlq becomes a separate block that receives this block's rejected rows.
		for _, m := range ab.Mod("dlq") {
			d := &graph.Block{AST: &lang.Block{Head: m}, Index: i}
			d.Kind, d.Pos = plan.KindDLQ, m.Pos
			s.assignName(d)
			d.AttachedTo = b
			s.Blocks = append(s.Blocks, d)
		}
	}
}

// assignName determines a block's name and registers the block under it.
func (s *scenario) assignName(b *graph.Block) {
	head := b.AST.Head
	arg := head.Positional(0)
	pos, width := head.Pos, head.Width()
	switch n := head.Arg("name"); {
	case n != nil:
		b.Name, pos, width = n.Value.Text, n.Value.At(0), len(n.Value.Text)
		if !isBlockName(b.Name) {
			s.Diags.Add(lang.CodeValue, pos, max(width, 1), "invalid block name %q", b.Name).
				WithHint("%s", cmp.Or(backquoteHint(head, "name"), "start with a letter, and use at most 63 letters, digits, _ and -"))
		}
	case arg == nil: // already reported
		b.Name = fmt.Sprintf("%s-%d", b.Kind, b.Index)
	case b.IsLLM(), b.Kind == plan.KindDiscard:
		b.Name = head.Name
	case b.Kind == plan.KindStep:
		b.Name, pos, width = graph.DefaultStepName(arg.Value.Text), arg.Value.At(0), len(arg.Value.Text)
	case arg.Value.Text == "-":
		b.Name = map[plan.BlockKind]string{plan.KindSource: "stdin", plan.KindSink: "stdout"}[b.Kind]
		if b.Name == "" {
			b.Name = "rejected"
		}
	default:
		b.Name, b.NamedByURI = nameOfURI(arg.Value.Text, b.Kind), true
	}
	if old := s.ByName[b.Name]; old != nil && graph.IsUnnamedStep(b) && graph.IsUnnamedStep(old) {
		s.numberDuplicate(b)
	} else if old != nil && b.NamedByURI && b.Kind == plan.KindSink && s.ByName[b.Name+"-out"] == nil && len(b.Name) < 60 {
		b.Name += "-out" // no block reads from a sink, so renaming the sink breaks no reference
	} else if old != nil {
		s.Diags.Add(lang.CodeDuplicate, pos, max(width, 1), "two blocks are named %q", b.Name).
			Note("the first one is at %s", old.Pos).WithHint(`give one of them a different name="…"`)
		b.Name = fmt.Sprintf("%s-%d", b.Name, b.Index)
	}
	s.ByName[b.Name] = b
	if arg != nil && b.Kind == plan.KindDiscard {
		b.Reason = arg.Value.Text
	} else if arg != nil && b.Kind != plan.KindStep && !b.IsMalformed() {
		s.parseURI(b, arg.Value)
	}
}

// nameOfURI returns the default name of a block without name=. It uses the last path segment of the URI that yields
// a valid name, without file extensions. For example, sales/*.xml becomes sales, and "May 2024.csv" becomes
// May_2024.
func nameOfURI(uri string, kind plan.BlockKind) string {
	if table, ok := strings.CutPrefix(uri, plan.TableScheme); ok {
		uri = table[strings.LastIndexByte(table, '.')+1:]
	}
	if name := stem(uri); isBlockName(name) {
		return name
	}
	_, location, _ := strings.Cut(uri, "://")
	for _, part := range slices.Backward(strings.Split(withoutParams(location), "/")) {
		if strings.ContainsAny(part, "{=") {
			continue
		}
		part, _, _ = strings.Cut(part, ".")
		words := strings.FieldsFunc(part, func(r rune) bool { return r >= utf8.RuneSelf || !unicode.IsLetter(r) && !unicode.IsDigit(r) })
		if name := strings.Join(words, "_"); isBlockName(name) {
			return name
		}
	}
	return string(kind)
}

// stem returns the last path segment of a URI without its file extensions.
func stem(uri string) string {
	base := path.Base(strings.TrimRight(uri, "/"))
	if i := strings.IndexByte(base, '.'); i > 0 {
		base = base[:i]
	}
	return base
}

func isBlockName(s string) bool {
	for i, r := range s {
		letter := r == '_' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z'
		if !letter && (i == 0 || r != '-' && (r < '0' || r > '9')) {
			return false
		}
	}
	return s != "" && len(s) <= 63
}

// parseURI parses the URI of a source, sink or dead-letter output, and determines its scheme and format.
func (s *scenario) parseURI(b *graph.Block, v lang.Value) {
	b.URI = v.Text
	s.Params.Check(s.Diags, v)
	s.checkReservedURI(b, v)
	uriError := func(format string, args ...any) *lang.Diagnostic {
		return s.Diags.AddAtText(lang.CodeURI, v, format, args...)
	}
	if v.Text == "-" {
		s.resolveStdio(b)
		return
	}
	scheme, location, ok := strings.Cut(v.Text, "://")
	switch {
	case !ok:
		uriError("%q is not a URI", v.Text).WithHint("write file://%s", v.Text)
		return
	case strings.HasPrefix(v.Text, plan.TableScheme):
		s.resolveManagedTable(b, location, uriError)
		return
	case scheme != "file":
		s.resolveConnector(b, v, scheme, location, uriError)
		return
	case location == "" || strings.HasSuffix(location, "/") && b.Kind != plan.KindSource:
		uriError("%q does not include a file name", v.Text).WithHint("add a file name, as in file://out/late.jsonl")
		return
	}
	if strings.Contains(withoutParams(location), "{") {
		if b.Kind != plan.KindSink {
			uriError("{column} is not allowed in the URI of a %s", b.Kind).WithHint("only a sink can have one file per column value; to read several files, use * in the source's file name")
			return
		}
		s.parseURIColumns(b, location, uriError)
	}
	if dir, ok := s.sourcePath(b); ok && b.Kind == plan.KindSource && files.IsDir(dir) {
		b.URI = strings.TrimSuffix(b.URI, "/") + "/" // the trailing slash records in the plan that there are several files
	}
	s.resolveFormat(b, v, location, uriError)
}

// resolveStdio determines the format of a block that reads standard input or writes standard output.
func (s *scenario) resolveStdio(b *graph.Block) {
	b.Format = "jsonl"
	a := b.AST.Head.Arg("format")
	switch {
	case b.Kind == plan.KindSink:
		s.parseWriteOptions(b, b.AST.Head.Positional(0).Value, "-.jsonl", nil)
	case a != nil:
		s.parseFormatArg(b, a)
	case b.Kind == plan.KindSource && !b.IsStreaming():
		if t, err := s.sampleStdin(b, ""); err == nil { // If sampling fails, ask for format= below. The sampling error itself is reported once the user has added it.
			b.Format = t.Format
			return
		}
		s.Diags.AddAt(lang.CodeURI, b, "cannot determine the format of standard input").WithHint(`specify the format: @source("-", format=csv) or format=jsonl`)
	}
}

// parseFormatArg parses the format= argument of a source. The argument need not say whether the text is
// tab-separated or a JSON array, because that is detected from the content.
func (s *scenario) parseFormatArg(b *graph.Block, a *lang.Arg) {
	f := formats.Find(a.Value.Text)
	if f == nil {
		s.reportUnknownFormat(a)
		return
	}
	b.Format = infer.NameOf(f)
}

// resolveFormat determines the format of a file. It uses format= if present. Otherwise it uses the file extension,
// together with the file's first bytes if the file already exists.
func (s *scenario) resolveFormat(b *graph.Block, v lang.Value, file string, uriError func(string, ...any) *lang.Diagnostic) {
	suffix := path.Ext(file)
	switch b.Kind {
	case plan.KindSink:
		s.parseWriteOptions(b, v, file, uriError)
		return
	case plan.KindDLQ:
		b.Format = "jsonl"
		if suffix != ".jsonl" {
			uriError("rejected rows must be written to a .jsonl file").WithHint("change the file extension to .jsonl")
		}
		return
	}
	if a := b.AST.Head.Arg("format"); a != nil {
		s.parseFormatArg(b, a)
		return
	}
	var err error
	if b.Format = s.previousInference(b).Format; b.Format == "" {
		b.Format, err = s.detectFormat(b, file)
	}
	s.recordInference(b, func(f *plan.InferredSource) { f.Format = b.Format })
	switch {
	case err != nil:
		uriError("%v", err).WithHint("%s", errs.HintOf(err))
	case b.Format != "":
	case strings.HasSuffix(file, "/") && b.Connector != nil:
		uriError("cannot determine the format of the files in %s", v.Text).
			WithHint("add a pattern such as *.parquet, or set format= to one of %s", strings.Join(formats.Names(), ", "))
	case strings.HasSuffix(file, "/"):
		uriError("cannot determine the format of the files in %s", v.Text).WithHint("check that the directory exists, or set format= to one of %s", strings.Join(formats.Names(), ", "))
	case slices.Contains(plannedSuffixes, suffix):
		s.notImplemented(v.At(strings.LastIndex(v.Text, suffix)), len(suffix), "format %s", suffix[1:])
	case slices.Contains([]string{".xls", ".xlsb", ".ods"}, suffix):
		uriError("unsupported workbook format").WithHint("save the workbook as .xlsx, or the sheet as CSV")
	default:
		uriError("unknown format %q", suffix).WithHint("set format= to one of %s", strings.Join(formats.Names(), ", "))
	}
}

// detectFormat detects the format of a source from its name or its files. It returns "" if the format cannot be
// determined.
func (s *scenario) detectFormat(b *graph.Block, name string) (string, error) {
	member := ""
	if a := b.AST.Head.Arg("member"); a != nil {
		member = a.Value.Text
	}
	formatFromName := cmp.Or(infer.FormatOf(member), infer.FormatOf(name))
	if formatFromName == "" && b.Connector == nil && b.AST.Head.Arg("widths") != nil {
		return "fixed", nil
	}
	path, ok := s.sourcePath(b)
	if !ok {
		return formatFromName, nil
	}
	files, err := s.sourceFiles(b, path)
	switch {
	case len(files) == 0 && formatFromName != "":
		return formatFromName, nil // the files may exist by the time the pipeline runs
	case err != nil:
		return "", err
	case len(files) == 0:
		return "", errs.E(errs.NotFound, "", "cannot determine the format of %s because it has no files yet", name).
			WithHint("add a first file, or give the source a @contract and set format= to one of %s", strings.Join(formats.Names(), ", "))
	}
	return infer.FormatOfFiles(name, files, member)
}

// withoutParams removes every ${name} from s.
func withoutParams(s string) string {
	for {
		i := strings.Index(s, "${")
		if i < 0 {
			return s
		}
		_, end := graph.ParamAt(s, i)
		if end == i {
			end = i + 2
		}
		s = s[:i] + s[end:]
	}
}

// parseModifiers parses the annotations that accompany the block's head, and merges them with the feature and
// scenario defaults.
func (s *scenario) parseModifiers(b *graph.Block) {
	for _, name := range []string{"contract", "dlq", "requires", "affinity", "parallel", "annotate", "retry", "window"} {
		if m := b.AST.Mod(name); len(m) > 1 {
			s.Diags.AddAt(lang.CodeArgs, m[1], "block has more than one @%s annotation", name).
				Note("the first one is at %s", m[0].Pos).WithHint("remove one of them")
		}
	}
	if b.Kind.Shared() {
		for _, m := range b.AST.Mod("contract") {
			s.Diags.AddAt(lang.CodeMisplaced, m, "@contract is not allowed on a @%s", b.Kind).WithHint("move it to the block whose output it should validate")
		}
	}
	s.parseOnError(b)
	for _, lists := range [][]*lang.Annotation{s.file.Feature.Defaults, s.ast.Defaults, b.AST.Mods} {
		for _, a := range lists {
			switch a.Name {
			case "requires":
				s.parseRequires(&b.Requires, a)
				s.parseSystem(b, a)
			case "affinity":
				s.parseAffinity(b, a)
			}
		}
	}
	b.UsesGPUs = b.Requires.GPUs > 0
	s.parseWindow(b)
	s.parseParallel(b)
	access.Parse(s.Graph, b)
	b.OwnPlacement = len(b.AST.Mod("requires"))+len(b.AST.Mod("affinity")) > 0
}

func (s *scenario) parseOnError(b *graph.Block) {
	var args []*lang.Arg
	if a := b.AST.Head.Arg("on_error"); a != nil {
		args = append(args, a)
	}
	for _, m := range b.AST.Mod("contract") {
		if a := m.Arg("on_error"); a != nil {
			args = append(args, a)
		}
	}
	for _, a := range args {
		v := a.Value
		switch v.Text {
		case "dlq", "fail", "skip":
		default:
			s.Diags.AddAt(lang.CodeValue, v, "on_error must be dlq, fail or skip, not %q", v.Text).
				WithHint("%s", cmp.Or(lang.DidYouMean(v.Text, []string{"dlq", "fail", "skip"}), "use dlq to keep rejected rows, fail to fail the run, or skip to count and drop them"))
			continue
		}
		if b.OnError != "" && b.OnError != v.Text {
			s.notImplemented(a.KeyPos, len(a.Key), "different on_error values for a block and its contract")
			continue
		}
		b.OnError = v.Text
	}
}

// numberDuplicate appends a number to the name of a built-in step that has the same name as an earlier step.
func (s *scenario) numberDuplicate(b *graph.Block) {
	kind := b.Name
	s.DuplicateNames[kind] = true
	for n := 2; s.ByName[b.Name] != nil; n++ {
		b.Name = fmt.Sprintf("%s-%d", kind, n)
	}
}
