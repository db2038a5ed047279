package codegen

import "github.com/runink/runink/internal/plan"

// measures writes what the quality rules of a block measure.
func (g *gen) measures(w *writer, b *plan.Block) error {
	s := g.schemas[b.Out]
	for i, q := range b.Quality {
		if !q.ReadsRows() {
			continue
		}
		const rule = "t.Measures[engine.RuleOf{Block: %q, Index: %d}] = engine."
		if q.Metric != plan.MetricFreshness {
			w.p(rule+"Violations(", b.Name, i)
			if err := g.predicate(w, q.Holds, s); err != nil {
				return err
			}
			w.p(")")
			continue
		}
		w.p(rule+"Newest(func(row *%s) (time.Time, bool) {", b.Name, i, s.typ)
		if f := s.find(q.Columns[0]); f.Nullable {
			w.p("if row.%s == nil { return time.Time{}, false }\nreturn *row.%s, true", f.goid, f.goid)
		} else {
			w.p("return %s, true", rvalue(s, "row", f))
		}
		w.p("})")
	}
	return nil
}
