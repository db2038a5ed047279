package placement

import (
	"slices"

	"github.com/runink/runink/pipeline/compile/graph"
)

// placeStagedSinks keeps the connectors of staged sinks, and their secrets, out of the slices that run user code or call
// a model.
func (pl *placer) placeStagedSinks() {
	hasUserCode := pl.HasGoSteps || slices.ContainsFunc(pl.Blocks, func(b *graph.Block) bool { return b.IsExternal() || b.UsesLLM() })
	for _, b := range pl.Blocks {
		b.OwnPlacement = b.OwnPlacement || b.IsStaged() && hasUserCode
	}
}
