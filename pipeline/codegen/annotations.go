package codegen

import "github.com/runink/runink/internal/plan"

// reads writes the fields of a stage that annotates.
func (g *gen) reads(w *writer, b *plan.Block, in, out *schema) error {
	read := g.schemas[b.Annotates.Reads]
	w.p("Env: env, Block: %q, From: type%s, Reads: type%s, To: type%s,", b.Name, in.id, read.id, out.id)
	w.p("Project: func(row *%s, out *%s) {", in.typ, read.typ)
	err := g.copyFields(w, in, read, nil)
	w.p("},")
	return err
}

// ask writes an @llm step.
func (g *gen) ask(w *writer, b *plan.Block, in, out *schema) error {
	answer := g.schemas[b.Step.LLM.Answer]
	w.p("t.Steps[%q] = &engine.Ask[%s, %s, %s, %s]{", b.Name, in.typ, g.schemas[b.Annotates.Reads].typ, answer.typ, out.typ)
	if err := g.reads(w, b, in, out); err != nil {
		return err
	}
	w.p("Answer: type%s, Check: func() engine.Checker { return engine.CheckerOf(check%s())() },", answer.id, answer.id)
	w.p("Join: func(row *%s, answer *%s, confidence *float64, out *%s) {", in.typ, answer.typ, out.typ)
	if err := g.copyFields(w, in, out, nil); err != nil {
		return err
	}
	w.p("{\nrow := answer")
	if err := g.copyFields(w, answer, out, nil); err != nil {
		return err
	}
	w.p("}")
	if f := out.find(b.Step.LLM.Confidence); f != nil {
		w.p("out.%s = confidence", f.goid)
	}
	w.p("},\n}")
	return nil
}

// annotating writes a Go step with @annotate.
func (g *gen) annotating(w *writer, b *plan.Block, in, out *schema) error {
	w.p("t.Steps[%q] = &engine.Annotating[%s, %s, %s]{", b.Name, in.typ, g.schemas[b.Annotates.Reads].typ, out.typ)
	if err := g.reads(w, b, in, out); err != nil {
		return err
	}
	w.p("Call: func(ctx *sdk.Context, row *%s, out *%s) (err error) {", in.typ, out.typ)
	g.callMap(w, b, g.pkg(b.Step.GoPkg)+"."+b.Step.Func+"(ctx, ")
	w.p("},\n}")
	return nil
}
