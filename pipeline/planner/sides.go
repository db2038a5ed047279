package planner

import (
	"fmt"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/operator"
)

// fileSize is the logical.Statistics of a block, of which at most the size of its files is known.
type fileSize struct {
	logical.RowCount
	files Files // nil once it has been asked, which lists the files
	block *plan.Block
}

// Rows implements logical.Statistics.
func (f *fileSize) Rows() (float64, bool) {
	const bytesPerRow = 40
	if f.files != nil && f.block.Kind == plan.KindSource {
		f.RowCount = logical.RowCount(f.files.Bytes(f.block)+1) / bytesPerRow
		f.files = nil
	}
	return f.RowCount.Rows()
}

// chooseSides applies rules.ChooseBuildSide to the joins for which the compiler has not chosen. A swapped join first builds a
// table of the first input's keys, and then buffers only the rows of the second input that have a match. The output order does
// not change.
func (p *logicalPlan) chooseSides(o *rules.Optimizer) {
	for _, b := range p.Blocks {
		op, ok := b.Op.(operator.Swapper)
		if !ok || !op.CanSwap() || len(b.Inputs) != 2 || b.Inputs[0].Input == b.Inputs[1].Input {
			continue
		}
		left, right := b.Inputs[0], b.Inputs[1]
		if left.Input != 0 {
			left, right = right, left
		}
		switch small, large := streamSource(left, false), streamSource(right, true); {
		case b.Step.Build == plan.BuildLeft:
			b.Swapped = true
			b.Notes = append(b.Notes, "builds on its left side, which is expected to be smaller, and keeps only the matching rows of its right side")
		case b.Step.Build != "" || small == nil || large == nil:
		case logical.HasKnownSize(p.outputs[b.Number].Rel) && o.BuildsLeft(p.inputs[left], p.inputs[right]):
			b.Swapped = true
			b.Notes = append(b.Notes, fmt.Sprintf("builds on the side of %s, which is smaller, and keeps only the matching rows of %s", small.Name, large.Name))
		}
	}
}

// streamSource returns the source whose rows stream to e, or nil unless there is exactly one such source. If exclusive is
// true, it also returns nil if another block reads those rows between the source and e.
func streamSource(e *Edge, exclusive bool) *Block {
	for e.Src != nil && e.Port == "" && (!exclusive || onlyReader(e.Src) == e) {
		b := e.Src
		if b.Kind == plan.KindSource {
			return b
		}
		streams := slicesx.Without(b.Inputs, func(in *Edge) bool { return in.Input != 0 })
		if b.Step.IsBlocking() || len(streams) != 1 {
			break
		}
		e = streams[0]
	}
	return nil
}
