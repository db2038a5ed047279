// Package project compiles a directory of .dsl files as one graph, whose edges are managed tables.
//
// A reader is compiled against the plan of its table's writer, so no table needs to exist. Every error is reported once, at its
// position. A pipeline whose input has a failed writer reports only the errors that do not depend on that input.
//
// The package writes no file and runs nothing.
package project

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/lang/projectroot"
	"github.com/runink/runink/pipeline/project/projectfile"
)

// Project is the pipelines of a directory, for one target. It is not safe for concurrent use.
type Project struct {
	*projectfile.File
	Target    *projectfile.Target
	Pipelines []*Pipeline // sorted by path
	// Diags has positions that are relative to Root.
	Diags *lang.Diagnostics

	writers map[string]*Pipeline // by table
	order   []*Pipeline          // those that have been compiled, each after its upstream
}

// Pipeline is one scenario of a project.
type Pipeline struct {
	compile.Outline
	Path string // of its file, relative to the project's directory

	// The other fields are set by Project.Compile. Result is nil unless the pipeline has a plan.
	Result *compile.Result
	// HasErrors is false for a pipeline that lacks a plan only because of its upstream.
	HasErrors bool
	// Upstream holds the other pipelines whose tables it reads or follows.
	Upstream []*Pipeline

	scenario int
	source   []byte
	state    compileState
}

// Plan returns the plan of a pipeline that has a Result.
func (x *Pipeline) Plan() *plan.Plan { return x.Result.Plans[0] }

func (x *Pipeline) dir() string { return filepath.Dir(x.Path) }

// Load finds the pipelines of a project, without compiling them. An empty target is the first.
//
// Errors: Invalid if the target does not exist or a file cannot be read.
func Load(file *projectfile.File, target string) (*Project, error) {
	t, err := file.Target(target)
	if err != nil {
		return nil, err
	}
	p := &Project{File: file, Target: t, Diags: &lang.Diagnostics{}, writers: map[string]*Pipeline{}}
	paths, err := Files(p.Root)
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		if err := p.addFile(path); err != nil {
			return nil, errs.WrapAs(errs.Invalid, "read project "+p.Name, err)
		}
	}
	p.checkNames()
	p.findWriters()
	return p, nil
}

// Files returns the .dsl files in and below a directory of a project, relative to that directory.
func Files(dir string) (paths []string, _ error) {
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || path == ".":
			return err
		case e.IsDir() && (isIgnored(e.Name()) || projectroot.IsRoot(filepath.Join(dir, path))):
			return fs.SkipDir
		case !e.IsDir() && !isIgnored(e.Name()) && filepath.Ext(path) == ".dsl":
			paths = append(paths, filepath.FromSlash(path))
		}
		return nil
	})
	if err != nil {
		return nil, errs.WrapAs(errs.Invalid, "list the pipelines in "+dir, err)
	}
	return paths, nil
}

// Ignores reports whether Load skips a path below root.
func Ignores(root, path string) bool {
	rel, err := filepath.Rel(root, path)
	return err != nil || rel != "." && slices.ContainsFunc(strings.Split(rel, string(filepath.Separator)), isIgnored)
}

func isIgnored(name string) bool {
	return strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") || slices.Contains([]string{"testdata", "vendor", "node_modules"}, name)
}

func (p *Project) addFile(path string) error {
	file := filepath.Join(p.Root, path)
	source, err := compile.ReadSource(file)
	if err != nil {
		return err
	}
	for i, outline := range (compile.Member{Project: p.File, Target: p.Target}).Outlines(filepath.Dir(file), filepath.Base(file), source) {
		p.Pipelines = append(p.Pipelines, &Pipeline{Outline: outline, Path: path, scenario: i, source: source})
	}
	return nil
}

// Report adds an error of a pipeline. at is relative to the directory of its file, as in its plan.
func (p *Project) Report(x *Pipeline, at plan.Pos, width int, format string, args ...any) *lang.Diagnostic {
	x.HasErrors = true
	return p.addDiagnostic(x, at, width, format, args...)
}

func (p *Project) addDiagnostic(x *Pipeline, at plan.Pos, width int, format string, args ...any) *lang.Diagnostic {
	p.Diags.AddSource(x.Path, []byte(lang.NormalizeSource(x.source)))
	return p.Diags.Add(lang.CodeProject, x.position(at), width, format, args...)
}

// position makes a position in a pipeline relative to the project's directory.
func (x *Pipeline) position(at plan.Pos) plan.Pos {
	at.File = filepath.Join(x.dir(), at.File)
	return at
}

func (p *Project) checkNames() {
	byName := map[string]*Pipeline{}
	for _, x := range p.Pipelines {
		if first := byName[x.Name]; first != nil {
			p.Report(x, x.Pos, 1, "two pipelines are named %s", x.Name).Note("the first one is at %s", first.position(first.Pos)).
				WithHint("rename a file, or give one of them another @name")
			continue
		}
		byName[x.Name] = x
	}
}

func (p *Project) findWriters() {
	for _, x := range p.Pipelines {
		for _, w := range x.Writes {
			switch first := p.writers[w.Table]; first {
			case nil, x:
				p.writers[w.Table] = x
			default:
				p.Report(x, w.Pos, w.Width, "table %s has two writers, %s and %s", w.Table, first.Name, x.Name).
					Note("the first one is at %s", first.position(first.sinkOf(w.Table).Pos)).WithHint("write two tables, and combine them in a third pipeline")
			}
		}
	}
}

func (x *Pipeline) sinkOf(table string) compile.TableUse {
	return x.Writes[slices.IndexFunc(x.Writes, func(w compile.TableUse) bool { return w.Table == table })]
}
