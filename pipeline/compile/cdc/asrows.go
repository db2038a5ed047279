package cdc

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator/changelog"
)

// ReadsTables reports whether any CDC source is read as a table.
func ReadsTables(g *graph.Graph) bool {
	return slices.ContainsFunc(g.Blocks, func(b *graph.Block) bool { return b.Operation != "" && tableStep(g, b) != nil })
}

// ChangelogSinks returns the sinks that store the operation column that PlanSink has added.
func ChangelogSinks(g *graph.Graph) (sinks []*graph.Block) {
	for _, b := range g.Blocks {
		if b.Kind != plan.KindSink || b.Upserts() || len(b.Inputs) == 0 {
			continue
		}
		if st := b.Inputs[0].Block.Step; st != nil && st.Kind == plan.StepKind(changelog.Changes.Name) {
			sinks = append(sinks, b)
		}
	}
	return sinks
}

// checkChangesAsRows limits graph.Graph.ChangesAsRows to the steps that existed before sources could be tables.
func checkChangesAsRows(g *graph.Graph) {
	for _, b := range g.Blocks {
		if !g.ChangesAsRows || b.Step == nil || b.Step.Timed == nil {
			continue
		}
		if t := b.Step.Timed; t.Incremental || t.Ordered || b.Step.Kind == plan.StepDistinct && b.AST.Head.Arg("within") == nil {
			g.StreamingError(b, "step %q cannot take changes for new rows", b.Name).WithHint("read the source as a table")
		}
	}
}

// reportInsertOnly reports a path that is correct only if its table has no updates and deletes.
func (f *changeFlow) reportInsertOnly(b *graph.Block, format string, args ...any) *lang.Diagnostic {
	d := f.errorOnce(b, format, args...)
	if f.ChangesAsRows {
		d.Warn()
	}
	return d
}
