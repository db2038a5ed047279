package placement

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
)

// A sink that keeps a copy adds connectors and a file to a slice whose author has left no capacity for them. It is therefore
// staged only within these limits.
const (
	minStagingMemory = 512 << 20 // if the slice has memory=
	maxStagingSinks  = 4
	maxStagingFiles  = plan.MaxSliceFiles / 2 // sources and outputs
)

// placeStagedSinks decides which of the sinks that keep a copy are staged. It then keeps the connectors of all staged
// sinks, and their secrets, out of the slices that run user code or call a model.
func (pl *placer) placeStagedSinks() {
	hasUserCode := pl.HasGoSteps || slices.ContainsFunc(pl.Blocks, func(b *graph.Block) bool { return b.IsExternal() || b.UsesLLM() })
	hasCopies := slices.ContainsFunc(pl.Blocks, func(b *graph.Block) bool { return b.Copies > 1 })
	runsAsTasks := pl.ForTasks && !hasCopies && pl.canRunAsTasks() && pl.hasRoomForManifests()
	for _, b := range pl.Blocks {
		if runsAsTasks && b.StagingWithCopy != nil && canStageWithCopy(b, b.OwnPlacement || hasUserCode) {
			b.Connector.Staging = b.StagingWithCopy
		}
		b.OwnPlacement = b.OwnPlacement || b.IsStaged() && hasUserCode
	}
}

func (pl *placer) hasRoomForManifests() bool {
	var sinks, files int
	for _, b := range pl.Blocks {
		if b.StagingWithCopy != nil {
			sinks++
		}
		if b.Kind == plan.KindSource || b.Kind.Output() {
			files++
		}
	}
	return sinks <= maxStagingSinks && files <= maxStagingFiles
}

func canStageWithCopy(sink *graph.Block, hasOwnPlacement bool) bool {
	if len(sink.Inputs) > 1 && !sink.NeedsSingleWriter() { // It may have a part in each of several slices, but only one manifest.
		return false
	}
	lacksMemory := func(b *graph.Block) bool { return b.Requires.Memory > 0 && b.Requires.Memory < minStagingMemory }
	return !lacksMemory(sink) && (hasOwnPlacement || !lacksMemory(sink.Inputs[0].Block))
}
