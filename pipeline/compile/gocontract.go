package compile

import (
	"context"
	"go/types"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// GoContract returns the columns of a struct of the Go package in a folder. The empty name stands for the package's only
// exported type. What is wrong in the package is in the diagnostics, with places relative to the folder's parent.
func GoContract(ctx context.Context, folder, name string) ([]plan.Field, *lang.Diagnostics, error) {
	const op = "read contract"
	abs, err := filepath.Abs(folder)
	if err != nil {
		return nil, nil, errs.Wrap(op, err)
	}
	diags := &lang.Diagnostics{}
	w := newGoWorld(ctx, filepath.Dir(abs), false, diags)
	pkg := w.load(filepath.Base(abs))
	if pkg.types == nil || pkg.err != nil {
		return nil, nil, errs.E(errs.Invalid, op, "%s has no Go package: %w", folder, pkg.err).WithHint("name a contract like contracts/order.go#Order")
	}
	if w.reportErrors(); diags.HasErrors() {
		return nil, diags, nil
	}
	all := exportedTypes(pkg.types)
	if name == "" && len(all) == 1 {
		name = all[0]
	}
	if !slices.Contains(all, name) {
		return nil, nil, errs.E(errs.NotFound, op, "the package in %s has no exported type %q", folder, name).WithHint("name one behind #: %s", strings.Join(all, ", "))
	}
	n, ok := types.Unalias(pkg.types.Scope().Lookup(name).Type()).(*types.Named)
	if !ok || n.TypeParams() != nil {
		return nil, nil, errs.E(errs.Invalid, op, "%s is not a plain struct", name).WithHint("write type %s struct { … }", name)
	}
	return w.fromStruct(n).Fields, diags, nil
}
