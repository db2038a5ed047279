package scheduler

import (
	"slices"
	"sort"
)

// The slices of a pipeline share nodes, so only a search can tell whether they fit once other slices are gone. A search after
// each slice that is taken away would cost too much, so the number of those is found by bisection.

// open returns the nodes that some slice of the group could have at the outlook's start.
func (o *outlook) open() []*node {
	nodes := []*node{} // a search takes nil for all nodes
	for _, n := range o.w.index.nodes {
		for i := range o.ranks {
			if o.suits(n, i) && o.ranks[i].needs.Lacking(n.Capacity) == "" {
				nodes = append(nodes, n)
				break
			}
		}
	}
	return nodes
}

// search returns a node for each slice of the pipeline in the room of the outlook, or nil.
func (o *outlook) search() []*node {
	s, contradiction := newSearch(o.w, o.g)
	if contradiction != nil {
		return nil
	}
	if s.only, s.ahead = o.open(), o; !s.run() {
		return nil
	}
	return s.found()
}

// fewest takes away as few of the first slices as make room for the pipeline. It returns their number and the pipeline's
// nodes, which are nil if taking all away does not make room. startsAfter, if not nil, gives the start after so many.
func (o *outlook) fewest(leaving []*slot, startsAfter func(count int) int64) (int, []*node) {
	try := func(count int) []*node {
		for _, p := range leaving {
			o.on(p.node).freed = Resources{}
		}
		for _, p := range leaving[:count] {
			o.on(p.node).freed = o.on(p.node).freed.Plus(p.Slice.Needs)
		}
		if startsAfter != nil {
			o.start = startsAfter(count)
		}
		return o.search()
	}
	if try(len(leaving)) == nil {
		return 0, nil
	}
	count := sort.Search(len(leaving), func(count int) bool { return try(count) != nil })
	return count, try(count)
}

// afterEnds returns the nodes that time limits free first for a pipeline, and when. If it has to wait for slices without a
// limit, the time is Never.
func (o *outlook) afterEnds() ([]*node, int64) {
	var leaving []*slot
	o.w.eachEnd(func(e ends) bool {
		if e.at != Never && e.node != nil {
			leaving = append(leaving, e.slot)
		}
		return e.at != Never
	})
	_, nodes := o.fewest(leaving, func(count int) int64 {
		if count == 0 {
			return o.w.st.now + 1
		}
		return max(o.w.st.now+1, leaving[count-1].ends())
	})
	if nodes != nil {
		return nodes, o.start
	}
	o.start = o.w.st.now
	for _, n := range o.w.index.nodes {
		o.on(n).freed = o.w.on(n).used
	}
	return o.search(), Never
}

// makeRoom is the part of work.preempt for a pipeline. It returns the pipeline's nodes, and the victims by their nodes.
func (o *outlook) makeRoom(victims []victim) ([]*node, map[*node][]victim) {
	victims = slices.DeleteFunc(victims, func(v victim) bool { return v.node == nil })
	leaving := make([]*slot, len(victims))
	for i, v := range victims {
		leaving[i] = v.slot
	}
	count, nodes := o.fewest(leaving, nil)
	removed := map[*node][]victim{}
	for _, v := range victims[:count] {
		removed[v.node] = append(removed[v.node], v)
	}
	return nodes, removed
}
