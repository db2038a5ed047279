package gotypes

import (
	"cmp"
	"context"
	"go/types"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// LookupContract returns the schema of the struct that v names, such as "contracts.Order". If there is no such
// struct, it reports the reason and returns nil.
func (w *Loader) LookupContract(v lang.Value) *graph.Schema {
	pkgName, typeName, ok := strings.Cut(v.Text, ".")
	if !ok || !graph.IsIdent(pkgName) || !graph.IsIdent(typeName) {
		w.diags.AddAt(lang.CodeContract, v, "invalid contract name %q", v.Text).
			WithHint(`write "contracts.T", where T is a struct in ./contracts`)
		return nil
	}
	pkg := w.contractPackage(pkgName, typeName, v)
	if pkg == nil {
		return nil
	}
	obj := pkg.types.Scope().Lookup(typeName)
	tn, ok := obj.(*types.TypeName)
	if !ok {
		d := w.diags.Add(lang.CodeContract, v.At(len(pkgName)+1), len(typeName), "package %s has no type %s", pkgName, typeName)
		d.WithHint("%s", cmp.Or(lang.DidYouMean(typeName, exportedTypes(pkg.types)), "its types are: "+strings.Join(exportedTypes(pkg.types), ", ")))
		return nil
	}
	n, ok := types.Unalias(tn.Type()).(*types.Named)
	if !ok || n.TypeParams() != nil || !tn.Exported() {
		w.diags.Add(lang.CodeContract, v.At(len(pkgName)+1), len(typeName), "%s is not an exported struct", v.Text).
			WithHint("declare type %s struct { … } in ./%s, with a name that starts with an upper-case letter", typeName, pkg.rel)
		return nil
	}
	if n.Underlying() == types.Typ[types.Invalid] {
		return nil // the Go error explains the cause
	}
	sc := w.fromStruct(n)
	sc.Contract = true
	return sc
}

// contractPackage returns nil after an error has been reported.
func (w *Loader) contractPackage(pkgName, typeName string, v lang.Value) *goPackage {
	if _, isUsed := w.used[pkgName]; isUsed || pkgName != "contracts" {
		return w.loadUsed(pkgName, v, lang.CodeContract)
	}
	pkg := w.load("contracts")
	if pkg.types == nil || pkg.err != nil {
		w.diags.AddAtText(lang.CodeContract, v, "contract %s: %v", v.Text, pkg.err).
			WithHint("create a contracts directory next to the .dsl file, and declare type %s struct in it", typeName)
		return nil
	}
	return pkg
}

// Contract returns the columns of the named struct in the Go package in dir. An empty name selects the package's
// only exported type. Errors in the package are returned as diagnostics, with positions relative to the parent of
// dir.
func Contract(ctx context.Context, dir, name string) ([]plan.Field, *lang.Diagnostics, error) {
	const op = "read contract"
	abs, err := filepath.Abs(dir)
	if err != nil {
		return nil, nil, errs.Wrap(op, err)
	}
	diags := &lang.Diagnostics{}
	w := NewLoader(ctx, filepath.Dir(abs), false, diags)
	pkg := w.load(filepath.Base(abs))
	if pkg.types == nil || pkg.err != nil {
		return nil, nil, errs.E(errs.Invalid, op, "cannot load a Go package from %s: %w", dir, pkg.err).WithHint("specify a contract such as contracts/order.go#Order")
	}
	w.ReportErrors()
	if diags.HasErrors() {
		return nil, diags, nil
	}
	all := exportedTypes(pkg.types)
	if name == "" && len(all) == 1 {
		name = all[0]
	}
	if !slices.Contains(all, name) {
		return nil, nil, errs.E(errs.NotFound, op, "the package in %s has no exported type %q", dir, name).WithHint("specify one of these after #: %s", strings.Join(all, ", "))
	}
	n, ok := types.Unalias(pkg.types.Scope().Lookup(name).Type()).(*types.Named)
	if !ok || n.TypeParams() != nil {
		return nil, nil, errs.E(errs.Invalid, op, "%s is not a plain struct", name).WithHint("write type %s struct { … }", name)
	}
	return w.fromStruct(n).Fields, diags, nil
}

func exportedTypes(p *types.Package) []string {
	var out []string
	for _, n := range p.Scope().Names() {
		if tn, ok := p.Scope().Lookup(n).(*types.TypeName); ok && tn.Exported() {
			out = append(out, n)
		}
	}
	return out
}
