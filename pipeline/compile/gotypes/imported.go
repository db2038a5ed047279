package gotypes

import (
	"fmt"
	"go/types"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
)

// LoadStep loads the package that Bind would load for the step that v names.
func (w *Loader) LoadStep(v lang.Value) { w.stepPackage(v, nil) }

// ImportedTypes returns, by name, the declaration of each type that the loaded packages expose but Sources lacks. It omits the
// standard library and the SDK. Such a type can decide the columns of a plan, unlike the rest of an imported package.
func (w *Loader) ImportedTypes() map[string][]byte {
	walk := typeWalk{loader: w, seen: map[types.Type]bool{}, declarations: map[string][]byte{}}
	for _, p := range w.packages {
		if p.types == nil {
			continue
		}
		for _, name := range p.types.Scope().Names() {
			if obj := p.types.Scope().Lookup(name); obj.Exported() {
				walk.visit(obj.Type())
			}
		}
	}
	return walk.declarations
}

type typeWalk struct {
	loader       *Loader
	seen         map[types.Type]bool
	declarations map[string][]byte
}

func (w typeWalk) visit(t types.Type) {
	if w.seen[t] {
		return
	}
	w.seen[t] = true
	switch t := t.(type) {
	case *types.Alias:
		w.visitDeclared(t, t.Obj(), t.Rhs(), nil)
	case *types.Named:
		w.visitDeclared(t, t.Obj(), t.Underlying(), slices.Collect(t.Methods()))
		for arg := range t.TypeArgs().Types() {
			w.visit(arg)
		}
	case *types.Struct:
		for f := range t.Fields() {
			if f.Exported() || f.Embedded() {
				w.visit(f.Type())
			}
		}
	case *types.Signature:
		for _, param := range slices.Concat(tupleTypes(t.Params()), tupleTypes(t.Results())) {
			w.visit(param)
		}
	case interface{ Elem() types.Type }:
		w.visit(t.Elem())
	}
}

func (w typeWalk) visitDeclared(t types.Type, name *types.TypeName, definition types.Type, methods []*types.Func) {
	isLoaded := w.loader.hasSource(name.Pkg())
	if !isLoaded && !w.loader.isUserPackage(name.Pkg()) {
		return
	}
	w.visit(definition)
	declaration := []byte(definition.String())
	for _, m := range methods {
		if m.Exported() {
			declaration = fmt.Appendf(declaration, "\n%s", m)
			w.visit(m.Type())
		}
	}
	if !isLoaded {
		w.declarations[t.String()] = declaration
	}
}

func (w *Loader) hasSource(pkg *types.Package) bool {
	for _, p := range w.packages {
		if pkg != nil && p.path == pkg.Path() {
			return true
		}
	}
	return false
}

// isUserPackage reports whether a package can change without an upgrade of Go or of Runink.
func (w *Loader) isUserPackage(pkg *types.Package) bool {
	if pkg == nil {
		return false
	}
	isIn := func(root string) bool { return strings.HasPrefix(pkg.Path()+"/", root+"/") }
	first, _, _ := strings.Cut(pkg.Path(), "/")
	return !isIn(gomod.SDK) && (isIn(w.modPath) || strings.Contains(first, "."))
}
