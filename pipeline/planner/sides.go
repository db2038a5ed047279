package planner

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// A join is swapped if its second input has so many times the bytes of its first, and at least so many bytes.
const (
	swapFactor = 4
	swapBytes  = 4 << 20
	// Each filter and join on the way is guessed to keep one of so many rows.
	selectivity = 16
)

// chooseSides has a join build its table of the keys of its first input, if that comes from much smaller files. Of the
// second input it then keeps only the rows that have a partner. The order of its output stays as it is.
func chooseSides(s *Slice, files Files) {
	for _, b := range s.Blocks {
		op, ok := b.Op.(operator.Swapper)
		if !ok || !op.CanSwap() || len(b.Inputs) != 2 || b.Inputs[0].Input == b.Inputs[1].Input {
			continue
		}
		var (
			sources [2]*Block
			shares  [2]float64
		)
		for _, e := range b.Inputs {
			sources[e.Input], shares[e.Input] = origin(e, e.Input == 1)
		}
		if sources[0] == nil || sources[1] == nil || sources[0] == sources[1] {
			continue
		}
		small, large := float64(files.Bytes(sources[0].Block))*shares[0], float64(files.Bytes(sources[1].Block))*shares[1]
		if small >= 0 && large >= max(swapFactor*small, swapBytes) {
			b.Swapped = true
			b.Notes = append(b.Notes, fmt.Sprintf("builds on the side of %s, which is the smaller one, and keeps only its partners of %s", sources[0].Name, sources[1].Name))
		}
	}
}

// origin returns the one source whose rows stream to an edge, or nil, and a guess of the share that arrives. alone says
// that no other block may read them.
func origin(e *Edge, alone bool) (source *Block, share float64) {
	for share = 1; e.Src != nil && e.Port == "" && (!alone || onlyReader(e.Src) == e); {
		b := e.Src
		if b.Kind == plan.KindSource {
			return b, share
		}
		streams := slices.DeleteFunc(slices.Clone(b.Inputs), func(in *Edge) bool { return in.Input != 0 })
		if b.Step.Gathers() || len(streams) != 1 {
			break
		}
		if _, filters := b.Op.(operator.Filter); filters || len(b.Inputs) > 1 {
			share /= selectivity
		}
		e = streams[0]
	}
	return nil, 0
}
