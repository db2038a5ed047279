package compile

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/scanner"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"sort"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/modfile"
	"golang.org/x/tools/go/gcexportdata"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
)

// goWorld is what the compiler knows of Go: the packages that the .dsl names, checked
// from source for positions and field use, and everything they import, from export data.
type goWorld struct {
	ctx   context.Context
	dir   string // folder of the .dsl
	diags *lang.Diagnostics

	modPath string // "" without go.mod
	modSDK  bool   // go.mod names the sdk, so that go vet finds it
	modDir  string

	fset     *token.FileSet
	packages map[string]*goPackage // by folder relative to dir; checked from source
	imported map[string]*types.Package
	exports  map[string]string  // export file by import path
	missing  map[string]string  // why there is none
	schemas  map[string]*schema // by Go type
	listErr  error              // why go list gave nothing

	// steps is true when a step is Go: then types come from the toolchain, also for
	// contracts, so that one package time is the same everywhere.
	steps bool
}

// goPackage is a package of the user's, checked from source.
type goPackage struct {
	path    string // import path
	rel     string // folder relative to the .dsl's, "." for its own
	files   []*ast.File
	types   *types.Package
	info    *types.Info
	sources map[string][]byte // by name relative to the .dsl's folder
	errs    []error           // what is wrong with it, positions inside
	unread  bool              // a file has a syntax error, and may hold more than what was read
	err     error             // why there is no package at all
}

func newGoWorld(ctx context.Context, dir string, steps bool, diags *lang.Diagnostics) *goWorld {
	w := &goWorld{
		ctx: ctx, dir: dir, steps: steps, diags: diags, fset: token.NewFileSet(),
		packages: map[string]*goPackage{}, imported: map[string]*types.Package{}, exports: map[string]string{}, missing: map[string]string{}, schemas: map[string]*schema{},
	}
	modDir, text := findModule(dir)
	w.modPath, w.modDir, w.modSDK = modfile.ModulePath(text), modDir, bytes.Contains(text, []byte(gomod.SDK))
	return w
}

// findModule returns the nearest folder from dir upward that has a go.mod, and that file's text; "" if there is none.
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

// importPath is the import path of a folder relative to the .dsl's. Without a go.mod it
// is the relative path, good for types but not for building.
func (w *goWorld) importPath(rel string) string {
	if w.modPath == "" {
		return rel
	}
	sub, err := filepath.Rel(w.modDir, filepath.Join(w.dir, rel))
	if err != nil {
		return rel
	}
	return path.Join(w.modPath, filepath.ToSlash(sub))
}

// load checks the package in a folder relative to the .dsl's, once. Types that do not
// check are left out; the package is never nil.
func (w *goWorld) load(rel string) *goPackage {
	if p := w.packages[rel]; p != nil {
		return p
	}
	p := &goPackage{path: w.importPath(rel), rel: rel, sources: map[string][]byte{}}
	w.packages[rel] = p
	if info, err := os.Stat(filepath.Join(w.dir, rel)); err != nil || !info.IsDir() {
		p.err = fmt.Errorf("no folder ./%s", rel)
		return p
	}
	bp, err := build.Default.ImportDir(filepath.Join(w.dir, rel), 0)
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
		shown := path.Join(filepath.ToSlash(rel), name)
		if p.sources[shown] != nil {
			continue
		}
		src, err := os.ReadFile(filepath.Join(w.dir, rel, name))
		if err != nil {
			p.errs = append(p.errs, err)
			continue
		}
		p.sources[shown] = src
		w.diags.AddSource(shown, src)
		f, err := parser.ParseFile(w.fset, shown, src, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			p.errs, p.unread = append(p.errs, err), true
		}
		if f != nil {
			p.files = append(p.files, f)
		}
	}
	w.check(p)
	return p
}

func (w *goWorld) check(p *goPackage) {
	w.prepareImports(p)
	p.info = &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		Selections: map[*ast.SelectorExpr]*types.Selection{}, Implicits: map[ast.Node]types.Object{},
	}
	conf := types.Config{
		Importer: importerFunc(w.importPackage),
		Error: func(err error) {
			if !p.unread { // else most are consequences
				p.errs = append(p.errs, err)
			}
		},
	}
	// The error is the first of those that the callback got.
	p.types, _ = conf.Check(p.path, w.fset, p.files, p.info)
	if p.types != nil {
		w.imported[p.path] = p.types
	}
}

type importerFunc func(string) (*types.Package, error)

func (f importerFunc) Import(p string) (*types.Package, error) { return f(p) }

// initModule is the next step where there is no module.
const initModule = "run go mod init PATH beside the .dsl; package contracts is then PATH/contracts"

// contractImports are the packages a contract needs; a world that imports nothing else
// needs no Go toolchain.
var contractImports = map[string]bool{"time": true}

// prepareImports finds export data for what the package imports and loads the module's
// own folders that the .dsl may name from source.
func (w *goWorld) prepareImports(p *goPackage) {
	var need []string
	toolchain := w.steps
	for _, f := range p.files {
		for _, im := range f.Imports {
			ip := strings.Trim(im.Path.Value, "\"`")
			if rel, ok := w.ownFolder(ip); ok && rel == "contracts" {
				w.load(rel)
				continue
			}
			if ip == "unsafe" || w.imported[ip] != nil || w.exports[ip] != "" {
				continue
			}
			need = append(need, ip)
			toolchain = toolchain || !contractImports[ip]
		}
	}
	if !toolchain {
		return
	}
	if len(need) > 0 {
		w.list(need)
	}
}

// ownFolder returns the folder, relative to the .dsl's, of an import path of the same module.
func (w *goWorld) ownFolder(ip string) (string, bool) {
	base := w.importPath(".")
	if w.modPath == "" || !strings.HasPrefix(ip, base+"/") {
		return "", false
	}
	return strings.TrimPrefix(ip, base+"/"), true
}

// syntheticTime stands in for package time, whose Time and Duration contracts use, where
// no toolchain is needed for anything else or there is none.
func (w *goWorld) syntheticTime() *types.Package {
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

// list asks the go command for the export data of packages and all they import.
func (w *goWorld) list(paths []string) {
	args := append([]string{"list", "-e", "-export", "-deps", "-json=ImportPath,Export,Error"}, gomod.CompileFlags()...)
	env := append(os.Environ(), "CGO_ENABLED=0")
	if w.modDir != "" {
		modfile, err := w.withSDK()
		if err != nil {
			w.listErr = err
			return
		}
		defer os.RemoveAll(filepath.Dir(modfile))
		// Read only, whatever GOFLAGS says: a module that go.mod leaves out is told, not fetched.
		args = append(args, "-modfile="+modfile, "-mod=readonly")
		env = append(env, "GOWORK=off")
	}
	cmd := exec.CommandContext(w.ctx, "go", append(args, paths...)...)
	cmd.Dir, cmd.Env = w.dir, env
	// Asked to end, it removes its temporary folder; killed, it leaves that.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		w.listErr = fmt.Errorf("go list: %w: %s", err, firstLine(stderr.String()))
	}
	dec := json.NewDecoder(bytes.NewReader(out))
	for {
		var p struct {
			ImportPath, Export string
			Error              *struct{ Err string }
		}
		if err := dec.Decode(&p); err != nil {
			if err != io.EOF && w.listErr == nil {
				w.listErr = fmt.Errorf("go list: %w", err)
			}
			return
		}
		if p.Export != "" {
			w.exports[p.ImportPath] = p.Export
		}
		if p.Error != nil && w.missing[p.ImportPath] == "" {
			w.missing[p.ImportPath] = w.whyMissing(p.ImportPath, p.Error.Err)
		}
	}
}

// errTold is why a package cannot be imported whose own errors are reported with their places.
const errTold = "it does not compile"

// compilerError is a line of the Go compiler: file, line, column and what is wrong.
var compilerError = regexp.MustCompile(`(?m)^(\S.*\.go):(\d{1,9}):(\d{1,9}): (.*)$`)

// whyMissing says why the go command gave no export data of a package. What the compiler found in
// a package is reported where it is.
func (w *goWorld) whyMissing(ip, said string) string {
	found := compilerError.FindAllStringSubmatch(said, -1)
	for _, m := range found {
		file := filepath.ToSlash(m[1])
		if src, err := os.ReadFile(filepath.Join(w.dir, m[1])); err == nil {
			w.diags.AddSource(file, src)
		}
		line, _ := strconv.Atoi(m[2]) // a few digits cannot fail
		col, _ := strconv.Atoi(m[3])
		w.diags.Add(lang.CodeGo, plan.Pos{File: file, Line: line, Col: col}, 1, "%s", m[4]).WithHint("%s", w.goHint(m[4]))
	}
	own, isOwn := strings.CutPrefix(ip, w.modPath+"/")
	switch {
	case len(found) > 0:
		return errTold
	case !strings.HasSuffix(said, "disabled by -mod=readonly"):
		return strings.Join(strings.Fields(said), " ") // the next lines say what to type
	case isOwn && w.modPath != "":
		return "this module has no package in the folder " + own
	}
	return "no module in go.mod provides it; to add one: go get " + ip // the flag is ours, and no next step
}

// withSDK makes a go.mod that is the user's with the sdk that this program carries, as a build
// has it, alone in a folder.
func (w *goWorld) withSDK() (string, error) {
	cache, err := gomod.DefaultCache()
	if err != nil {
		return "", err
	}
	unwritten := func(err error) error {
		return errs.E(errs.Invalid, "", "the cache folder: %w", err).WithHint("set XDG_CACHE_HOME to a folder that can be written")
	}
	src, err := gomod.Unpack(cache)
	if err != nil {
		return "", unwritten(err)
	}
	tmp, err := os.MkdirTemp(cache, "check-")
	if err != nil {
		return "", unwritten(err)
	}
	modfile, err := gomod.Write(tmp, w.modDir, src, false)
	if err != nil {
		os.RemoveAll(tmp)
	}
	return modfile, err
}

func (w *goWorld) importPackage(ip string) (*types.Package, error) {
	if ip == "unsafe" {
		return types.Unsafe, nil
	}
	if p := w.imported[ip]; p != nil && p.Complete() {
		return p, nil
	}
	file := w.exports[ip]
	if file == "" && ip == "time" {
		return w.syntheticTime(), nil
	}
	if file == "" {
		if why := w.missing[ip]; why != "" {
			return nil, errors.New(why)
		}
		for _, why := range w.missing {
			if why == errTold { // of a package that this one imports
				return nil, errors.New(errTold)
			}
		}
		return nil, fmt.Errorf("no type information for %q", ip)
	}
	archive, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	data, err := exportData(archive)
	if err != nil {
		return nil, fmt.Errorf("export data of %s: %w", ip, err)
	}
	return gcexportdata.Read(bytes.NewReader(data), w.fset, w.imported, ip)
}

// reportErrors adds what is wrong with the Go packages to the diagnostics.
func (w *goWorld) reportErrors() {
	rels := make([]string, 0, len(w.packages))
	for r := range w.packages {
		rels = append(rels, r)
	}
	sort.Strings(rels)
	own := w.packages["."]
	noModule := w.steps && w.modDir == "" && own != nil && own.types != nil && w.listErr == nil
	for _, r := range rels {
		p := w.packages[r]
		for _, err := range p.errs {
			if noModule && importFails(err) {
				continue // for want of the module, which is reported once
			}
			w.reportGo(p, err)
		}
		if p.types != nil && p.types.Name() == "main" && r == "." {
			pos := w.pos(p.files[0].Name.Pos())
			w.diags.Add(lang.CodeGo, pos, 4, "the pipeline's package is main, and a main package cannot be imported").
				WithHint("give it another name; a folder of a pipeline needs no func main")
		}
	}
	if noModule {
		w.diags.Add(lang.CodeGoModule, plan.Pos{File: "go.mod"}, 1, "there is none beside the .dsl or above, and Go steps are built in a module").
			WithHint(initModule)
	}
	if w.listErr != nil {
		d := w.diags.Add(lang.CodeGoModule, plan.Pos{File: "go.mod"}, 1, "%s", w.listErr)
		switch {
		case errs.HintOf(w.listErr) != "":
			d.WithHint("%s", errs.HintOf(w.listErr))
		case errors.Is(w.listErr, exec.ErrNotFound):
			d.WithHint("install Go: a pipeline with Go steps is checked and built with it")
		case w.modPath == "":
			d.WithHint(initModule)
		default:
			d.WithHint("run go build there and mend what it reports")
		}
	}
}

// importFails reports whether a package's error is that something it imports is not there.
func importFails(err error) bool {
	te, ok := errors.AsType[types.Error](err)
	return ok && strings.HasPrefix(te.Msg, "could not import")
}

func (w *goWorld) reportGo(p *goPackage, err error) {
	add := func(pos token.Position, msg string) {
		if strings.HasPrefix(msg, "\t") { // the continuation of another error
			return
		}
		w.diags.Add(lang.CodeGo, plan.Pos{File: pos.Filename, Line: pos.Line, Col: pos.Column}, 1, "%s", msg).
			WithHint("%s", w.goHint(msg))
	}
	if importFails(err) && (w.listErr != nil || strings.HasSuffix(err.Error(), "("+errTold+")")) {
		return // a missing toolchain is reported once, and what does not compile where it is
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

// goHint is the next step for an error of the Go compiler; of a missing module the go command
// has said what to type.
func (w *goWorld) goHint(msg string) string {
	switch i := strings.LastIndex(msg, "go get "); {
	case strings.HasPrefix(msg, "could not import") && w.modPath == "":
		return initModule
	case i >= 0:
		return "run it in the .dsl's folder: " + strings.TrimSuffix(msg[i:], ")")
	}
	if w.exports[gomod.SDK] != "" && !w.modSDK {
		return "mend the Go code"
	}
	return "mend the Go code; go vet ./... in the .dsl's folder shows the same"
}

// pos translates a Go position.
func (w *goWorld) pos(p token.Pos) plan.Pos {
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
