package scheduler

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/sorted"
)

// workingState is a State plus the placements and holds that one scheduling call has made so far.
type workingState struct {
	st         *State
	index      *index               // the State's index; includes this call's placements until close is called
	order      sorted.Set[orderKey] // copy of State.order, made when a pipeline first needs it
	touched    []*node              // nodes on which this call has placed slices
	endEntries []endEntry           // slices placed by this call whose runs use backfill
	charged    ledger               // usage added by this call
	runs       map[string][]*Placed // pipeline slices placed by this call

	// unplacedByShape caches the failures since the last successful placement. A queue contains many identical
	// groups, and as long as nothing changes they all get the same result.
	unplacedByShape map[string]*Unplaced

	plans       map[string]int // number of waiting jobs planned so far, by partition
	held        []*node        // nodes held for those jobs
	holdable    *nodeSet       // nodes that can still be held for a job
	preemptions []Preemption
	claimed     map[*Placed]bool // terminating slices whose capacity is already assigned to a hold
}

// nodeDraft contains one call's changes to a node. It is stored in the node because a search reads it for every node
// it examines. It is valid only for the call that wrote it.
type nodeDraft struct {
	owner         *workingState
	used          Resources
	hold          *hold
	backfillSlots []*slot // slices added by this call whose runs use backfill
	touched       bool
	load          uint64 // key in workingState.order, if touched
}

func newWorkingState(st *State) *workingState {
	return &workingState{
		st: st, index: st.indexed(), charged: ledger{}, runs: map[string][]*Placed{},
		unplacedByShape: map[string]*Unplaced{}, plans: map[string]int{},
	}
}

// close undoes the call's changes to the State's index.
func (w *workingState) close() {
	for _, n := range w.touched {
		w.index.setUsed(n, n.used)
	}
}

// draftOf returns n's state including this call's changes.
func (w *workingState) draftOf(n *node) *nodeDraft {
	if n.draft.owner != w {
		n.draft = nodeDraft{owner: w, used: n.used}
	}
	return &n.draft
}

func (w *workingState) free(n *node) Resources { return n.Capacity.Minus(w.draftOf(n).used) }

// runIsPlaced reports whether another region of g's run is already placed.
func (w *workingState) runIsPlaced(g *Group) bool {
	return !g.Terms.isJob() && len(w.st.runs[g.Run])+len(w.runs[g.Run]) > 0
}

// accept records the placement of g.
func (w *workingState) accept(g *Group, at layout) *Placement {
	g, nodes := g.divided(at.tasks), at.nodes
	clear(w.unplacedByShape)
	p, all := &Placement{Run: g.Run, Region: g.Region, Assign: make([]Assignment, len(nodes)), Tasks: at.tasks}, make([]slot, len(nodes))
	firstRegion := !w.runIsPlaced(g)
	for i, n := range nodes {
		placed, d := &all[i], w.draftOf(n)
		*placed = slot{Placed{Run: g.Run, Herd: g.Herd, Node: n.Name, Slice: g.Slices[i], Terms: g.Terms, Region: g.Region, Started: w.st.now}, n}
		p.Assign[i], d.used = Assignment{placed.Slice.Name, n.Name}, d.used.Plus(placed.Slice.Needs)
		if !d.touched {
			d.touched, d.load, w.touched = true, n.load, append(w.touched, n)
		}
		w.index.setUsed(n, d.used)
		if w.order != nil {
			w.reorder(n)
		}
		if d.hold.overlaps(g.Terms.endTime(w.st.now)) {
			d.hold.spare = d.hold.spare.Minus(placed.Slice.Needs)
		}
		w.charged.add(&placed.Placed, firstRegion && i == 0, 1)
		if g.Terms.usesBackfill() {
			d.backfillSlots, w.endEntries = append(d.backfillSlots, placed), append(w.endEntries, newEndEntry(placed))
		}
		if !g.Terms.isJob() {
			w.runs[g.Run] = append(w.runs[g.Run], &placed.Placed)
		}
	}
	return p
}

// ordered returns the schedulable nodes, least loaded first.
func (w *workingState) ordered() sorted.Set[orderKey] {
	if w.order == nil {
		w.order = w.st.ordered().Copy()
		for _, n := range w.touched {
			w.draftOf(n).load = n.load
			w.reorder(n)
		}
	}
	return w.order
}

func (w *workingState) reorder(n *node) {
	d := w.draftOf(n)
	w.order.Delete(orderKey{d.load, n})
	d.load = dominantShare(d.used, n.Capacity)
	w.order.Set(orderKey{d.load, n})
}

// eachByEndTime calls visit for the slices of runs that use backfill, in order of end time, until visit returns
// false.
func (w *workingState) eachByEndTime(visit func(endEntry) bool) {
	slices.SortFunc(w.endEntries, compareEndEntries)
	added, more := w.endEntries, true
	w.st.byEndTime.Scan(func(e endEntry) bool {
		for ; more && len(added) > 0 && compareEndEntries(added[0], e) < 0; added = added[1:] {
			more = visit(added[0])
		}
		more = more && visit(e)
		return more
	})
	for ; more && len(added) > 0; added = added[1:] {
		more = visit(added[0])
	}
}

// staticObstacle returns the reason why a slice could not run on n even if n were empty. The boolean is false if
// there is no such reason.
func staticObstacle(n *node, labels []string) (Reason, bool) {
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

// capacityObstacle returns the reason why n does not have enough capacity for needs now. taken is the capacity that
// the same group already uses on n. blocked is false if there is no obstacle.
//
// Unless detailed is set, the amounts and times are not formatted. A search checks every node, and formatting a
// shortfall costs more than detecting it.
func (w *workingState) capacityObstacle(n *node, t *Terms, needs, taken Resources, detailed bool) (r Reason, blocked bool) {
	if n.delaysReboot(t, w.st.now) {
		return Reason{Dimension: Rebooting}, true
	}
	if !n.inReservation(t) {
		return Reason{Dimension: "reservation", Wanted: t.Reservation}, true
	}
	if res := n.conflictingReservation(t, w.st.now); res != nil {
		r.Dimension = "reservation"
		if res.Maintenance {
			r.Dimension = "maintenance"
		}
		if detailed {
			r.Wanted, r.Available = "an end by "+formatTime(res.Start), res.Name+" until "+formatTime(res.End)
		}
		return r, true
	}
	free := w.free(n).Minus(taken)
	r.Dimension = needs.FirstShortfall(free)
	if r.Dimension != "" {
		if detailed {
			r.Wanted, r.Available = FormatAmount(r.Dimension, needs.Get(r.Dimension)), FormatAmount(r.Dimension, max(0, free.Get(r.Dimension)))
		}
		return r, true
	}
	if h := w.draftOf(n).hold; h.overlaps(t.endTime(w.st.now)) && needs.FirstShortfall(h.spare.Minus(taken)) != "" {
		r.Dimension = "priority"
		if detailed {
			r.Wanted, r.Available = "an end by "+formatTime(h.start), "kept for run "+h.run
		}
		return r, true
	}
	return r, false
}

// eachByLoad calls visit for the schedulable nodes, least loaded first, until visit returns false. It may skip nodes
// that lack one of the labels or have less than milliCPU free: if the index matches only a few nodes, only those are
// sorted and visited.
func (w *workingState) eachByLoad(labels []string, milliCPU int64, visit func(*node) bool) {
	if w.index.maxMatches(labels, milliCPU) > max(maxLinearScan, len(w.index.nodes)/16) {
		w.ordered().Scan(func(k orderKey) bool { return visit(k.node) })
		return
	}
	var matches []orderKey
	w.index.each(labels, milliCPU, func(n *node) bool {
		if used := w.draftOf(n).used; milliCPU <= max(0, n.Capacity.MilliCPU-used.MilliCPU) {
			matches = append(matches, orderKey{dominantShare(used, n.Capacity), n})
		}
		return true
	})
	slices.SortFunc(matches, func(a, b orderKey) int { return cmp.Or(cmp.Compare(a.load, b.load), a.node.position-b.node.position) })
	for _, k := range matches {
		if !visit(k.node) {
			return
		}
	}
}
