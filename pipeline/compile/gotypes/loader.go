package gotypes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/scanner"
	"go/token"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/tools/go/gcexportdata"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
)

// Loader loads and caches Go packages. The packages that the .dsl file refers to are type-checked from source, which
// gives positions and field usage. Their imports are loaded from export data.
type Loader struct {
	ctx   context.Context
	dir   string // directory of the .dsl file
	diags *lang.Diagnostics

	modPath        string // empty if there is no go.mod
	modMentionsSDK bool   // go.mod mentions the SDK, so go vet can find it
	modDir         string

	fset           *token.FileSet
	packages       map[string]*goPackage // packages checked from source, by directory relative to dir
	used           map[string]*Package   // by alias; nil if its @use has an error
	imported       map[string]*types.Package
	exports        map[string]string        // export data file, by import path
	missingReasons map[string]string        // reason why there is no export data, by import path
	schemas        map[string]*graph.Schema // by Go type
	listErr        error                    // set if go list failed

	// hasGoSteps is true if any step is written in Go. All types then come from the Go toolchain, even for
	// contracts, so that all packages share one definition of package time instead of some using the stub.
	hasGoSteps bool
}

// goPackage is a user package that is type-checked from source.
type goPackage struct {
	path           string // import path
	rel            string // directory, relative to the .dsl file's directory; may be "."
	files          []*ast.File
	types          *types.Package
	info           *types.Info
	sources        map[string][]byte // by file name, relative to the .dsl file's directory
	errs           []error           // errors in the package, with their positions
	hasSteps       bool              // a step of the .dsl file refers to the package
	hasSyntaxError bool              // a file failed to parse, so some declarations may be missing
	err            error             // set if the package could not be loaded at all
}

// NewLoader returns a loader for the .dsl file in dir. hasGoSteps is true if any step in the file is written in Go.
func NewLoader(ctx context.Context, dir string, hasGoSteps bool, diags *lang.Diagnostics) *Loader {
	w := &Loader{
		ctx: ctx, dir: dir, hasGoSteps: hasGoSteps, diags: diags, fset: token.NewFileSet(), used: map[string]*Package{},
		packages: map[string]*goPackage{}, imported: map[string]*types.Package{}, exports: map[string]string{}, missingReasons: map[string]string{}, schemas: map[string]*graph.Schema{},
	}
	modDir, text := findModule(dir)
	w.modPath, w.modDir, w.modMentionsSDK = modfile.ModulePath(text), modDir, bytes.Contains(text, []byte(gomod.SDK))
	return w
}

// findModule searches upwards from dir for a go.mod file and returns its directory and contents. It returns "" if
// there is none.
func findModule(dir string) (string, []byte) {
	for d := dir; ; d = filepath.Dir(d) {
		if text, err := os.ReadFile(filepath.Join(d, "go.mod")); err == nil {
			return d, text
		}
		if d == filepath.Dir(d) {
			return "", nil
		}
	}
}

// importPath returns the import path of directory rel, which is relative to the .dsl file's directory. Without a
// go.mod it returns rel, which is enough for type checking but not for building.
func (w *Loader) importPath(rel string) string {
	if used := w.usedAt(rel); used != nil && used.ImportPath != "" {
		return used.ImportPath
	}
	if w.modPath == "" {
		return rel
	}
	sub, err := filepath.Rel(w.modDir, filepath.Join(w.dir, rel))
	if err != nil {
		return rel
	}
	return path.Join(w.modPath, filepath.ToSlash(sub))
}

// load type-checks and caches the package in directory rel, which is relative to the .dsl file's directory. Types
// with errors are omitted. It never returns nil.
func (w *Loader) load(rel string) *goPackage {
	if p := w.packages[rel]; p != nil {
		return p
	}
	p := &goPackage{path: w.importPath(rel), rel: rel, sources: map[string][]byte{}}
	w.packages[rel] = p
	dir := filepath.Join(w.dir, rel)
	if used := w.usedAt(rel); used != nil {
		dir = used.Dir
	}
	if !fsx.IsDir(dir) {
		p.err = fmt.Errorf("directory ./%s not found", rel)
		return p
	}
	bp, err := build.Default.ImportDir(dir, 0)
	if err != nil {
		if _, ok := errors.AsType[*build.NoGoError](err); ok {
			p.err = fmt.Errorf("no Go package in ./%s", rel)
			return p
		}
		if bp == nil || len(bp.GoFiles)+len(bp.InvalidGoFiles) == 0 {
			p.err = err
			return p
		}
	}
	names := append(append([]string{}, bp.GoFiles...), bp.InvalidGoFiles...)
	sort.Strings(names)
	for _, name := range names {
		displayName := path.Join(filepath.ToSlash(rel), name)
		if p.sources[displayName] != nil {
			continue
		}
		src, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			p.errs = append(p.errs, err)
			continue
		}
		p.sources[displayName] = src
		w.diags.AddSource(displayName, src)
		f, err := parser.ParseFile(w.fset, displayName, src, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			p.errs, p.hasSyntaxError = append(p.errs, err), true
		}
		if f != nil {
			p.files = append(p.files, f)
		}
	}
	w.check(p)
	return p
}

func (w *Loader) check(p *goPackage) {
	w.prepareImports(p)
	p.info = &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		Selections: map[*ast.SelectorExpr]*types.Selection{}, Implicits: map[ast.Node]types.Object{},
	}
	conf := types.Config{
		Importer: importerFunc(w.importPackage),
		Error: func(err error) {
			if !p.hasSyntaxError { // after a syntax error, most type errors are only consequences of it
				p.errs = append(p.errs, err)
			}
		},
	}
	// The callback has already received the returned error, so it can be ignored here.
	p.types, _ = conf.Check(p.path, w.fset, p.files, p.info)
	if p.types != nil {
		w.imported[p.path] = p.types
	}
}

type importerFunc func(string) (*types.Package, error)

func (f importerFunc) Import(p string) (*types.Package, error) { return f(p) }

// initModuleHint is the hint for a pipeline that is not in a Go module.
const initModuleHint = "run go mod init PATH in the directory of the .dsl file, then import the contracts as PATH/contracts"

// contractImports lists the packages that contracts need. If the user's code imports nothing else, no Go toolchain
// is required.
var contractImports = map[string]bool{"time": true}

// prepareImports locates export data for the package's imports. The module's contracts package and the directories of
// @use are loaded from source instead, because the .dsl file can refer to them.
func (w *Loader) prepareImports(p *goPackage) {
	var unresolved []string
	needsToolchain := w.hasGoSteps
	for _, f := range p.files {
		for _, im := range f.Imports {
			importPath := strings.Trim(im.Path.Value, "\"`")
			if rel, ok := w.localDir(importPath); ok && rel == "contracts" {
				w.load(rel)
				continue
			}
			if rel, ok := w.usedWithPath(importPath); ok {
				w.load(rel)
				continue
			}
			if importPath == "unsafe" || w.imported[importPath] != nil || w.exports[importPath] != "" {
				continue
			}
			unresolved = append(unresolved, importPath)
			needsToolchain = needsToolchain || !contractImports[importPath]
		}
	}
	if !needsToolchain {
		return
	}
	if len(unresolved) > 0 {
		w.listExports(unresolved)
	}
}

// localDir returns the directory of an import path in the same module, relative to the directory of the .dsl file.
func (w *Loader) localDir(importPath string) (string, bool) {
	base := w.importPath(".")
	if w.modPath == "" || !strings.HasPrefix(importPath, base+"/") {
		return "", false
	}
	return strings.TrimPrefix(importPath, base+"/"), true
}

// syntheticTime returns a stub of package time with the Time and Duration types that contracts use. It is used if
// there is no toolchain, or if nothing else requires one.
func (w *Loader) syntheticTime() *types.Package {
	t := types.NewPackage("time", "time")
	named := func(name string, under types.Type) {
		tn := types.NewTypeName(token.NoPos, t, name, nil)
		types.NewNamed(tn, under, nil)
		t.Scope().Insert(tn)
	}
	named("Time", types.NewStruct(nil, nil))
	named("Duration", types.Typ[types.Int64])
	t.MarkComplete()
	w.imported["time"] = t
	return t
}

func (w *Loader) importPackage(importPath string) (*types.Package, error) {
	if importPath == "unsafe" {
		return types.Unsafe, nil
	}
	if p := w.imported[importPath]; p != nil && p.Complete() {
		return p, nil
	}
	file := w.exports[importPath]
	if file == "" && importPath == "time" {
		return w.syntheticTime(), nil
	}
	if file == "" {
		if reason := w.missingReasons[importPath]; reason != "" {
			return nil, errors.New(reason)
		}
		for _, reason := range w.missingReasons {
			if reason == reasonDoesNotCompile { // a dependency of this package does not compile
				return nil, errors.New(reasonDoesNotCompile)
			}
		}
		return nil, fmt.Errorf("no type information for %q", importPath)
	}
	archive, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	data, err := exportData(archive)
	if err != nil {
		return nil, fmt.Errorf("cannot read export data of %s: %w", importPath, err)
	}
	return gcexportdata.Read(bytes.NewReader(data), w.fset, w.imported, importPath)
}

// ReportErrors adds the errors in the Go packages to the diagnostics.
func (w *Loader) ReportErrors() {
	rels := make([]string, 0, len(w.packages))
	for r := range w.packages {
		rels = append(rels, r)
	}
	sort.Strings(rels)
	noModule := w.modDir == "" && w.listErr == nil && slices.ContainsFunc(rels, func(r string) bool { return w.packages[r].hasSteps })
	for _, r := range rels {
		p := w.packages[r]
		for _, err := range p.errs {
			if noModule && isImportError(err) {
				continue // caused by the missing module, which is reported once below
			}
			w.reportGoError(p, err)
		}
		if p.types != nil && p.types.Name() == "main" && p.hasSteps {
			pos := w.pos(p.files[0].Name.Pos())
			w.diags.Add(lang.CodeGo, pos, 4, "the pipeline's package cannot be named main, because a main package cannot be imported").
				WithHint("rename the package; a pipeline does not need a func main")
		}
	}
	if noModule {
		w.diags.Add(lang.CodeGoModule, plan.Pos{File: "go.mod"}, 1, "Go steps require a module, but there is no go.mod in the directory of the .dsl file or any parent").
			WithHint(initModuleHint)
	}
	if w.listErr != nil {
		d := w.diags.Add(lang.CodeGoModule, plan.Pos{File: "go.mod"}, 1, "%s", w.listErr)
		switch {
		case errs.HintOf(w.listErr) != "":
			d.WithHint("%s", errs.HintOf(w.listErr))
		case errors.Is(w.listErr, exec.ErrNotFound):
			d.WithHint("install Go, which is required to check and build a pipeline with Go steps")
		case w.modPath == "":
			d.WithHint(initModuleHint)
		default:
			d.WithHint("run go build in the directory of the .dsl file and fix the errors that it reports")
		}
	}
}

// isImportError reports whether err is a type-checker error about a failed import.
func isImportError(err error) bool {
	te, ok := errors.AsType[types.Error](err)
	return ok && strings.HasPrefix(te.Msg, "could not import")
}

func (w *Loader) reportGoError(p *goPackage, err error) {
	add := func(pos token.Position, msg string) {
		if strings.HasPrefix(msg, "\t") { // continuation line of another error
			return
		}
		w.diags.Add(lang.CodeGo, plan.Pos{File: pos.Filename, Line: pos.Line, Col: pos.Column}, 1, "%s", msg).
			WithHint("%s", w.goHint(msg))
	}
	if isImportError(err) && (w.listErr != nil || strings.HasSuffix(err.Error(), "("+reasonDoesNotCompile+")")) {
		return // a missing toolchain is reported once, and compile errors are reported where they occur
	}
	if te, ok := errors.AsType[types.Error](err); ok {
		add(te.Fset.Position(te.Pos), te.Msg)
		return
	}
	if se, ok := errors.AsType[scanner.ErrorList](err); ok {
		for _, e := range se {
			add(e.Pos, e.Msg)
		}
		return
	}
	add(token.Position{Filename: path.Join(p.rel)}, err.Error())
}

// goHint returns the hint for a Go compiler error. For a missing module, it repeats the command that the go tool
// suggested.
func (w *Loader) goHint(msg string) string {
	switch i := strings.LastIndex(msg, "go get "); {
	case strings.HasPrefix(msg, "could not import") && w.modPath == "":
		return initModuleHint
	case i >= 0:
		return "run this in the directory of the .dsl file: " + strings.TrimSuffix(msg[i:], ")")
	}
	if w.exports[gomod.SDK] != "" && !w.modMentionsSDK {
		return "fix the Go code"
	}
	return "fix the Go code; go vet ./... in the directory of the .dsl file reports the same error"
}

// pos converts a Go position to a plan position.
func (w *Loader) pos(p token.Pos) plan.Pos {
	at := w.fset.Position(p)
	return plan.Pos{File: at.Filename, Line: at.Line, Col: at.Column}
}

func firstLine(s string) string {
	s = strings.TrimSpace(s)
	if i := strings.IndexByte(s, '\n'); i >= 0 {
		s = s[:i]
	}
	return s
}

// StepsHaveErrors reports whether the package of any step that has been bound has errors.
func (w *Loader) StepsHaveErrors() bool {
	for _, p := range w.packages {
		if p.hasSteps && len(p.errs) > 0 {
			return true
		}
	}
	return false
}

// Sources returns the contents of all loaded Go files, by name relative to the directory of the .dsl file. The caller
// may add to the map.
func (w *Loader) Sources() map[string][]byte {
	files := map[string][]byte{}
	for _, p := range w.packages {
		maps.Copy(files, p.sources)
	}
	return files
}
