package engine

import (
	"slices"

	"github.com/runink/runink/pipeline/operator"
)

// swap reorders the trunks for the joins that build on their first input: its rows wait in a cut while the join looks at
// their keys, then the second input is read, and then they go on.
func (g *graph) swap() {
	for _, b := range g.blocks {
		if !b.Swapped {
			continue
		}
		left, right := b.in[0], b.in[1]
		if left.Input != 0 {
			left, right = right, left
		}
		had := left.cut
		if had == nil {
			left.cut = newSpool(nil)
		}
		feeds := func(e *edge) (at []int, alone bool) {
			alone = true
			for i := range g.trunks {
				if ends := g.reach(&g.trunks[i]).ends; slices.Contains(ends, e) {
					at, alone = append(at, i), alone && len(ends) == 1
				}
			}
			return at, alone && len(at) == 1
		}
		lefts, leftAlone := feeds(left)
		rights, rightAlone := feeds(right)
		// Where the rows of the first input also go elsewhere, waiting could change the order in which two streams meet.
		if !rightAlone || had == nil && !leftAlone {
			left.cut = had
			continue
		}
		if had == nil {
			g.trunks = slices.Insert(g.trunks, lefts[0]+1, trunk{in: left})
		}
		moved := g.trunks[rights[0]]
		g.trunks = slices.Delete(g.trunks, rights[0], rights[0]+1)
		g.trunks = slices.Insert(g.trunks, slices.IndexFunc(g.trunks, func(t trunk) bool { return t.in == left }), moved)
		left.previews = b.Op.(operator.Swapper).Swap()
	}
}
