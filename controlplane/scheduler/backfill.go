package scheduler

import (
	"cmp"
	"iter"
	"slices"
)

// Backfill: a job that does not fit gets a hold on the nodes that the time limits of running jobs free first. A later group
// may use such a node only if it ends before the hold starts, or fits beside the job. A node has at most one hold, so on
// one pool of nodes this is EASY backfill (Lifka, 1995), and each further pool gets a hold of its own.

// maxPlans bounds the waiting jobs for which one call looks for nodes.
const maxPlans = 16

// hold keeps room on a node for a waiting job.
type hold struct {
	run   string
	start int64
	spare Resources // what is free beside the job when it starts
	// preempts: the room comes from jobs that are being ended. Further jobs that preempt may share the hold.
	preempts bool
}

// crossedBy reports whether something that ends at a time is still there when the hold starts. h may be nil.
func (h *hold) crossedBy(end int64) bool { return h != nil && (end == Never || end > h.start) }

// Plan says which nodes are kept for a waiting job, in the order of its slices, and when it starts there at the latest. Start
// may be Never. It is 0 if no nodes are kept.
type Plan struct {
	Nodes []string
	Start int64

	preempts bool
}

// outlook finds nodes for a group while running slices are taken away: one by one for a job, and for a pipeline as in
// foresee.go.
type outlook struct {
	w        *work
	g        *Group
	ranks    []rank
	start    int64
	preempts bool      // the slices are taken away by preemption instead of by their time limits
	ready    [][]*node // by rank: the nodes that have room
	noted    int       // different nodes in ready
}

// prospect is what one outlook has found out about a node. Like draft it is stored in the node.
type prospect struct {
	of    *outlook
	freed Resources
	noted bool
}

func (o *outlook) on(n *node) *prospect {
	if n.prospect.of != o {
		n.prospect = prospect{of: o}
	}
	return &n.prospect
}

func (w *work) newOutlook(g *Group, preempts bool) *outlook {
	o := &outlook{preempts: preempts, w: w, g: g, ranks: ranksOf(g), start: w.st.now}
	if !g.Terms.isJob() {
		return o
	}
	o.ready = make([][]*node, len(o.ranks))
	for i := range o.ranks {
		for _, n := range w.held {
			if preempts && o.suits(n, i) && o.hasRoom(n, i) {
				o.note(n, i)
			}
		}
		w.index.each(o.ranks[i].labels, o.ranks[i].needs.MilliCPU, func(n *node) bool {
			if w.on(n).hold == nil && o.hasRoom(n, i) && o.suits(n, i) {
				o.note(n, i)
			}
			return len(o.ready[i]) < len(g.Slices)
		})
	}
	return o
}

// horizon stands for an unknown start when reservations are checked. It is long enough to pass over those of today.
const horizon = 366 * 24 * 60 * 60

func (w *work) suits(n *node, g *Group, labels []string, start int64) bool {
	_, bars := unsuited(n, labels)
	return !bars && !(g.Terms.isJob() && n.splits(g)) && n.inReservation(g.Terms) && n.reservedAgainst(g.Terms, min(start, w.st.now+horizon)) == nil
}

func (o *outlook) suits(n *node, rank int) bool {
	h := o.w.on(n).hold
	return (h == nil || h.preempts && o.preempts) && o.w.suits(n, o.g, o.ranks[rank].labels, o.start)
}

// room returns what a node would have free without the slices that were taken away.
func (o *outlook) room(n *node) Resources {
	if h := o.w.on(n).hold; h != nil {
		return h.spare.Plus(o.on(n).freed)
	}
	return o.w.free(n).Plus(o.on(n).freed)
}

func (o *outlook) hasRoom(n *node, rank int) bool {
	return o.ranks[rank].needs.Lacking(o.room(n)) == ""
}

func (o *outlook) note(n *node, rank int) {
	o.ready[rank] = append(o.ready[rank], n)
	if p := o.on(n); !p.noted {
		p.noted = true
		o.noted++
	}
}

// remove takes a slice away, and returns a node for each slice of the job if there are enough by that.
func (o *outlook) remove(n *node, needs Resources) []*node {
	p, more := o.on(n), false
	p.freed = p.freed.Plus(needs)
	for i := range o.ranks {
		if o.hasRoom(n, i) && o.suits(n, i) && (!p.noted || !slices.Contains(o.ready[i], n)) {
			o.note(n, i)
			more = true
		}
	}
	if !more {
		return nil
	}
	return o.nodes()
}

// nodes returns a node for each slice, or nil if there are not enough.
func (o *outlook) nodes() []*node {
	if o.noted < len(o.g.Slices) {
		return nil
	}
	nodes, short := assign(o.g, o.ranks, func(i int, take func(*node) bool) {
		for _, n := range o.ready[i] {
			if o.suits(n, i) && !take(n) {
				return
			}
		}
	})
	if short != nil {
		return nil
	}
	return nodes
}

// byNode yields each of the nodes of a group's slices once, with what the group needs there.
func byNode(g *Group, nodes []*node) iter.Seq2[*node, Resources] {
	return func(yield func(*node, Resources) bool) {
		shared := !g.Terms.isJob()
		for i, n := range nodes {
			if shared && slices.Contains(nodes[:i], n) {
				continue
			}
			needs := g.Slices[i].Needs
			for k := i + 1; shared && k < len(nodes); k++ {
				if nodes[k] == n {
					needs = needs.Plus(g.Slices[k].Needs)
				}
			}
			if !yield(n, needs) {
				return
			}
		}
	}
}

// keep puts holds on the nodes of a group. room says what a node has free at the start, without the group.
func (w *work) keep(g *Group, nodes []*node, start int64, preempts bool, room func(*node) Resources) Plan {
	plan := Plan{Start: start, preempts: preempts}
	for n, needs := range byNode(g, nodes) {
		d, h := w.on(n), &hold{g.Run, start, room(n).Minus(needs), preempts}
		if d.hold == nil {
			w.held = append(w.held, n)
		} else {
			h.start = min(h.start, d.hold.start)
		}
		d.hold, plan.Nodes = h, append(plan.Nodes, n.Name)
	}
	clear(w.refused)
	return plan
}

// plan keeps nodes for a group that does not fit, and preempts others for it if it may.
func (w *work) plan(g *Group) Plan {
	if !g.Terms.planned() || w.plans == maxPlans || w.overLimit(g) != nil {
		return Plan{}
	}
	w.plans++
	if plan := w.preempt(g); plan.Start > 0 {
		return plan
	}
	nodes, start := w.keptBefore(g)
	if !g.Terms.isJob() {
		nodes, start = w.newOutlook(g, false).afterEnds()
	} else if nodes == nil {
		o := w.newOutlook(g, false)
		w.eachEnd(func(e ends) bool {
			if o.start = max(e.at, w.st.now+1); e.at != Never && e.node != nil {
				nodes = o.remove(e.node, e.Slice.Needs)
			}
			return nodes == nil && e.at != Never
		})
		if nodes == nil {
			nodes = o.whenEmpty()
		}
		start = o.start
	}
	if nodes == nil {
		return Plan{}
	}
	return w.keep(g, nodes, start, false, func(n *node) Resources {
		room := w.free(n)
		for _, p := range w.plannedOn(n) {
			if end := p.ends(); end <= start && end != Never {
				room = room.Plus(p.Slice.Needs)
			}
		}
		return room
	})
}

// keptBefore returns the nodes of a job's earlier plan and its start there, if that is no later than it was. To find nodes for a
// wide job takes a look at most running jobs, which is too much for each pass over a large cluster.
func (w *work) keptBefore(g *Group) (nodes []*node, start int64) {
	if g.Before == nil || len(g.Before.Nodes) != len(g.Slices) {
		return nil, 0
	}
	start = w.st.now + 1
	for i, name := range g.Before.Nodes {
		n := w.st.nodes[name]
		if n == nil || w.on(n).hold != nil {
			return nil, 0
		}
		nodes, start = append(nodes, n), max(start, w.roomAt(n, g.Slices[i].Needs))
	}
	for i, n := range nodes {
		if start > max(g.Before.Start, w.st.now+1) || !w.suits(n, g, g.Slices[i].Labels, start) || g.Slices[i].Needs.Lacking(n.Capacity) != "" {
			return nil, 0
		}
	}
	return nodes, start
}

func (w *work) plannedOn(n *node) []*slot { return slices.Concat(n.planned, w.on(n).planned) }

// roomAt returns when the time limits of its jobs give a node room, which may be Never.
func (w *work) roomAt(n *node, needs Resources) int64 {
	jobs, room, at := w.plannedOn(n), w.free(n), w.st.now
	slices.SortFunc(jobs, func(a, b *slot) int { return cmp.Compare(a.ends(), b.ends()) })
	for ; needs.Lacking(room) != ""; jobs = jobs[1:] {
		if len(jobs) == 0 {
			return Never
		}
		room, at = room.Plus(jobs[0].Slice.Needs), jobs[0].ends()
	}
	return at
}

// whenEmpty finds nodes for a job that has to wait for slices without a time limit.
func (o *outlook) whenEmpty() []*node {
	o.start = Never
	nodes, short := assign(o.g, o.ranks, func(i int, take func(*node) bool) {
		o.w.byLoad(o.ranks[i].labels, 0, func(n *node) bool {
			return !o.suits(n, i) || n.reservedAgainst(o.g.Terms, o.w.st.now) != nil || o.ranks[i].needs.Lacking(n.Capacity) != "" || take(n)
		})
	})
	if short != nil {
		return nil
	}
	return nodes
}
