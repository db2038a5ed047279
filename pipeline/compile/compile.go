// Package compile compiles a .dsl file and the Go package in the same directory into plans (plan.Plan).
//
// It defines the semantics of the language: names, streams, routing, contracts, the binding of steps to Go
// functions, expressions and their types, the handling of rejected rows, fusion into slices and regions, and column
// lineage.
//
// It guarantees the following:
//
//   - The diagnostics of all passes are reported together, each with its position.
//   - Errors in a Go package never hide errors in the .dsl file.
//   - A plan is returned only if there are no errors, and it passes plan.Validate.
//   - The same files produce the same plan, byte for byte, regardless of where the directory is.
//
// The compiler never writes to the directory of the .dsl file, and never runs the code that it compiles.
//
// This package turns the syntax tree into typed blocks and runs the passes in order. Its subpackages are:
//
//   - graph: the typed blocks, on which all other packages work
//   - gotypes: the user's Go code
//   - external: the arguments and files of Python steps and exec steps
//   - access: secrets, egress, tokens and metrics endpoints
//   - lint: mistakes in expressions and inferred columns
//   - cdc: the rules for change data capture
//   - routing: the edges for streams and rejected rows
//   - placement: slices, copies and regions
package compile

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/compile/gotypes"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/lint"
	"github.com/runink/runink/pipeline/compile/numeric"
	"github.com/runink/runink/pipeline/compile/placement"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/local"
)

// Result is the outcome of a compilation.
type Result struct {
	Dir   string // absolute path of the directory that contains the .dsl file
	File  *lang.File
	Diags *lang.Diagnostics
	// Files is Dir with the directories of @use in it. It has the files that plan.Plan.StepFiles lists.
	Files fs.FS
	// Graphs holds the typed blocks of each scenario, even if Diags has errors. It is set only for a Draft.
	Graphs map[*lang.Scenario]*graph.Graph

	// Plans holds one plan per scenario, in order. It is nil if Diags has errors.
	Plans []*plan.Plan
	// Examples holds the examples of each scenario, parallel to Plans.
	Examples [][]local.Example
	// SourceWarnings holds the warnings about each source's files, by source name. Callers pass it to local.Options.
	SourceWarnings map[string][]string

	// Estimates holds, for each block of a SQL step, a function that estimates its rows. The function may read files.
	Estimates map[string]func() float64

	proposedWidenings graph.Widenings // columns that a recompilation could widen
	tableReads        []cdc.TableRead
	decimals          []sourceColumn
	dependsOnScale    bool // see numeric.DependsOnScale
	joinsEqualTimes   bool
	inspected         table.Inspection // of the last scenario
	// unavailable is true if an error may be temporary, so that it says nothing about the types that were tried.
	unavailable bool
}

// MaxSource is the maximum size of a .dsl file in bytes. Larger files are rejected without being read.
const MaxSource = 4 << 20

// Compile reads and compiles the .dsl file at path. Problems in the pipeline are reported in Result.Diags. An error
// is returned only if the compiler could not do its work: the file cannot be read (NotFound, Invalid), or ctx is
// done.
func Compile(ctx context.Context, path string) (*Result, error) { return compile(ctx, path, false) }

// CompileForCluster is like Compile, but for a pipeline that will become a bundle. It stops at the first step that
// makes the plan too large for a bundle. In contrast, Compile followed by ForCluster builds the entire plan before
// checking its size.
func CompileForCluster(ctx context.Context, path string) (*Result, error) {
	return compile(ctx, path, true)
}

func compile(ctx context.Context, path string, forCluster bool) (*Result, error) {
	const op = "compile"
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	src, err := ReadSource(path)
	if err != nil {
		return nil, err
	}
	return compileSource(ctx, filepath.Dir(abs), filepath.Base(abs), src, options{forCluster: forCluster})
}

// ReadSource reads a .dsl file.
//
// Errors: NotFound; Invalid if it is a directory or too large.
func ReadSource(path string) ([]byte, error) {
	const op = "compile"
	info, err := os.Stat(path)
	switch {
	case os.IsNotExist(err):
		return nil, errs.E(errs.NotFound, op, "file %s not found", path).WithHint("specify the path of a .dsl file")
	case err != nil:
		return nil, errs.Wrap(op, err)
	case info.IsDir():
		return nil, errs.E(errs.Invalid, op, "%s is a directory", path).WithHint("specify the .dsl file in that directory")
	case info.Size() > MaxSource:
		return nil, errs.E(errs.Invalid, op, "%s is %d bytes, which exceeds the limit of %d", path, info.Size(), MaxSource).WithHint("specify the path of a .dsl file")
	}
	src, err := os.ReadFile(path)
	return src, errs.Wrap(op, err)
}

// Source compiles src as if it were stored in dir/name, and ignores the contents of that file on disk. Editors use
// it for unsaved buffers.
func Source(ctx context.Context, dir, name string, src []byte) (*Result, error) {
	return compileSource(ctx, dir, name, src, options{})
}

// SourceForCluster is to Source what CompileForCluster is to Compile.
func SourceForCluster(ctx context.Context, dir, name string, src []byte) (*Result, error) {
	return compileSource(ctx, dir, name, src, options{forCluster: true})
}

// Draft describes files that are being edited.
type Draft struct {
	// Buffers holds the unsaved text of .sql files, by absolute path.
	Buffers map[string]string
	// Offline forbids sampling a source through its connector. If a source needs that, the compiler reports an error and
	// sets SkippedSource.
	Offline, SkippedSource bool
}

type draftKey struct{}

// WithDraft returns a context in which the compiler works for an editor.
func WithDraft(ctx context.Context, d *Draft) context.Context {
	return context.WithValue(ctx, draftKey{}, d)
}

// inlineBuffers replaces each file= that names a buffer with a doc string, whose positions refer to that file.
func (d *Draft) inlineBuffers(r *Result) {
	for _, sc := range r.File.Scenarios {
		for _, b := range sc.Blocks {
			if text, ok := d.Buffers[filepath.Join(r.Dir, b.QueryFile())]; ok && b.Doc == nil {
				b.Doc = &lang.Line{Kind: lang.LineDocString, Text: text, TextPos: plan.Pos{File: b.QueryFile(), Line: 1, Col: 1}}
				b.Head.Args = slices.DeleteFunc(b.Head.Args, func(a lang.Arg) bool { return a.Key == "file" })
			}
		}
	}
}

// options control how a scenario is compiled.
type options struct {
	forCluster   bool // the plan is for a bundle, so resolve stops once the steps have too many columns in total
	sampledNulls bool // a source column is nullable only if its sample contains a null
	strictLists  bool // lists in a file with a schema do not accept null elements
	timesAsKeys  bool // see logical.Settings
	// alternatives holds the source columns that get their alternative interpretation. An entry with an empty field
	// name refers to the source's header.
	alternatives  map[graph.Ref]bool
	widenings     graph.Widenings
	tableReads    []cdc.TableRead
	decimals      []sourceColumn // the columns that get their numeric.WideType
	listings      listings
	managedTables *tableCache
	connectors    connect.FactCache
	query         *Query  // set if the pipeline was generated for it
	member        *Member // set if the file belongs to a project
}

// assumptions records which permissive types a compilation used. Each of them can be disabled by a field of options.
type assumptions struct {
	unsampledNulls bool // a source may have missing values beyond its sample
	nullElements   bool // a list in a source can have null elements
	ambiguous      []*lint.AmbiguousColumn
}

// compileOnce compiles the file once with the given options.
func compileOnce(ctx context.Context, dir, name string, src []byte, o options) (r *Result, used assumptions, err error) {
	r = &Result{Dir: dir, Diags: &lang.Diagnostics{}, SourceWarnings: map[string][]string{}, Estimates: map[string]func() float64{}, proposedWidenings: graph.Widenings{}}
	r.File = lang.Parse(name, src, r.Diags)
	lang.CheckFile(r.File, r.Diags)
	if d, ok := ctx.Value(draftKey{}).(*Draft); ok {
		d.inlineBuffers(r)
		r.Graphs = map[*lang.Scenario]*graph.Graph{}
	}
	vars := o.member.variables()
	vars.expandFile(r.File)
	loader := gotypes.NewLoader(ctx, dir, hasGoSteps(r.File), r.Diags)
	directories := parseUses(r, loader, o.member)
	r.Files = directories
	var scenarios []*scenario
	for i, sc := range r.File.Scenarios {
		if o.member.skips(i) {
			continue
		}
		if len(sc.Blocks) == 0 {
			d := r.Diags.Add(lang.CodeBlock, headerPos(r.File, sc), 1, "pipeline has no blocks")
			d.WithHint("start the pipeline with a @source")
			continue
		}
		s := newScenario(ctx, r, sc, loader)
		if r.Graphs != nil {
			r.Graphs[sc] = s.Graph
		}
		s.options = o
		s.vars = vars
		s.directories, s.Files = directories, directories
		s.resolve()
		s.proposeCounted()
		r.tableReads = append(r.tableReads, cdc.FindTableReads(s.Graph)...)
		used.unsampledNulls = used.unsampledNulls || s.unsampledNulls
		used.nullElements = used.nullElements || s.nullElements
		used.ambiguous = append(used.ambiguous, s.ambiguous...)
		r.decimals, r.unavailable = slices.Concat(r.decimals, s.proposedDecimals, s.findNumericText()), r.unavailable || s.unavailable
		r.dependsOnScale = r.dependsOnScale || s.dependsOnScale || slices.ContainsFunc(s.Blocks, numeric.CastsToText)
		r.joinsEqualTimes = r.joinsEqualTimes || slices.ContainsFunc(s.Blocks, joinsEqualTimes)
		scenarios, r.inspected = append(scenarios, s), s.inspected
		maps.Copy(r.proposedWidenings, s.proposedWidenings)
	}
	for _, s := range scenarios {
		s.checkNameIsUnique(scenarios)
	}
	if r.unavailable {
		used = assumptions{}
	}
	loader.ReportErrors()
	if err := ctx.Err(); err != nil {
		return nil, used, errs.Wrap("compile", err)
	}
	if r.Diags.HasErrors() {
		return r, used, nil
	}
	for _, s := range scenarios {
		p := s.buildPlan()
		if r.Diags.HasErrors() {
			r.Plans, r.Examples = nil, nil
			return r, used, nil
		}
		p.CodeDigest = s.codeDigest(src)
		p.SetFileOwners(cmp.Or(s.query, &Query{}).Text)
		p.SetReplacements()
		if p.Stream != nil {
			p.Stream.DeclarationsDigest = s.declarationsDigest()
		}
		if err := errors.Join(placement.PruneEdgeColumns(p), p.Validate()); err != nil {
			return nil, used, errs.E(errs.Internal, "compile", "%s: the plan is inconsistent: %w", name, err).
				WithHint("this is a compiler bug; please report it and include the .dsl file")
		}
		p.Index()
		s.keepText(p, src)
		r.Plans = append(r.Plans, p)
		for _, b := range s.Blocks {
			r.SourceWarnings[b.Name] = append(r.SourceWarnings[b.Name], b.SourceWarnings...)
			if b.Estimate != nil {
				r.Estimates[b.Name] = b.Estimate
			}
		}
		r.Examples = append(r.Examples, s.examples)
	}
	return r, used, nil
}

func headerPos(f *lang.File, sc *lang.Scenario) plan.Pos {
	if sc.Header != nil {
		return sc.Header.Pos
	}
	return plan.Pos{File: f.Name, Line: 1, Col: 1}
}

// codeDigest returns a digest of the names and contents of the .dsl file, and of the files and variables that it uses.
func (s *scenario) codeDigest(src []byte) string {
	files := s.loader.Sources()
	maps.Copy(files, s.queryFiles)
	maps.Copy(files, s.stepFiles)
	s.vars.addTo(files)
	files[s.file.Name] = src
	return "sha256:" + gomod.Digest(files)
}
