package compile

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// goAnnotates reads the @annotate of a block.
func (s *scenario) goAnnotates(b *block) {
	for _, m := range b.ast.Mod("annotate") {
		switch {
		case b.unbound():
		case b.binding == nil:
			s.diags.Add(lang.CodeMisplaced, m.Pos, m.Width(), "@annotate on %s, which is no Go step", b.Name).
				WithHint("put it on the Go step that calls ctx.Annotate; an @llm step annotates without it")
		case b.Step.Kind != plan.StepMap:
			s.notBuilt(m.Pos, m.Width(), "@annotate on a Go step that does not make one row of each")
		case !b.Step.Context:
			s.diags.Add(lang.CodeSignature, m.Pos, m.Width(), "%s cannot annotate: it takes no *sdk.Context", b.Step.Func).
				WithHint("give the function a leading *sdk.Context, and call its method Annotate")
		case b.in != nil:
			s.annotates(b, m, nil)
		}
	}
}

// annotates says how a step names its records, by key= of a. The step reads the columns also, too.
func (s *scenario) annotates(b *block, a *lang.Annotation, also []string) {
	b.Annotates = &plan.Annotates{Dataset: b.dataset()}
	if key := a.Arg("key"); key != nil {
		b.Annotates.Key = s.columnList(b, b.in, key.Value)
	}
	b.annotated = &schema{}
	b.annotated.Name = b.Name + ".annotated"
	for _, f := range b.in.Fields {
		f = plain(f)
		markLike(&f, b.sameNamed(f.Name))
		if f.PII != "" || contains(also, f.Name) || contains(b.Annotates.Key, f.Name) {
			b.annotated.Fields = append(b.annotated.Fields, f)
		}
	}
	if len(b.annotated.Fields) == 0 && len(b.in.Fields) > 0 { // a record without a position is named by its content
		for _, f := range b.in.Fields {
			b.annotated.Fields = append(b.annotated.Fields, plain(f))
		}
	}
	b.Annotates.Reads = b.annotated.seal().Name
}

// dataset returns the block whose records a step reads: the source above it, unless a step on the way makes rows of
// several records or streams.
func (b *block) dataset() string {
	for len(b.inputs) == 1 {
		if b = b.inputs[0].block; b.Step != nil && (b.Step.Kind == plan.StepAggregate || len(b.inputs) > 0 && b.inputs[0].port == "rejected") {
			break
		}
	}
	return b.Name
}

// annotationOutput adds the output of annotations to the slices of the steps that annotate.
func (s *scenario) annotationOutput(p *plan.Plan) {
	out := plan.Block{Name: s.freeName("annotations"), Kind: plan.KindAnnotations, URI: annotation.OutputURI, Format: "jsonl"}
	for i := range p.Slices {
		sl := &p.Slices[i]
		if at := slices.IndexFunc(sl.Blocks, func(name string) bool { return s.byName[name].Annotates != nil }); at >= 0 {
			out.Pos = s.byName[sl.Blocks[at]].Pos
			sl.Blocks = append(sl.Blocks, out.Name)
		}
	}
	if out.Pos.Line > 0 {
		p.Blocks = append(p.Blocks, out)
	}
}

// reservedURI refuses an output that would be taken for the run's annotations.
func (s *scenario) reservedURI(b *block, v lang.Value) {
	if b.Kind.Output() && v.Text == annotation.OutputURI {
		s.diags.Add(lang.CodeURI, v.At(0), len(v.Text), "%s is the file of a run's annotations", v.Text).WithHint("choose another name")
	}
}

// freeName returns a name for a block that the compiler adds.
func (s *scenario) freeName(base string) string {
	name := base
	for n := 2; s.byName[name] != nil; n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	return name
}

// endlessAnnotations checks that a step which annotates or asks a model fits whether its pipeline ends.
func (s *scenario) endlessAnnotations(b *block) {
	per := b.ast.Head.Arg("per")
	switch {
	case b.Annotates == nil || b.broken():
	case s.stream != nil && !b.Endless():
		s.wrong(b, "the rows of %s end, so each start of the pipeline would annotate them again", b.Name).
			WithHint("put the step into a pipeline that ends, and join with its output")
	case b.asks() && s.stream != nil && (per == nil || b.Step.LLM.Budget == ""):
		s.wrong(b, "step %q never ends, so it needs a budget for each period", b.Name).WithHint(`write budget="5 USD", per=1d`)
	case b.asks() && s.stream == nil && per != nil:
		s.wrong(b, "the budget of a pipeline that ends is for one run").WithHint("remove per=")
	}
}
