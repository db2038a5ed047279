package plan

import (
	"iter"
	"slices"
)

// channelShift is the number of bits of a channel's ID that hold the ID of its edge. The higher bits number the pair
// of copies, so the ID fits in a frame's 32 bits.
const channelShift = 20

// Channels returns the channels of an edge. A channel carries the edge's rows from one copy of the producer to one
// copy of the consumer, and is described by an Edge that has Copy and ToCopy set. The channels are ordered by Copy
// and then by ToCopy. Their IDs are unique in the plan, and the first channel has the ID of the edge.
//
// An edge within a slice is its own only channel. The plan must not have an edge that IsExtraCopy.
func (p *Plan) Channels(e *Edge) iter.Seq[Edge] {
	return func(yield func(Edge) bool) {
		if !e.Remote {
			yield(*e)
			return
		}
		c, producers, consumers := *e, len(p.SlicesOf(e.From)), len(p.SlicesOf(e.To))
		for c.Copy = 0; c.Copy < producers; c.Copy++ {
			for c.ToCopy = 0; c.ToCopy < consumers; c.ToCopy++ {
				c.ID = e.ID | (c.Copy*MaxCopies+c.ToCopy)<<channelShift
				if !yield(c) {
					return
				}
			}
		}
	}
}

// SlicesOf returns the names of the slices in which rows pass through a block, in plan order.
func (p *Plan) SlicesOf(block string) (names []string) {
	for i := range p.Slices {
		if sl := &p.Slices[i]; !sl.IsAuxiliary() && slices.Contains(sl.Blocks, block) {
			names = append(names, sl.Name)
		}
	}
	return names
}

// exchangesBetweenCopies reports whether an edge leaves or enters a slice that has copies.
func (p *Plan) exchangesBetweenCopies() bool {
	copied := map[string]bool{}
	for i := range p.Slices {
		if sl := &p.Slices[i]; sl.Copy == 1 {
			for _, name := range sl.Blocks {
				copied[name] = true
			}
		}
	}
	return slices.ContainsFunc(p.Edges, func(e Edge) bool { return e.Remote && (copied[e.From] || copied[e.To]) })
}
