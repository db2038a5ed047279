package scheduler

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// work is a State with what one call has placed so far.
type work struct {
	st      *State
	order   *btree.BTreeG[orderKey]
	jobs    *btree.BTreeG[*Placed]
	charged ledger               // added by this call
	runs    map[string][]*Placed // placed by this call

	// refused holds, by shape, what found no place since the last group that did. A queue is
	// full of equal groups, and as nothing changed the answer to one is that to all.
	refused map[string]*Unplaced

	plans    int     // waiting jobs for which nodes were looked for
	held     []*node // that are kept for them
	preempts []Preemption
}

// draft is what one call has done to a node. It is stored in the node because a search reads it for each node that it
// looks at, and it counts only for the call that wrote it.
type draft struct {
	of   *work
	used Resources
	load uint64
	hold *hold
}

func newWork(st *State) *work {
	return &work{st: st, order: st.order.Copy(), jobs: st.jobs.Copy(), charged: ledger{}, runs: map[string][]*Placed{}, refused: map[string]*Unplaced{}}
}

// on returns the node as this call has left it.
func (w *work) on(n *node) *draft {
	if n.draft.of != w {
		n.draft = draft{of: w, used: n.used, load: n.load}
	}
	return &n.draft
}

func (w *work) free(n *node) Resources { return n.Capacity.Minus(w.on(n).used) }

func (w *work) accept(g *Group, p *Placement) {
	if len(w.refused) > 0 {
		w.refused = map[string]*Unplaced{}
	}
	all := make([]Placed, len(p.Assign))
	for i, a := range p.Assign {
		n, placed := w.st.nodes[a.Node], &all[i]
		*placed = Placed{Run: g.Run, Herd: g.Herd, Node: a.Node, Slice: g.Slices[i], Job: g.Job, Started: w.st.now}
		d := w.on(n)
		w.order.Delete(orderKey{d.load, n})
		d.used = d.used.Plus(placed.Slice.Needs)
		d.load = dominant(d.used, n.Capacity)
		w.order.Set(orderKey{d.load, n})
		if d.hold.crossedBy(g.Job.ends(w.st.now)) {
			d.hold.spare = d.hold.spare.Minus(placed.Slice.Needs)
		}
		w.charged.add(placed, i == 0, 1)
		if g.Job != nil {
			w.jobs.Set(placed)
		} else {
			w.runs[g.Run] = append(w.runs[g.Run], placed)
		}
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
func (w *work) noRoom(n *node, job *Job, needs, taken Resources, words bool) (r Reason, bars bool) {
	if !n.inReservation(job) {
		return Reason{Dimension: "reservation", Wanted: job.Reservation}, true
	}
	if res := n.reservedAgainst(job, w.st.now); res != nil {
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
	if h := w.on(n).hold; h.crossedBy(job.ends(w.st.now)) && needs.Lacking(h.spare.Minus(taken)) != "" {
		if r.Dimension = "priority"; words {
			r.Wanted, r.Available = "an end by "+stamp(h.start), "kept for run "+h.run
		}
		return r, true
	}
	return r, false
}

// scan calls visit with the nodes that take slices, least loaded first, until it returns false. It may leave out nodes that
// lack one of the labels or have less free CPU: where one of the indexes names few nodes, only those are sorted and visited.
func (w *work) scan(labels []string, milliCPU int64, visit func(*node) bool) {
	few := max(narrow, w.order.Len()/16)
	var rarest map[string]*node
	fewest := few + 1
	for _, l := range labels {
		if m := w.st.labels[l]; len(m) < fewest && plainLabel(l) {
			rarest, fewest = m, len(m)
		}
	}
	roomy, classes := 0, w.st.byRoom[min(roomClass(milliCPU), len(w.st.byRoom)):]
	for i := len(classes) - 1; i >= 0 && roomy <= few; i-- {
		roomy += len(classes[i])
	}
	var some []*node
	switch {
	case min(fewest, roomy) > few:
		w.order.Scan(func(k orderKey) bool { return visit(k.node) })
		return
	case roomy < fewest:
		some = slices.Concat(classes...)
	default:
		for _, n := range rarest {
			some = append(some, n)
		}
	}
	some = slices.DeleteFunc(some, func(n *node) bool { return milliCPU > max(0, n.Capacity.MilliCPU-w.on(n).used.MilliCPU) })
	w.visitByLoad(some, visit)
}

func (w *work) visitByLoad(nodes []*node, visit func(*node) bool) {
	slices.SortFunc(nodes, func(a, b *node) int {
		if c := cmp.Compare(w.on(a).load, w.on(b).load); c != 0 {
			return c
		}
		return cmp.Compare(a.Name, b.Name)
	})
	for _, n := range nodes {
		if !visit(n) {
			return
		}
	}
}
