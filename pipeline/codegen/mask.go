package codegen

import (
	"github.com/runink/runink/internal/plan"
)

// mask writes what masks the pii columns of a sink. Each such sink has it, because its herd may ask for masks.
func (g *gen) mask(w *writer, b *plan.Block, s *schema) {
	if !g.p.WritesPII(b) || plan.CheckMask(s.Fields) != nil {
		return
	}
	w.p("t.Masks[%q] = engine.ProjectorOf(func(row, out *%s) {", b.Name, s.typ)
	w.p("*out = *row")
	for i := range s.fields {
		switch f := &s.fields[i]; {
		case f.PII == "":
		case f.Type != "string":
			w.p("out.%s = nil", f.goid)
		case f.Nullable:
			w.p("if row.%s != nil { v := env.Masked(%q, *row.%s); out.%s = &v }", f.goid, f.Mask, f.goid, f.goid)
		default:
			w.p("%s = env.Masked(%q, %s)", lvalue(s, "out", f), f.Mask, rvalue(s, "row", f))
		}
	}
	w.p("})")
}
