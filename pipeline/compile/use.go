package compile

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/gotypes"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// @use only resolves names. It makes a directory appear beside the .dsl file, and the name of its Go package a qualifier. It
// applies to the whole file.

// directories resolves the names of the files that a pipeline's code consists of. It implements fs.FS.
type directories struct {
	dir  string                   // of the .dsl file
	used map[string]usedDirectory // by alias
}

type usedDirectory struct {
	dir string // absolute
	// shown names the directory in positions. It is relative to the .dsl file, or else an import path, so it is the same on every machine.
	shown string
}

// split returns the directory that a name lies in, and the rest of the name.
func (f directories) split(name string) (_ usedDirectory, rest string, ok bool) {
	alias, rest, _ := strings.Cut(path.Clean(name), "/")
	directory, ok := f.used[alias]
	return directory, cmp.Or(rest, "."), ok
}

// path returns the absolute path of a file.
func (f directories) path(name string) string {
	if directory, rest, ok := f.split(name); ok {
		return filepath.Join(directory.dir, rest)
	}
	return filepath.Join(f.dir, name)
}

// shown returns the name of a file for positions.
func (f directories) shown(name string) string {
	if directory, rest, ok := f.split(name); ok {
		return path.Join(directory.shown, rest)
	}
	return name
}

// Open implements fs.FS.
func (f directories) Open(name string) (fs.File, error) {
	if directory, rest, ok := f.split(name); ok && fs.ValidPath(name) {
		return os.DirFS(directory.dir).Open(rest)
	}
	return os.DirFS(f.dir).Open(name)
}

// use is a @use annotation.
type use struct{ directory, alias lang.Value }

func usesOf(f *lang.File) (all []use) {
	annotations := slices.Clone(f.Feature.Defaults)
	for _, sc := range f.Scenarios {
		annotations = append(annotations, sc.Defaults...)
	}
	for _, a := range annotations {
		if a.Name != "use" || a.Positional(0) == nil {
			continue
		}
		u := use{directory: a.Positional(0).Value, alias: a.Positional(0).Value}
		u.alias.Text = path.Base(u.directory.Text)
		if as := a.Arg("as"); as != nil {
			u.alias = as.Value
		}
		all = append(all, u)
	}
	return all
}

func (u use) isRelative() bool {
	first, _, _ := strings.Cut(u.directory.Text, "/")
	return first == "." || first == ".."
}

// dir returns the directory that a path stands for. root is empty outside a project.
func (u use) dir(fileDir, root string) string {
	if u.isRelative() || root == "" {
		return filepath.Join(fileDir, u.directory.Text)
	}
	return filepath.Join(root, u.directory.Text)
}

// UsedDirectories returns the directory of each @use by its alias, from the syntax alone. That of an import path does not exist. root
// is the directory of the file's project, or "".
func UsedDirectories(f *lang.File, dir, root string) map[string]string {
	dirs := map[string]string{}
	for _, u := range usesOf(f) {
		dirs[u.alias.Text] = u.dir(dir, root)
	}
	return dirs
}

// useParser resolves the @use annotations of a file.
type useParser struct {
	directories
	diags  *lang.Diagnostics
	loader *gotypes.Loader
	root   string // of the project, if any
}

func parseUses(r *Result, loader *gotypes.Loader, member *Member) directories {
	p := useParser{directories: directories{r.Dir, map[string]usedDirectory{}}, diags: r.Diags, loader: loader}
	if member != nil {
		p.root = member.Project.Root
	}
	for _, u := range usesOf(r.File) {
		p.add(u)
	}
	return p.directories
}

func (p *useParser) report(at lang.Value, format string, args ...any) *lang.Diagnostic {
	return p.diags.AddAt(lang.CodeUse, at, format, args...)
}

func (p *useParser) add(u use) {
	alias := u.alias
	if !graph.IsIdent(alias.Text) {
		p.report(alias, "%q cannot name a directory in this file", alias.Text).WithHint("set as= to letters, digits and _, as in as=money")
		return
	}
	directory, importPath, ok := p.find(u)
	earlier, isTaken := p.used[alias.Text]
	switch beside := filepath.Join(p.dir, alias.Text); {
	case !ok:
		p.loader.UseBroken(alias.Text)
	case isTaken && earlier != directory:
		p.report(alias, "%s already names the directory %s", alias.Text, earlier.shown).WithHint("choose another name with as=")
	case beside != directory.dir && fsx.IsDir(beside):
		p.report(alias, "the name %s would hide the directory beside the .dsl file", alias.Text).WithHint("choose another name with as=")
	default:
		p.used[alias.Text] = directory
		p.loader.Use(alias.Text, gotypes.Package{Shown: directory.shown, Dir: directory.dir, ImportPath: importPath})
	}
}

// find returns an import path only for a directory of another Go module.
func (p *useParser) find(u use) (_ usedDirectory, importPath string, ok bool) {
	v := u.directory
	first, _, _ := strings.Cut(v.Text, "/")
	if first == "" {
		p.report(v, "the path of a directory must be relative").WithHint("write a path from the project's directory, or one that starts with ../")
		return usedDirectory{}, "", false
	}
	if dir := u.dir(p.dir, p.root); fsx.IsDir(dir) {
		return p.local(dir), "", true
	}
	if strings.Contains(v.Text, `\`) {
		p.report(v, "directory %s not found", v.Text).WithHint("separate the parts of a path with /")
		return usedDirectory{}, "", false
	}
	if u.isRelative() || !strings.Contains(first, ".") {
		p.report(v, "directory %s not found", v.Text).
			WithHint("in a project, a path starts at the directory of runink.yaml; with ./ or ../, or outside a project, it starts at the .dsl file")
		return usedDirectory{}, "", false
	}
	dir, isInModule, err := p.loader.FindPackage(v.Text)
	switch {
	case err != nil:
		p.report(v, "cannot find %s: %v", v.Text, err).WithHint("add the module to go.mod with `go get %s`, or write the path of a directory", v.Text)
		return usedDirectory{}, "", false
	case isInModule:
		return p.local(dir), "", true
	}
	return usedDirectory{dir: dir, shown: v.Text}, v.Text, true
}

func (p *useParser) local(dir string) usedDirectory {
	shown, err := filepath.Rel(p.dir, dir)
	if err != nil {
		shown = dir
	}
	return usedDirectory{dir: dir, shown: filepath.ToSlash(shown)}
}

// locateScript lets a local run find a shared Python step where it is. In a bundle, the directory does lie beside the plan.
func (s *scenario) locateScript(step *plan.External) {
	if _, _, isShared := s.directories.split(step.Script); isShared && !s.forCluster {
		step.Script = s.directories.path(step.Script)
	}
}
