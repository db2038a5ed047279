package compile

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// parseAnnotate parses and checks the @annotate annotation of a block.
func (s *scenario) parseAnnotate(b *graph.Block) {
	for _, m := range b.AST.Mod("annotate") {
		switch {
		case b.IsUnbound():
		case b.Binding == nil:
			s.Diags.AddAt(lang.CodeMisplaced, m, "@annotate is not allowed on %s, which is not a Go step", b.Name).
				WithHint("move it to the Go step that calls ctx.Annotate; @llm steps do not need it")
		case !b.Properties().OneToOne:
			s.notImplemented(m.Pos, m.Width(), "@annotate on a Go step that does not map each row to exactly one row")
		case !b.Step.Context:
			s.Diags.AddAt(lang.CodeSignature, m, "%s cannot annotate rows because it has no *sdk.Context parameter", b.Step.Func).
				WithHint("add a *sdk.Context as the first parameter and call its Annotate method")
		case b.InSchema != nil:
			s.setAnnotationKey(b, m, nil)
		}
	}
}

// setAnnotationKey records how a step identifies the records that it annotates, based on the annotation's key=
// argument. extraColumns lists additional columns that the step reads.
func (s *scenario) setAnnotationKey(b *graph.Block, a *lang.Annotation, extraColumns []string) {
	b.Annotates = &plan.Annotates{Dataset: dataset(b)}
	if key := a.Arg("key"); key != nil {
		b.Annotates.Key = s.parseColumnList(b, b.InSchema, key.Value)
	}
	b.AnnotatedSchema = &graph.Schema{}
	b.AnnotatedSchema.Name = b.Name + ".annotated"
	for _, f := range b.InSchema.Fields {
		f = plainField(f)
		inheritPII(&f, inputFieldsNamed(b, f.Name))
		if f.PII != "" || slices.Contains(extraColumns, f.Name) || slices.Contains(b.Annotates.Key, f.Name) {
			b.AnnotatedSchema.Fields = append(b.AnnotatedSchema.Fields, f)
		}
	}
	if len(b.AnnotatedSchema.Fields) == 0 && len(b.InSchema.Fields) > 0 { // read all columns, because a record without a position is identified by its content
		for _, f := range b.InSchema.Fields {
			b.AnnotatedSchema.Fields = append(b.AnnotatedSchema.Fields, plainField(f))
		}
	}
	b.Annotates.Reads = b.AnnotatedSchema.WithDigest().Name
}

// dataset returns the name of the block whose records a step reads. This is normally the upstream source. If a step
// in between combines several records or streams, it is that step.
func dataset(b *graph.Block) string {
	for len(b.Inputs) == 1 {
		b = b.Inputs[0].Block
		if b.Step != nil && (b.Properties().Aggregates || len(b.Inputs) > 0 && b.Inputs[0].Port == "rejected") {
			break
		}
	}
	return b.Name
}

// addAnnotationOutput adds the annotations output block to every slice that contains an annotating step.
func (s *scenario) addAnnotationOutput(p *plan.Plan) {
	out := plan.Block{Name: s.uniqueName("annotations"), Kind: plan.KindAnnotations, URI: annotation.OutputURI, Format: "jsonl"}
	for i := range p.Slices {
		sl := &p.Slices[i]
		if at := slices.IndexFunc(sl.Blocks, func(name string) bool { return s.ByName[name].Annotates != nil }); at >= 0 {
			out.Pos = s.ByName[sl.Blocks[at]].Pos
			sl.Blocks = append(sl.Blocks, out.Name)
		}
	}
	if out.Pos.Line > 0 {
		p.Blocks = append(p.Blocks, out)
	}
}

// checkReservedURI rejects an output whose URI is reserved for the run's annotations.
func (s *scenario) checkReservedURI(b *graph.Block, v lang.Value) {
	if b.Kind.Output() && v.Text == annotation.OutputURI {
		s.Diags.AddAtText(lang.CodeURI, v, "%s is reserved for the run's annotations", v.Text).WithHint("choose a different file name")
	}
}

// uniqueName returns an unused name for a block that the compiler adds.
func (s *scenario) uniqueName(base string) string {
	name := base
	for n := 2; s.ByName[name] != nil; n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	return name
}

// checkStreamingAnnotations checks that an annotating or @llm step is configured correctly for a batch or a
// streaming pipeline.
func (s *scenario) checkStreamingAnnotations(b *graph.Block) {
	per := b.AST.Head.Arg("per")
	switch {
	case b.Annotates == nil || b.IsMalformed():
	case s.Stream != nil && !b.IsStreaming():
		s.StreamingError(b, "the input of %s is bounded, so it would be annotated again every time the pipeline starts", b.Name).
			WithHint("move the step to a batch pipeline and join with that pipeline's output")
	case b.IsLLM() && s.Stream != nil && (per == nil || b.Step.LLM.Budget == ""):
		s.StreamingError(b, "streaming step %q requires a budget per period", b.Name).WithHint(`write budget="5 USD", per=1d`)
	case b.IsLLM() && s.Stream == nil && per != nil:
		s.StreamingError(b, "per= is not allowed in a batch pipeline, where the budget applies to one run").WithHint("remove per=")
	}
}
