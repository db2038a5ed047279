package codegen

import (
	"fmt"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
)

// measures writes what the quality rules of a block measure.
func (g *gen) measures(w *writer, b *plan.Block) error {
	s := g.schemas[b.Out]
	for i, q := range b.Quality {
		if !q.ReadsRows() {
			continue
		}
		if q.Metric != plan.MetricFreshness {
			w.p("t.Measures[engine.RuleOf{Block: %q, Index: %d}] = func() engine.Measure {", b.Name, i)
			if err := g.violations(w, q.Holds, s); err != nil {
				return err
			}
			w.p("}")
			continue
		}
		w.p("t.Measures[engine.RuleOf{Block: %q, Index: %d}] = engine.Newest(func(row *%s) (time.Time, bool) {", b.Name, i, s.typ)
		if f := s.find(q.Columns[0]); f.Nullable {
			w.p("if row.%s == nil { return time.Time{}, false }\nreturn *row.%s, true", f.goid, f.goid)
		} else {
			w.p("return %s, true", rvalue(s, "row", f))
		}
		w.p("})")
	}
	return nil
}

// violations writes what engine.Violations does, with the condition inside the loop: a call for each row would cost more
// than most conditions do.
func (g *gen) violations(w *writer, holds string, s *schema) error {
	code, err := g.condition(holds, s)
	if err != nil {
		return err
	}
	for _, l := range code.Setup {
		w.p("%s", l)
	}
	w.p("return func(b engine.Batch, from, to int) (n int64) {")
	w.p("rows := b.(*sdk.Batch[%s]).Rows[from:to]", s.typ)
	w.p("for i := range rows {\nvar err error\nrow := &rows[i]\n_ = row")
	w.p("if ok := %s; !ok || err != nil { n++ }", code.Expr)
	w.p("}\nreturn n\n}")
	return nil
}

// keys writes the hashers of an edge that leads to a step that counts keys.
func (g *gen) keys(w *writer, e *plan.Edge) {
	columns, schemas := engine.EdgeKeys(g.p, e)
	for _, name := range schemas {
		s := g.schemas[name]
		w.p("t.Keys[engine.KeysOf{Edge: %d, Schema: %q}] = func(dst []keycount.Key, columns []keycount.Column, b engine.Batch, from int) (n int) {", e.ID, name)
		w.p("c, rows := (*[%d]keycount.Column)(columns), b.(*sdk.Batch[%s]).Rows[from:][:len(dst)]", len(columns), s.typ)
		w.p("_ = c\nfor i := range rows {\nrow, h := &rows[i], keycount.Hash{}")
		for i, column := range columns {
			f := s.find(column)
			v := rvalue(s, "row", f)
			if f.Nullable {
				w.p("if row.%s == nil { continue }", f.goid)
				v = goType(f.Type) + "(*row." + f.goid + ")"
			}
			w.p("%s", hashColumn(f.kind, i, v))
		}
		w.p("dst[n].Set(h)\nn++\n}\nreturn n\n}")
	}
}

// hashColumn returns the statement that adds the value of a key's column to h.
func hashColumn(kind expr.Kind, column int, value string) string {
	add := func(method, v string) string {
		if method == "Int" && column == 0 {
			return "h = keycount.First(" + v + ")"
		}
		return fmt.Sprintf("h = h.%s(&c[%d], %s)", method, column, v)
	}
	switch kind {
	case expr.String, expr.JSON:
		return fmt.Sprintf("if s := string(%s); len(s) <= keycount.ShortText { %s } else { %s }", value, add("Int", "keycount.Short(s)"), add("Text", "s"))
	case expr.Time:
		return add("Time", value)
	case expr.Bool:
		return add("Bool", value)
	}
	return add("Int", "uint64("+value+")")
}
