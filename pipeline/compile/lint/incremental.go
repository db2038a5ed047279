package lint

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

var totalCall = lazyregexp.New(`(?i)^\w*(sum|count|avg|mean)\w*\(`)

// computesTotal reports whether a block aggregates rows in a way that needs all of them. Choosing the latest row of a key does not.
func computesTotal(b *graph.Block) bool {
	isTotal := func(x plan.Named) bool { return totalCall().MatchString(x.Expr) }
	return b.Step != nil && b.Step.Kind == plan.StepAggregate && slices.ContainsFunc(b.Step.Exprs, isTotal)
}

// CheckIncrementalReads refuses a sink that would replace the rows or totals of earlier runs with those of only the new rows of a source.
func (l *Linter) CheckIncrementalReads() {
	sourceOf := map[*graph.Block]string{} // an incremental source whose rows reach the block
	hasTotals := map[*graph.Block]bool{}  // of such rows
	for _, b := range l.Blocks {
		for _, in := range b.Inputs {
			hasTotals[b] = hasTotals[b] || hasTotals[in.Block] || sourceOf[in.Block] != "" && computesTotal(b)
			sourceOf[b] = cmp.Or(sourceOf[b], sourceOf[in.Block])
		}
		if b.Right != nil {
			sourceOf[b] = cmp.Or(sourceOf[b], sourceOf[b.Right.Block])
		}
		if b.Connector != nil && b.Connector.Resume {
			sourceOf[b] = b.Name
		}
		if hasTotals[b] && b.Upserts() {
			l.Diags.AddAt(lang.CodeValue, b, "source %q reads only new rows, but sink %q replaces the totals of earlier runs with those of these rows", sourceOf[b], b.Name).
				WithHint("write mode=append and add up the rows when you read them, use follow=true, or remove resume=true")
		}
		isArtifact := b.Connector == nil && b.ManagedTable() == "" // Each run of a cluster has its own.
		if sourceOf[b] == "" || isArtifact || !b.Replaces() || len(b.TargetParams()) > 0 {
			continue
		}
		hint := "give each run its own target with a parameter, such as ${scheduled}, or remove resume=true"
		if b.Connector == nil || b.Connector.Options["mode"] != "" {
			hint = "write mode=append, or remove resume=true"
		}
		l.Diags.AddAt(lang.CodeValue, b, "source %q reads only new rows, but sink %q replaces the rows of earlier runs, even if nothing is new", sourceOf[b], b.Name).
			WithHint("%s", hint)
	}
}
