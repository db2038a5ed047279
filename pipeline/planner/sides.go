package planner

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// A join is swapped if its second input is at least swapFactor times as large as its first input, and has at least
// swapBytes bytes.
const (
	swapFactor = 4
	swapBytes  = 4 << 20
	// Each filter or join between the source and the join is assumed to keep 1/selectivity of the rows.
	selectivity = 16
)

// chooseSides swaps a join if the files of its first input are much smaller than the files of its second input. A
// swapped join first builds a table of the first input's keys, and then buffers only the rows of the second input
// that have a match. The output order does not change.
func chooseSides(s *Slice, files Files) {
	for _, b := range s.Blocks {
		op, ok := b.Op.(operator.Swapper)
		if !ok || !op.CanSwap() || len(b.Inputs) != 2 || b.Inputs[0].Input == b.Inputs[1].Input {
			continue
		}
		if b.Step.Build != "" {
			if b.Swapped = b.Step.Build == plan.BuildLeft; b.Swapped {
				b.Notes = append(b.Notes, "builds on its left side, which is expected to be smaller, and keeps only the matching rows of its right side")
			}
			continue
		}
		var (
			sources   [2]*Block
			fractions [2]float64
		)
		for _, e := range b.Inputs {
			sources[e.Input], fractions[e.Input] = streamSource(e, e.Input == 1)
		}
		if sources[0] == nil || sources[1] == nil || sources[0] == sources[1] {
			continue
		}
		small, large := float64(files.Bytes(sources[0].Block))*fractions[0], float64(files.Bytes(sources[1].Block))*fractions[1]
		if small >= 0 && large >= max(swapFactor*small, swapBytes) {
			b.Swapped = true
			b.Notes = append(b.Notes, fmt.Sprintf("builds on the side of %s, which is smaller, and keeps only the matching rows of %s", sources[0].Name, sources[1].Name))
		}
	}
}

// streamSource returns the source whose rows stream to e, or nil unless there is exactly one such source. It also
// estimates the fraction of the source's rows that reach e. If exclusive is true, it also returns nil if another
// block reads those rows between the source and e.
func streamSource(e *Edge, exclusive bool) (source *Block, fraction float64) {
	for fraction = 1; e.Src != nil && e.Port == "" && (!exclusive || onlyReader(e.Src) == e); {
		b := e.Src
		if b.Kind == plan.KindSource {
			return b, fraction
		}
		streams := slices.DeleteFunc(slices.Clone(b.Inputs), func(in *Edge) bool { return in.Input != 0 })
		if b.Step.IsBlocking() || len(streams) != 1 {
			break
		}
		if _, isFilter := b.Op.(operator.Filter); isFilter || len(b.Inputs) > 1 {
			fraction /= selectivity
		}
		e = streams[0]
	}
	return nil, 0
}
