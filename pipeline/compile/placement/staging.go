package placement

import (
	"slices"

	"github.com/runink/runink/pipeline/compile/graph"
)

// minStagingMemory is the smallest memory= with which a slice also runs the connectors of a sink that keeps a copy. The
// author of such a pipeline has left no room for them.
const minStagingMemory = 512 << 20

// placeStagedSinks decides which of the sinks that keep a copy are staged. It then keeps the connectors of all staged
// sinks, and their secrets, out of the slices that run user code or call a model.
func (pl *placer) placeStagedSinks() {
	hasUserCode := pl.HasGoSteps || slices.ContainsFunc(pl.Blocks, func(b *graph.Block) bool { return b.IsExternal() || b.UsesLLM() })
	hasCopies := slices.ContainsFunc(pl.Blocks, func(b *graph.Block) bool { return b.Copies > 1 })
	runsAsTasks := pl.ForTasks && !hasCopies && pl.canRunAsTasks()
	for _, b := range pl.Blocks {
		if runsAsTasks && b.StagingWithCopy != nil && canStageWithCopy(b, b.OwnPlacement || hasUserCode) {
			b.Connector.Staging = b.StagingWithCopy
		}
		b.OwnPlacement = b.OwnPlacement || b.IsStaged() && hasUserCode
	}
}

func canStageWithCopy(sink *graph.Block, hasOwnPlacement bool) bool {
	if len(sink.Inputs) > 1 && !sink.NeedsSingleWriter() { // It may have a part in each of several slices, but only one manifest.
		return false
	}
	lacksMemory := func(b *graph.Block) bool { return b.Requires.Memory > 0 && b.Requires.Memory < minStagingMemory }
	return !lacksMemory(sink) && (hasOwnPlacement || !lacksMemory(sink.Inputs[0].Block))
}
