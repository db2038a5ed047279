package scheduler

import (
	"cmp"
	"slices"
)

// victim is a slice that a waiting group may end.
type victim struct {
	*slot
	class   Class
	reclaim bool
}

// victims returns the slices that are leaving anyway, and then those that a group may end: borrowed room first, then the
// lowest tier, and the youngest run, which loses the least work. may is false for a group that can end none.
func (w *work) victims(g *Group) (all []victim, may bool) {
	policy := w.st.policy
	tier := policy.class(g.Terms).Tier
	reclaims := g.Terms.isJob() && len(policy.Borrow) > 0 && w.st.quotas[g.Herd] != Resources{}
	if tier == 0 && !reclaims || w.borrows(g) {
		return nil, false
	}
	w.st.planned.Scan(func(e ends) bool {
		p := &e.Placed
		v := victim{e.slot, policy.class(p.Terms), false}
		v.reclaim = reclaims && p.Terms.isJob() && p.Herd != g.Herd && policy.Borrow[p.Herd] != Resources{} && w.st.charged[payer{herd: p.Herd}].Over(w.st.quotas[p.Herd]) != ""
		if !w.gone[p] && (p.Leaves > 0 || v.reclaim || v.class.Preempt != "" && v.class.Tier < tier) {
			all = append(all, v)
		}
		return true
	})
	slices.SortStableFunc(all, func(a, b victim) int {
		return cmp.Or(cmp.Compare(b2i(a.Leaves == 0), b2i(b.Leaves == 0)), cmp.Compare(b2i(!a.reclaim), b2i(!b.reclaim)),
			cmp.Compare(a.class.Tier, b.class.Tier), cmp.Compare(b.Started, a.Started), cmp.Compare(b.Run, a.Run))
	})
	return all, true
}

// preempt ends as few groups as make room for g, and keeps that room. If all its victims
// together would not make room, none is ended and no nodes are kept.
func (w *work) preempt(g *Group) Plan {
	victims, may := w.victims(g)
	if !may || len(victims)+len(w.gone) == 0 {
		return Plan{}
	}
	o := w.newOutlook(g, true)
	makeRoom := o.makeRoom
	if g.Terms.isJob() {
		makeRoom = o.makeRoomForJob
	}
	nodes, removed := makeRoom(victims)
	if nodes == nil {
		return Plan{}
	}
	if o.start = w.st.now + 1; w.gone == nil {
		w.gone = map[*Placed]bool{}
	}
	begins := !w.hasPlace(g)
	for i := range g.Slices { // so that nothing is ended for a group beyond a limit
		w.charged.add(&Placed{Herd: g.Herd, Slice: g.Slices[i], Terms: g.Terms}, begins && i == 0, 1)
	}
	for n, needs := range byNode(g, nodes) {
		for _, v := range slices.Backward(removed[n]) {
			if v.Leaves == 0 && needs.Lacking(o.room(n).Minus(v.Slice.Needs)) == "" {
				o.on(n).freed = o.on(n).freed.Minus(v.Slice.Needs)
				continue
			}
			w.gone[&v.Placed], o.start = true, max(o.start, min(v.ends(), cmp.Or(v.Leaves, w.st.now+v.class.Grace)))
			if v.Leaves == 0 && !slices.ContainsFunc(w.preempts, func(p Preemption) bool { return p.Run == v.Run && p.Region == v.Region }) {
				w.preempts = append(w.preempts, Preemption{
					Run: v.Run, Region: v.Region, For: g.Run, Grace: v.class.Grace, Cancel: v.class.Preempt == "cancel", Reclaim: v.reclaim,
				})
			}
		}
	}
	return w.keep(g, nodes, o.start, true, o.room)
}

// makeRoomForJob takes victims away until the job has nodes. It returns those, and the victims by their nodes.
func (o *outlook) makeRoomForJob(victims []victim) ([]*node, map[*node][]victim) {
	w := o.w
	nodes, tier := o.nodes(), w.st.policy.class(o.g.Terms).Tier
	removed := map[*node][]victim{}
	returned := map[string]Resources{} // by herd
	for p := range w.gone {
		returned[p.Herd] = returned[p.Herd].Plus(p.Slice.Needs)
	}
	for _, v := range victims {
		if nodes != nil {
			break
		}
		n := w.st.nodes[v.Node]
		if n == nil || !o.wants(n) {
			continue
		}
		v.reclaim = v.reclaim && w.st.charged[payer{herd: v.Herd}].Minus(returned[v.Herd]).Over(w.st.quotas[v.Herd]) != ""
		if v.Leaves == 0 && !v.reclaim && (v.class.Preempt == "" || v.class.Tier >= tier) {
			continue
		}
		returned[v.Herd], removed[n] = returned[v.Herd].Plus(v.Slice.Needs), append(removed[n], v)
		nodes = o.remove(n, v.Slice.Needs)
	}
	return nodes, removed
}

// wants reports whether more room on a node could help the job.
func (o *outlook) wants(n *node) bool {
	for i := range o.ranks {
		if o.suits(n, i) && !o.hasRoom(n, i) {
			return true
		}
	}
	return false
}
