package compile

import (
	"go/ast"

	"github.com/runink/runink/internal/plan"
)

// lineage fills the column lineage of every step.
func (s *scenario) lineage() {
	for _, b := range s.ordered() {
		if b.out == nil || b.Step == nil || b.counts {
			continue
		}
		switch {
		case b.Step.Kind == plan.StepPred:
			for _, f := range b.out.Fields {
				b.setLineage(f.Name, []string{f.Name})
			}
		case b.binding != nil:
			s.goLineage(b)
		}
		for _, f := range b.out.Fields {
			refs, known := b.fromFields[f.Name]
			c := plan.ColumnLineage{Block: b.Name, Field: f.Name, Unknown: !known, NotPII: !known && b.binding != nil && contains(b.out.notPII, f.Name)}
			for _, r := range refs {
				c.From = append(c.From, plan.ColumnRef{Block: r.block, Field: r.field})
			}
			s.columns = append(s.columns, c)
		}
	}
}

// goLineage reads from a Go step's code which input fields each output field is made of. What
// is not followed stays unknown.
func (s *scenario) goLineage(b *block) {
	if b.Step.Method || b.Step.Kind != plan.StepMap && b.Step.Kind != plan.StepJoin {
		return
	}
	pkg := s.world.packages["."]
	var decl *ast.FuncDecl
	for _, f := range pkg.files {
		for _, d := range f.Decls {
			if fd, ok := d.(*ast.FuncDecl); ok && pkg.info.Defs[fd.Name] == b.binding.fn {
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
	for _, f := range b.out.Fields {
		o, ok := fields[f.GoName]
		if !ok || o.unknown {
			continue
		}
		refs := []ref{}
		for _, r := range o.refs {
			refs = append(refs, r.refs(b)...)
		}
		if b.fromFields == nil {
			b.fromFields = map[string][]ref{}
		}
		b.fromFields[f.Name] = refs
	}
}

// refs are the columns upstream that a field stands for.
func (r goRef) refs(b *block) []ref {
	name := ""
	for _, f := range r.row.schema.Fields {
		if f.GoName == r.field {
			name = f.Name
		}
	}
	if r.row.right {
		return []ref{{b.right.block.Name, name}}
	}
	var out []ref
	for _, st := range b.inputs {
		out = append(out, ref{st.block.Name, name})
	}
	return out
}
