package planner

import (
	"fmt"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// A join is swapped if its second input has so many times the bytes of its first, and at least so many bytes.
const (
	swapFactor = 4
	swapBytes  = 4 << 20
)

// chooseSides has a join build its table of the keys of its first input, if that comes from much smaller files. Of the
// second input it then keeps only the rows that have a partner. The order of its output stays as it is.
func chooseSides(s *Slice, files Files) {
	for _, b := range s.Blocks {
		op, ok := b.Op.(operator.Swapper)
		if !ok || !op.CanSwap() || len(b.Inputs) != 2 || b.Inputs[0].Input == b.Inputs[1].Input {
			continue
		}
		var sources [2]*Block
		for _, e := range b.Inputs {
			sources[e.Input] = origin(e, e.Input == 1)
		}
		if sources[0] == nil || sources[1] == nil || sources[0] == sources[1] {
			continue
		}
		if small, large := files.Bytes(sources[0].Block), files.Bytes(sources[1].Block); small >= 0 && large >= max(swapFactor*small, swapBytes) {
			b.Swapped = true
			b.Notes = append(b.Notes, fmt.Sprintf("builds on the side of %s, which is the smaller one, and keeps only its partners of %s", sources[0].Name, sources[1].Name))
		}
	}
}

// origin returns the one source whose rows stream to an edge, or nil. alone says that no other block may read them.
func origin(e *Edge, alone bool) *Block {
	for e.Src != nil && e.Port == "" && (!alone || onlyReader(e.Src) == e) {
		b := e.Src
		if b.Kind == plan.KindSource {
			return b
		}
		if b.Step.Gathers() {
			return nil
		}
		e = nil
		for _, in := range b.Inputs {
			if in.Input != 0 {
				continue
			}
			if e != nil {
				return nil
			}
			e = in
		}
		if e == nil {
			return nil
		}
	}
	return nil
}
