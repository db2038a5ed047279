package scheduler

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/sorted"
)

// work is a State with what one call has placed so far.
type work struct {
	st      *State
	index   *index               // has the nodes as this call leaves them, until close
	order   sorted.Set[orderKey] // a copy of the State's, made when a pipeline needs it
	touched []*node              // that this call has placed on
	ending  []ends               // the slices of planned runs that it has placed
	charged ledger               // added by this call
	runs    map[string][]*Placed // placed by this call

	// refused holds, by shape, what found no place since the last group that did. A queue is
	// full of equal groups, and as nothing changed the answer to one is that to all.
	refused map[string]*Unplaced

	plans    int     // waiting jobs for which nodes were looked for
	held     []*node // that are kept for them
	preempts []Preemption
	gone     map[*Placed]bool // slices whose room a hold has counted, because they are being ended
}

// draft is what one call has done to a node. It is stored in the node because a search reads it for each node that it
// looks at, and it counts only for the call that wrote it.
type draft struct {
	of      *work
	used    Resources
	hold    *hold
	planned []*slot // added
	touched bool
	load    uint64 // its key in work.order, if it is touched
}

func newWork(st *State) *work {
	return &work{st: st, index: st.indexed(), charged: ledger{}, runs: map[string][]*Placed{}, refused: map[string]*Unplaced{}}
}

// close takes back what the call did to the State's index.
func (w *work) close() {
	for _, n := range w.touched {
		w.index.setUsed(n, n.used)
	}
}

// on returns the node as this call has left it.
func (w *work) on(n *node) *draft {
	if n.draft.of != w {
		n.draft = draft{of: w, used: n.used}
	}
	return &n.draft
}

func (w *work) free(n *node) Resources { return n.Capacity.Minus(w.on(n).used) }

// hasPlace reports whether another region of a group's run is on nodes.
func (w *work) hasPlace(g *Group) bool {
	return !g.Terms.isJob() && len(w.st.runs[g.Run])+len(w.runs[g.Run]) > 0
}

// accept counts a group on its nodes, which are in the order of its slices.
func (w *work) accept(g *Group, nodes []*node) *Placement {
	clear(w.refused)
	p, all := &Placement{Run: g.Run, Region: g.Region, Assign: make([]Assignment, len(nodes))}, make([]slot, len(nodes))
	begins := !w.hasPlace(g)
	for i, n := range nodes {
		placed, d := &all[i], w.on(n)
		*placed = slot{Placed{Run: g.Run, Herd: g.Herd, Node: n.Name, Slice: g.Slices[i], Terms: g.Terms, Region: g.Region, Started: w.st.now}, n}
		p.Assign[i], d.used = Assignment{placed.Slice.Name, n.Name}, d.used.Plus(placed.Slice.Needs)
		if !d.touched {
			d.touched, d.load, w.touched = true, n.load, append(w.touched, n)
		}
		if w.index.setUsed(n, d.used); w.order != nil {
			w.reorder(n)
		}
		if d.hold.crossedBy(g.Terms.ends(w.st.now)) {
			d.hold.spare = d.hold.spare.Minus(placed.Slice.Needs)
		}
		if w.charged.add(&placed.Placed, begins && i == 0, 1); g.Terms.planned() {
			d.planned, w.ending = append(d.planned, placed), append(w.ending, endsOf(placed))
		}
		if !g.Terms.isJob() {
			w.runs[g.Run] = append(w.runs[g.Run], &placed.Placed)
		}
	}
	return p
}

// ordered returns the nodes that take slices, least loaded first.
func (w *work) ordered() sorted.Set[orderKey] {
	if w.order == nil {
		w.order = w.st.ordered().Copy()
		for _, n := range w.touched {
			w.on(n).load = n.load
			w.reorder(n)
		}
	}
	return w.order
}

func (w *work) reorder(n *node) {
	d := w.on(n)
	w.order.Delete(orderKey{d.load, n})
	d.load = dominant(d.used, n.Capacity)
	w.order.Set(orderKey{d.load, n})
}

// eachEnd calls visit with the slices of planned runs in the order of their ends, until it returns false.
func (w *work) eachEnd(visit func(ends) bool) {
	slices.SortFunc(w.ending, compareEnds)
	added, more := w.ending, true
	w.st.planned.Scan(func(e ends) bool {
		for ; more && len(added) > 0 && compareEnds(added[0], e) < 0; added = added[1:] {
			more = visit(added[0])
		}
		more = more && visit(e)
		return more
	})
	for ; more && len(added) > 0; added = added[1:] {
		more = visit(added[0])
	}
}

// unsuited returns what keeps a slice off a node however empty it is; false if nothing does.
func unsuited(n *node, labels []string) (Reason, bool) {
	if n.Excluded != "" {
		return Reason{Dimension: n.Excluded}, true
	}
	for _, l := range labels {
		if !HasLabel(n.Labels, l) {
			k, _, _ := strings.Cut(l, "=")
			return Reason{Dimension: "label", Wanted: l, Available: n.Labels[k]}, true
		}
	}
	return Reason{}, false
}

// noRoom returns why a node cannot give needs at present, beside what the same group has taken there; false if it can.
// Without words only Dimension is set: a search asks of every node, and to say how much is lacking costs more than to see it.
func (w *work) noRoom(n *node, t *Terms, needs, taken Resources, words bool) (r Reason, bars bool) {
	if !n.inReservation(t) {
		return Reason{Dimension: "reservation", Wanted: t.Reservation}, true
	}
	if res := n.reservedAgainst(t, w.st.now); res != nil {
		if r.Dimension = "reservation"; res.Maintenance {
			r.Dimension = "maintenance"
		}
		if words {
			r.Wanted, r.Available = "an end by "+stamp(res.Start), res.Name+" until "+stamp(res.End)
		}
		return r, true
	}
	free := w.free(n).Minus(taken)
	if r.Dimension = needs.Lacking(free); r.Dimension != "" {
		if words {
			r.Wanted, r.Available = Amount(r.Dimension, needs.Get(r.Dimension)), Amount(r.Dimension, max(0, free.Get(r.Dimension)))
		}
		return r, true
	}
	if h := w.on(n).hold; h.crossedBy(t.ends(w.st.now)) && needs.Lacking(h.spare.Minus(taken)) != "" {
		if r.Dimension = "priority"; words {
			r.Wanted, r.Available = "an end by "+stamp(h.start), "kept for run "+h.run
		}
		return r, true
	}
	return r, false
}

// byLoad calls visit with the nodes that take slices, least loaded first, until it returns false. It may leave out nodes that
// lack one of the labels or have less free CPU: where the index names few nodes, only those are sorted and visited.
func (w *work) byLoad(labels []string, milliCPU int64, visit func(*node) bool) {
	if w.index.atMost(labels, milliCPU) > max(narrow, len(w.index.nodes)/16) {
		w.ordered().Scan(func(k orderKey) bool { return visit(k.node) })
		return
	}
	var some []orderKey
	w.index.each(labels, milliCPU, func(n *node) bool {
		if used := w.on(n).used; milliCPU <= max(0, n.Capacity.MilliCPU-used.MilliCPU) {
			some = append(some, orderKey{dominant(used, n.Capacity), n})
		}
		return true
	})
	slices.SortFunc(some, func(a, b orderKey) int { return cmp.Or(cmp.Compare(a.load, b.load), a.node.position-b.node.position) })
	for _, k := range some {
		if !visit(k.node) {
			return
		}
	}
}
