package planner

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/csv"
)

// rejecting names the blocks that may reject a row with its original bytes at hand, or hand
// such a row to one that may. Edges run from earlier to later blocks, except to a dlq, which
// rejects nothing: one pass from the end finds them all, however long the pipeline is.
func rejecting(p *plan.Plan) map[string]bool {
	out := make(map[string][]*plan.Edge, len(p.Blocks))
	for i := range p.Edges {
		e := &p.Edges[i]
		out[e.From] = append(out[e.From], e)
	}
	may := make(map[string]bool, len(p.Blocks))
	for i := len(p.Blocks) - 1; i >= 0; i-- {
		b := &p.Blocks[i]
		if b.Kind == plan.KindDLQ || b.Kind == plan.KindDiscard {
			continue
		}
		if b.Kind == plan.KindSink && b.Outside != nil && b.Format == csv.Def.Name {
			continue // CSV has every value, and a row that the other system refuses is read from the output
		}
		handsOn := b.Kind == plan.KindStep && (!b.Step.Gathers() || b.Step.Timed != nil)
		may[b.Name] = b.OnError == "dlq" || slices.ContainsFunc(out[b.Name], func(e *plan.Edge) bool {
			return e.Letters() || e.Port == "rejected" || handsOn && e.Input == 0 && may[e.To]
		})
	}
	return may
}
