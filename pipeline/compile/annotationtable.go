package compile

import (
	"slices"

	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// checkAnnotationsTable reports what a block with the URI of plan.AnnotationsTable cannot do, and sets its format.
func (s *scenario) checkAnnotationsTable(b *graph.Block) {
	b.Format = plan.AnnotationsFormat
	report := func(pos plan.Pos, width int, text, hint string) {
		s.Diags.Add(lang.CodeURI, pos, width, "table %s %s", plan.AnnotationsTable, text).WithHint("%s", hint)
	}
	if b.Kind != plan.KindSource {
		report(b.Pos, b.Width(), "is read-only", "add annotations with @llm, a Go step or `runink annotations add`")
	}
	if a := b.AST.Head.Arg("version"); a != nil {
		report(a.KeyPos, len(a.Key), "has no versions", "remove version=, and filter by the column timestamp")
	}
	for _, m := range b.AST.Mod("contract") { // It could drop the PII marks.
		report(m.Pos, m.Width(), "has its own contract", "remove @contract, and choose the columns with a select step")
	}
}

// checkAnnotationsTrigger reports a schedule that would wait forever, because annotations create no versions.
func (s *scenario) checkAnnotationsTrigger() {
	if s.schedule != nil && slices.Contains(s.schedule.On, plan.AnnotationsTable) {
		s.Diags.Add(lang.CodeURI, headerPos(s.file, s.ast), 1, "table %s cannot start a schedule", plan.AnnotationsTable).
			WithHint("in on=, name a table that the annotating pipeline writes; one commit stores both")
	}
}

// annotationsSchema returns the columns of a source that reads plan.AnnotationsTable.
func (s *scenario) annotationsSchema(b *graph.Block) *graph.Schema {
	sc := &graph.Schema{}
	sc.Name, sc.Contract, sc.Fields = b.Name, true, annotation.TableFields()
	return s.registerSchema(sc)
}
