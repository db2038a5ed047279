package codegen

import (
	"fmt"
	"strconv"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/jsonl"
)

// block writes a block's stages into build, and what they need at package level to decls.
func (g *gen) block(w, decls *writer, b *plan.Block) error {
	if b.Contract != "" {
		s := g.schemas[b.Contract]
		if out := g.schemas[b.Out]; out == nil || out.typ != s.typ {
			return errs.E(errs.Invalid, "generate code", "contract %s is not the type of its output %s", b.Contract, b.Out)
		}
		w.p("t.Checks[%q] = func() engine.Checker { return engine.CheckerOf(check%s())() }", b.Name, s.id)
	}
	if err := g.measures(w, b); err != nil {
		return err
	}
	switch b.Kind {
	case plan.KindSource:
		return g.source(w, b)
	case plan.KindSink:
		return g.sink(w, b)
	case plan.KindStep:
		return g.step(w, decls, b)
	}
	return nil
}

func (g *gen) sink(w *writer, b *plan.Block) error {
	s := g.schemas[engine.SinkSchema(g.p, b)]
	if s == nil {
		return errs.E(errs.Invalid, "write sink", "no schema for its input")
	}
	g.mask(w, b, s)
	switch f := formats.Find(b.Format); {
	case f == nil:
		return errs.E(errs.Unimplemented, "write sink", "format %q", b.Format)
	case f.Columns != nil:
		w.p("t.Sinks[%q] = engine.ColumnsTo(env, %q, type%s, %s.Def.Columns)", b.Name, b.Name, s.id, b.Format)
	case f == &csv.Def:
		sep := engine.Separator(b)
		w.p("t.Sinks[%q] = &engine.EncoderOf[%s]{Row: type%s, Head: headerCSV%s(%q), Put: lineCSV%s(%q)}", b.Name, s.typ, s.id, s.id, sep, s.id, sep)
	case f == &jsonl.Array:
		w.p("t.Sinks[%q] = &engine.EncoderOf[%s]{Row: type%s, Put: lineJSON%s, File: jsonl.Array.Lines.Write}", b.Name, s.typ, s.id, s.id)
	case f.Lines != nil:
		w.p("t.Sinks[%q] = &engine.EncoderOf[%s]{Row: type%s, Put: lineJSON%s, File: %s.Def.Lines.Write}", b.Name, s.typ, s.id, s.id, b.Format)
	default:
		w.p("t.Sinks[%q] = &engine.EncoderOf[%s]{Row: type%s, Put: lineJSON%s}", b.Name, s.typ, s.id, s.id)
	}
	return nil
}

// namer says how an expression reaches a field of row and a parameter.
type namer struct {
	g *gen
	s *schema
	n int
}

// Field implements expr.Namer.
func (n *namer) Field(name string) string {
	f := n.s.find(name)
	if f.Nullable {
		return "row." + f.goid
	}
	return rvalue(n.s, "row", f)
}

// Param implements expr.Namer.
func (n *namer) Param(name string) string { return "param" + camel(name) }

// Fresh implements expr.Namer.
func (n *namer) Fresh() string {
	n.n++
	return "v" + strconv.Itoa(n.n)
}

func (g *gen) parse(src string, s *schema) (*expr.Node, error) {
	n, err := expr.Parse(src, s.Fields, g.p.Params)
	if err != nil {
		return nil, errs.E(errs.Invalid, "read expression", "%q: %w", src, err)
	}
	return n, nil
}

// condition returns the code of a condition about row.
func (g *gen) condition(src string, s *schema) (code expr.GoSource, err error) {
	n, err := g.parse(src, s)
	if err != nil {
		return code, err
	}
	if n.Kind != expr.Bool {
		return code, errs.E(errs.Invalid, "read expression", "%q is no condition", src)
	}
	return n.Go(&namer{g: g, s: s}), nil
}

// predicate writes a function that makes the evaluator of a condition for one worker.
func (g *gen) predicate(w *writer, src string, s *schema) error {
	code, err := g.condition(src, s)
	if err != nil {
		return err
	}
	w.p("func() func(row *%s) (bool, error) {", s.typ)
	for _, l := range code.Setup {
		w.p("%s", l)
	}
	w.p("return func(row *%s) (ok bool, err error) {", s.typ)
	w.p("ok = %s", code.Expr)
	w.p("return ok, err\n}\n},")
	return nil
}

func (g *gen) cond(w *writer, e *plan.Edge) error {
	if e.When == "" {
		return nil
	}
	w.p("t.Conds[%d] = engine.CondOf(", e.ID)
	if err := g.predicate(w, e.When, g.schemas[engine.EmitSchema(g.p, e)]); err != nil {
		return err
	}
	w.p(")")
	return nil
}

func (g *gen) step(w, decls *writer, b *plan.Block) error {
	in, out := g.schemas[b.In[0]], g.schemas[b.Out]
	st := b.Step
	call := ""
	if st.Func != "" {
		call = g.pkg(st.GoPkg) + "." + st.Func + "("
		if st.Context {
			call += "env.Ctx, "
		}
	}
	switch st.Kind {
	case plan.StepMap:
		if b.Annotates != nil {
			return g.annotating(w, b, in, out)
		}
		w.p("t.Steps[%q] = engine.Map(type%s, type%s, func(row *%s, out *%s) (err error) {", b.Name, in.id, out.id, in.typ, out.typ)
		g.callMap(w, b, call)
		w.p("})")
	case plan.StepCountKeys:
		w.p("t.Steps[%q] = engine.CountKeys(type%s)", b.Name, in.id)
	case plan.StepLLM:
		return g.ask(w, b, in, out)
	case plan.StepPred:
		w.p("t.Steps[%q] = engine.FilterTo(type%s, type%s, func() func(row *%s) (bool, error) {", b.Name, in.id, out.id, in.typ)
		w.p("return func(row *%s) (bool, error) {", in.typ)
		g.at(w, b)
		w.p("return %s*row), nil", call)
		w.p("%s\n}\n})", endLine)
	case plan.StepFlatMap:
		w.p("t.Steps[%q] = engine.FlatMap(type%s, type%s, func(row %s, emit func(%s)) error {", b.Name, in.id, out.id, in.typ, out.typ)
		g.at(w, b)
		w.p("return %srow, emit)", call)
		w.p("%s\n})", endLine)
	case plan.StepJoin:
		return g.join(w, decls, b, call)
	case plan.StepFilter:
		return g.filter(w, b, in, out)
	case plan.StepSelect, plan.StepDerive, plan.StepUnion:
		return g.derive(w, b, in, out)
	case plan.StepAggregate:
		return g.aggregate(w, decls, b, in, out)
	case plan.StepSort, plan.StepLimit:
		return g.rows(w, b, in, out)
	case plan.StepSample:
		return g.sample(w, b, in, out)
	case plan.StepExplode:
		return g.explode(w, b, in, out)
	case plan.StepCast:
		return g.cast(w, b, in, out)
	case plan.StepRename:
		return g.rename(w, b, in, out)
	case plan.StepDistinct:
		return g.distinct(w, decls, b, in, out)
	default:
		return errs.E(errs.Unimplemented, "generate code", "a %s step", st.Kind)
	}
	return nil
}

// callMap writes the body of a function that calls a map step. call ends before the row.
func (g *gen) callMap(w *writer, b *plan.Block, call string) {
	if b.Step.Pointers {
		w.p("in := *row // other readers see the row, too")
	}
	g.at(w, b)
	if b.Step.Pointers {
		w.p("return %s&in, out)", call)
	} else {
		w.p("*out, err = %s*row)", call)
		w.p("return err")
	}
	w.p("%s", endLine)
}

func (g *gen) filter(w *writer, b *plan.Block, in, out *schema) error {
	if in.typ != out.typ {
		return errs.E(errs.Invalid, "generate code", "filter turns %s into %s", in.Name, out.Name)
	}
	w.p("t.Steps[%q] = engine.FilterTo(type%s, type%s, ", b.Name, in.id, out.id)
	if err := g.predicate(w, b.Step.Where, in); err != nil {
		return err
	}
	w.p(")")
	return nil
}

// derive writes select and derive: copies, then expressions, which see the input only.
func (g *gen) derive(w *writer, b *plan.Block, in, out *schema) error {
	body := &writer{}
	var setup []string
	names := &namer{g: g, s: in}
	skip := map[string]bool{}
	for _, e := range b.Step.Exprs {
		f := out.find(e.Name)
		if f == nil {
			return errs.E(errs.Invalid, "generate code", "derived field %q", e.Name)
		}
		skip[e.Name] = true
		n, err := g.parse(e.Expr, in)
		if err != nil {
			return err
		}
		code := n.Go(names)
		switch {
		case f.Nullable && n.Nullable:
			code = n.GoPointer(names)
			body.p("if p := %s; p != nil { v := %s; out.%s = &v }", code.Expr, fit(f, n.Kind, "*p"), f.goid)
		case f.Nullable:
			body.p("{ v := %s; out.%s = &v }", fit(f, n.Kind, code.Expr), f.goid)
		default:
			body.p("%s = %s", lvalue(out, "out", f), fit(f, n.Kind, code.Expr))
		}
		setup = append(setup, code.Setup...)
	}
	w.p("t.Steps[%q] = engine.MapWith(type%s, type%s, func() func(row *%s, out *%s) error {", b.Name, in.id, out.id, in.typ, out.typ)
	for _, l := range setup {
		w.p("%s", l)
	}
	w.p("return func(row *%s, out *%s) (err error) {", in.typ, out.typ)
	if err := g.copyFields(w, in, out, skip); err != nil {
		return err
	}
	w.WriteString(body.String())
	w.p("return err\n}\n})")
	return nil
}

// fit makes a value of a field's type from one an expression calculates.
func fit(f *field, k expr.Kind, v string) string {
	switch {
	case k == expr.Int && f.kind == expr.Float:
		return goType(f.Type) + "(" + v + ")"
	case k == expr.Int && unsigned(f.Type):
		return fmt.Sprintf("%s(ops.FitUint(&err, %s, %d))", goType(f.Type), v, f.bits)
	case k == expr.Int && f.bits < 64:
		return fmt.Sprintf("%s(ops.FitInt(&err, %s, %d))", goType(f.Type), v, f.bits)
	case k == expr.Decimal:
		return fmt.Sprintf("%s(ops.FitDecimal(&err, %s))", goType(f.Type), v)
	case k == expr.Int || k == expr.Float || k == expr.JSON:
		return goType(f.Type) + "(" + v + ")"
	}
	return v
}

// keyField is one field of a key struct.
type keyField struct {
	name string
	f    *field
	s    *schema
	bits bool // a float is compared by its bits
}

// keyType writes the struct of a key and returns it.
func keyType(decls *writer, name string, fields []keyField) {
	decls.p("// %s is a key.", name)
	decls.p("type %s struct {", name)
	for _, k := range fields {
		if k.f.Nullable {
			decls.p("%sNull bool", k.name)
		}
		switch {
		case k.f.kind == expr.Time:
			decls.p("%s, %sNano int64", k.name, k.name)
		case k.bits && k.f.kind == expr.Float:
			decls.p("%s uint64", k.name)
		default:
			decls.p("%s %s", k.name, goType(k.f.Type))
		}
	}
	decls.p("}\n")
}

// setKey writes the statements that set field k of key from row.
func setKey(w *writer, k keyField, onNull string) {
	v := rvalue(k.s, "row", k.f)
	if k.f.Nullable {
		w.p("if p := row.%s; p == nil {\n%s\n} else {\nv := *p", k.f.goid, onNull)
		v = "v"
	}
	switch {
	case k.f.kind == expr.Time:
		w.p("key.%s, key.%sNano = %s.Unix(), int64(%s.Nanosecond())", k.name, k.name, v, v)
	case k.bits && k.f.kind == expr.Float:
		w.p("key.%s = math.Float64bits(float64(%s))", k.name, v)
	default:
		w.p("key.%s = %s", k.name, v)
	}
	if k.f.Nullable {
		w.p("}")
	}
}
