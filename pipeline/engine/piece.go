package engine

import "math"

// heldValues is how many values the steps of one worker may hold at once, all together.
const heldValues = 1 << 18

// piece returns how many rows go through the steps at once. Each step keeps its output until
// the next rows come, so what a worker holds is rows × the columns of all steps: 100 steps of
// 50 columns took gigabytes when a chunk of 256 KiB went through in one piece. Where two
// streams of one source meet, the order of their rows follows these pieces.
func (g *graph) piece() int {
	columns := 0
	for _, b := range g.blocks {
		columns += len(g.Plan.Schemas[b.Out].Fields)
	}
	if columns*ChunkSize/16 <= heldValues { // no chunk has so many rows
		return math.MaxInt
	}
	return max(heldValues/columns, 16)
}
