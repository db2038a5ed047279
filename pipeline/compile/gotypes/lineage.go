package gotypes

import (
	"go/ast"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
)

// TraceLineage analyses the code of a Go step to find the input fields that each output field is derived from. The
// lineage of a field that the analysis cannot track remains unknown.
func (w *Loader) TraceLineage(b *graph.Block) {
	if b.Step.Method || b.Step.Kind != plan.StepMap && b.Step.Kind != plan.StepJoin {
		return
	}
	pkg := w.packages["."]
	if rel, isUsed := w.usedWithPath(b.Step.GoPkg); isUsed {
		pkg = w.packages[rel]
	}
	var decl *ast.FuncDecl
	for _, f := range pkg.files {
		for _, d := range f.Decls {
			if fd, ok := d.(*ast.FuncDecl); ok && pkg.info.Defs[fd.Name] == b.Binding.Func {
				decl = fd
			}
		}
	}
	if decl == nil || decl.Body == nil {
		return
	}
	flow := newGoFlow(pkg.info, b, decl)
	if flow == nil {
		return
	}
	fields := flow.run(decl.Body)
	for _, f := range b.OutSchema.Fields {
		o, ok := fields[f.GoName]
		if !ok || o.unknown {
			continue
		}
		refs := []graph.Ref{}
		for _, r := range o.refs {
			refs = append(refs, r.refs(b)...)
		}
		mapsx.Set(&b.FromFields, f.Name, refs)
	}
}

// refs returns the upstream columns that correspond to the Go field.
func (r goRef) refs(b *graph.Block) []graph.Ref {
	name := ""
	for _, f := range r.row.schema.Fields {
		if f.GoName == r.field {
			name = f.Name
		}
	}
	if r.row.right {
		return []graph.Ref{{Block: b.Right.Block.Name, Field: name}}
	}
	var out []graph.Ref
	for _, st := range b.Inputs {
		out = append(out, graph.Ref{Block: st.Block.Name, Field: name})
	}
	return out
}
