package engine

import (
	"math"

	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/vector"
)

// maxValuesPerWorker limits the total number of values that one worker's steps hold at a time.
const maxValuesPerWorker = 1 << 18

// batchRows returns the maximum number of rows that go through the steps at a time. Each step keeps its output until
// the next batch arrives, so the number of values that a worker holds is the batch size times the total number of
// columns in all steps. Without a limit, a 256 KiB chunk in a pipeline of 100 steps with 50 columns would take
// gigabytes.
//
// Unused columns take no memory, but they count if the batch size can affect the output (planner.Slice.FixedBatches).
func (g *graph) batchRows() int {
	columns := 0
	for _, b := range g.blocks {
		for i := range g.Plan.Schemas[b.Out].Fields {
			columns += vector.Bit(g.FixedBatches || b.Use[i] || b.Step != nil && b.Step.Func != "")
		}
	}
	if columns*files.ChunkSize/16 <= maxValuesPerWorker { // no chunk has enough rows to reach the limit
		return math.MaxInt
	}
	return max(maxValuesPerWorker/columns, 16)
}
