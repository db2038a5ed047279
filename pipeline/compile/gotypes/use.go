package gotypes

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/pipeline/lang"
)

// Package is a directory of @use. It need not have Go files.
type Package struct {
	Shown      string // as it appears in positions
	Dir        string // absolute
	ImportPath string // empty unless the directory belongs to another module
}

// Use makes alias a qualifier of steps and contracts.
func (w *Loader) Use(alias string, p Package) { w.used[alias] = &p }

// UseBroken records an alias whose @use has an error, so that its uses add none.
func (w *Loader) UseBroken(alias string) { w.used[alias] = nil }

// FindPackage asks the go command for the directory of a package, at the version that go.mod requires.
func (w *Loader) FindPackage(importPath string) (dir string, isInModule bool, _ error) {
	if w.modDir == "" {
		return "", false, errors.New("there is no go.mod in the directory of the .dsl file or any parent")
	}
	if rest, ok := strings.CutPrefix(importPath, w.modPath+"/"); ok {
		if dir := filepath.Join(w.modDir, rest); fsx.IsDir(dir) && moduleOf(dir) == w.modDir {
			return dir, true, nil
		}
	}
	out, err := w.goList("-find", "-json=Dir,Error", "--", importPath)
	if err != nil {
		return "", false, err
	}
	var found struct {
		Dir   string
		Error *struct{ Err string }
	}
	if err := json.Unmarshal(out, &found); err != nil {
		return "", false, err
	}
	if found.Dir == "" && found.Error != nil && !strings.HasSuffix(found.Error.Err, readOnlySuffix) {
		return "", false, errors.New(firstLine(found.Error.Err))
	} else if found.Dir == "" {
		return "", false, errors.New("no module in go.mod provides it as a Go package")
	}
	return found.Dir, false, nil
}

func moduleOf(dir string) string {
	modDir, _ := findModule(dir)
	return modDir
}

// usedAt returns the directory of @use that a key of Loader.packages stands for, or nil.
func (w *Loader) usedAt(rel string) *Package {
	for _, p := range w.used {
		if p != nil && p.Shown == rel {
			return p
		}
	}
	return nil
}

// usedWithPath returns the key in Loader.packages of the directory of @use that has an import path.
func (w *Loader) usedWithPath(importPath string) (rel string, ok bool) {
	for _, p := range w.used {
		if p != nil && w.importPath(p.Shown) == importPath {
			return p.Shown, true
		}
	}
	return "", false
}

// loadUsed returns the package that qualifies the name in v. It returns nil after an error has been reported.
func (w *Loader) loadUsed(alias string, v lang.Value, code lang.Code) *goPackage {
	used, isDeclared := w.used[alias]
	if !isDeclared {
		w.diags.Add(code, v.At(0), len(alias), "unknown package %q", alias).WithHint(`name its directory above Scenario: with @use("PATH", as=%s)`, alias)
		return nil
	}
	if used == nil {
		return nil
	}
	pkg := w.load(used.Shown)
	if pkg.types == nil || pkg.err != nil {
		w.diags.AddAtText(code, v, "%s: %v", v.Text, pkg.err).WithHint("declare it in a .go file in %s", used.Shown)
		return nil
	}
	return pkg
}

// stepPackage returns the package of a step, and the name without its qualifier. The package is nil after an error.
func (w *Loader) stepPackage(v lang.Value, builtins []string) (_ *goPackage, name string) {
	alias, name, isQualified := strings.Cut(v.Text, ".")
	if !isQualified {
		pkg := w.load(".")
		if pkg.types == nil || pkg.err != nil {
			w.diags.AddAtText(lang.CodeStep, v, "%s is a Go step, but the directory of the .dsl file has no Go package", v.Text).
				WithHint("define func %s in a .go file in that directory, or use a built-in step: %s", v.Text, strings.Join(builtins, ", "))
			return nil, ""
		}
		return pkg, v.Text
	}
	pkg := w.loadUsed(alias, v, lang.CodeStep)
	if used := w.used[alias]; pkg != nil && used.ImportPath == "" && moduleOf(used.Dir) != w.modDir {
		w.diags.Add(lang.CodeGoModule, v.At(0), len(alias), "%s and the .dsl file are not in the same Go module", used.Shown).
			WithHint("put one go.mod above both, or require the directory's module in go.mod and write its import path in @use")
		return nil, ""
	}
	return pkg, name
}
