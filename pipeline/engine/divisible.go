package engine

import (
	"fmt"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/all"
)

// whyUnsplittable returns the reason why tasks could give another result than the whole slice, or "".
func (g *graph) whyUnsplittable() string {
	for _, b := range g.blocks {
		if reason := g.whyWhole(b); reason != "" {
			return fmt.Sprintf("step %s %s", b.Name, reason)
		}
	}
	return g.whyInterleaved()
}

// whyWhole returns the reason why one process must see all rows of a block, or "".
func (g *graph) whyWhole(b *block) string {
	st := b.Step
	if st == nil {
		return ""
	}
	def := all.Find(string(st.Kind))
	_, splits := b.Op.(operator.Splitter)
	_, matches := b.Op.(operator.Matcher)
	switch {
	case b.loop != nil:
		return "is part of a recursive query"
	case b.Workers < 2 && (st.Method || b.Connects() || b.Metrics != nil):
		return "keeps state or connections in its process, and has no @parallel"
	case b.Workers < 2 && st.Kind == plan.StepBytes:
		return "reads all its rows in one call, and has no @parallel"
	case def != nil && def.Properties != nil && def.Properties(st).Samples && !g.Plan.SamplesByFile:
		return "selects rows by their position"
	case st.Timed != nil || b.keyed != nil:
		return "keeps state by event time"
	case b.holder != nil && !splits && !matches && !b.CountsKeys():
		return "cannot be divided into tasks"
	}
	return ""
}
