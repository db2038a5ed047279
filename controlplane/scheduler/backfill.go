package scheduler

import "slices"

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
}

// crossedBy reports whether something that ends at a time is still there when the hold starts. h may be nil.
func (h *hold) crossedBy(end int64) bool { return h != nil && (end == Never || end > h.start) }

// outlook finds nodes for a job while running slices are taken away one by one.
type outlook struct {
	w     *work
	g     *Group
	ranks []rank
	start int64
	freed map[*node]Resources
	ready [][]*node // by rank: the nodes that have room
	seen  map[*node]int
}

func (w *work) newOutlook(g *Group) *outlook {
	o := &outlook{w: w, g: g, ranks: ranksOf(g), start: w.st.now, freed: map[*node]Resources{}, seen: map[*node]int{}}
	o.ready = make([][]*node, len(o.ranks))
	for i := range o.ranks {
		w.scan(o.ranks[i].labels, o.ranks[i].needs.MilliCPU, func(n *node) bool {
			if o.suits(n, i) && o.hasRoom(n, i) {
				o.note(n, i)
			}
			return len(o.ready[i]) < len(g.Slices)
		})
	}
	return o
}

func (o *outlook) suits(n *node, rank int) bool {
	_, bars := unsuited(n, o.ranks[rank].labels)
	return !bars && o.w.on(n).hold == nil && n.inReservation(o.g.Job) && n.reservedAgainst(o.g.Job, min(o.start, o.w.st.now+horizon)) == nil
}

// horizon stands for an unknown start when reservations are checked. It is long enough to pass over those of today.
const horizon = 366 * 24 * 60 * 60

func (o *outlook) hasRoom(n *node, rank int) bool {
	return o.ranks[rank].needs.Lacking(o.w.free(n).Plus(o.freed[n])) == ""
}

func (o *outlook) note(n *node, rank int) {
	o.ready[rank] = append(o.ready[rank], n)
	o.seen[n]++
}

// remove takes a slice away, and reports whether that gave the job another node to choose from.
func (o *outlook) remove(p *Placed) (more bool) {
	n := o.w.st.nodes[p.Node]
	if n == nil {
		return false
	}
	o.freed[n] = o.freed[n].Plus(p.Slice.Needs)
	for i := range o.ranks {
		if o.hasRoom(n, i) && o.suits(n, i) && (o.seen[n] == 0 || !slices.Contains(o.ready[i], n)) {
			o.note(n, i)
			more = true
		}
	}
	return more
}

// nodes returns a node for each slice, or nil if there are not enough.
func (o *outlook) nodes() []*node {
	if len(o.seen) < len(o.g.Slices) {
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

// keep puts the holds on the nodes.
func (o *outlook) keep(nodes []*node) {
	for i, n := range nodes {
		o.w.on(n).hold = &hold{o.g.Run, o.start, o.w.free(n).Plus(o.freed[n]).Minus(o.g.Slices[i].Needs)}
	}
	o.w.held = append(o.w.held, nodes...)
	clear(o.w.refused)
}

// plan keeps nodes for a job that does not fit, and preempts jobs for it if it may. It returns when the job starts at the
// latest, which may be Never, or 0 if no nodes are kept for it.
func (w *work) plan(g *Group) int64 {
	if g.Job == nil || w.plans == maxPlans {
		return 0
	}
	w.plans++
	if start := w.preempt(g); start > 0 {
		return start
	}
	o := w.newOutlook(g)
	var nodes []*node
	w.jobs.Scan(func(p *Placed) bool {
		end := max(p.ends(), w.st.now+1)
		if end == Never || nodes != nil && end > o.start {
			return false
		}
		if o.start = end; o.remove(p) && nodes == nil {
			nodes = o.nodes()
		}
		return true
	})
	if nodes == nil {
		nodes = o.whenEmpty()
	}
	if nodes == nil {
		return 0
	}
	o.keep(nodes)
	return o.start
}

// whenEmpty finds nodes for a job that has to wait for slices without a time limit.
func (o *outlook) whenEmpty() []*node {
	o.start = Never
	nodes, short := assign(o.g, o.ranks, func(i int, take func(*node) bool) {
		o.w.scan(o.ranks[i].labels, 0, func(n *node) bool {
			return !o.suits(n, i) || n.reservedAgainst(o.g.Job, o.w.st.now) != nil || o.ranks[i].needs.Lacking(n.Capacity) != "" || take(n)
		})
	})
	if short != nil {
		return nil
	}
	return nodes
}
