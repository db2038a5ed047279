package runs

import (
	"slices"
	"testing"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

// A masking sink masks only the columns that are marked as PII, and writes a column of unknown origin unmasked. The
// viewer's copy must therefore mask that column.
func TestViewersCopyMasksDoubtfulColumns(t *testing.T) {
	email := plan.Field{Name: "email", Type: "string", PII: "email"}
	p := &plan.Plan{
		Schemas: map[string]plan.Schema{
			"person": {Fields: []plan.Field{email}},
			"card":   {Fields: []plan.Field{email, {Name: "contact", Type: "string"}, {Name: "kind", Type: "string"}}},
		},
		Blocks: []plan.Block{
			{Name: "in", Kind: plan.KindSource, Out: "person"},
			{Name: "step", Kind: plan.KindStep, In: []string{"person"}, Out: "card", Step: &plan.Step{Kind: plan.StepMap, Func: "Helped"}},
			{Name: "out", Kind: plan.KindSink, In: []string{"card"}, Format: "csv"},
		},
		Edges:   []plan.Edge{{From: "in", To: "step"}, {From: "step", To: "out"}},
		Columns: []plan.ColumnLineage{{Block: "step", Field: "contact", Unknown: true}, {Block: "step", Field: "kind", Unknown: true, NotPII: true}},
	}
	for masked, want := range map[string][]string{"": {"email", "contact"}, "email": {"contact"}} {
		x := personalOf(p, &model.Spec{Sinks: []model.Sink{{Block: "out", URI: "file://out.csv"}}}, p.Find("out"), []string{masked})
		if !slices.Equal(x.Columns, want) || !slices.Equal(piiColumns(plan.Schema{Fields: x.Masked.Fields}), want) {
			t.Errorf("personalOf with %q masked = %+v, want PII columns %v", masked, x, want)
		}
	}
}
