package aggregate

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// Trace implements operator.Tracer.
func (g *Grouping) Trace(_, column int) operator.Trace {
	t := operator.Trace{Whole: g.Block.Step.Kind != plan.StepAggregate || g.unpivoted != nil || slices.Contains(g.keys, column)}
	for _, a := range g.args {
		if a.node == nil {
			return operator.Trace{Whole: true}
		}
		t.Exprs = append(t.Exprs, a.node)
	}
	return t
}
