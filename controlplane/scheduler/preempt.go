package scheduler

import (
	"cmp"
	"slices"
)

// victim is a running slice that a waiting group may preempt.
type victim struct {
	*slot
	class   Class
	reclaim bool
}

// victims returns the slices that are already terminating, followed by the slices that g may preempt, in the order
// in which to preempt them. Slices that run beyond their herd's quota, on borrowed capacity, come first, and then
// slices of the lowest tier. Within a tier, the most recently started run comes first, because it loses the least
// work. allowed is false if g may not preempt at all.
func (w *workingState) victims(g *Group) (all []victim, allowed bool) {
	policy := w.st.policy
	tier := policy.class(g.Terms).Tier
	reclaims := g.Terms.isJob() && len(policy.Borrow) > 0 && w.st.quotas[g.Herd] != Resources{}
	if tier == 0 && !reclaims || w.borrows(g) {
		return nil, false
	}
	w.st.byEndTime.Scan(func(e endEntry) bool {
		p := &e.Placed
		v := victim{e.slot, policy.class(p.Terms), false}
		v.reclaim = reclaims && p.Terms.isJob() && p.Herd != g.Herd && policy.Borrow[p.Herd] != Resources{} && w.st.charged[usageKey{herd: p.Herd}].FirstOverLimit(w.st.quotas[p.Herd]) != ""
		if !w.claimed[p] && (p.Leaves > 0 || v.reclaim || v.class.Preempt != "" && v.class.Tier < tier) {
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

// preempt preempts as few groups as necessary for g to fit, and holds the freed capacity for g. If g would not fit
// even after preempting every possible victim, nothing is preempted and no nodes are held.
func (w *workingState) preempt(g *Group) Plan {
	victims, allowed := w.victims(g)
	if !allowed || len(victims)+len(w.claimed) == 0 {
		return Plan{}
	}
	o := w.newProjection(g, true)
	selectVictims := o.selectVictimsForPipeline
	if g.Terms.isJob() {
		selectVictims = o.selectVictimsForJob
	}
	nodes, victimsByNode := selectVictims(victims)
	if nodes == nil {
		return Plan{}
	}
	g = g.divided(o.tasks)
	o.start = w.st.now + 1
	if w.claimed == nil {
		w.claimed = map[*Placed]bool{}
	}
	firstRegion := !w.runIsPlaced(g)
	for i := range g.Slices { // count g towards the limits now, so that later groups do not preempt for capacity that a limit would deny them
		w.charged.add(&Placed{Herd: g.Herd, Slice: g.Slices[i], Terms: g.Terms}, firstRegion && i == 0, 1)
	}
	for n, needs := range needsByNode(g, nodes) {
		for _, v := range slices.Backward(victimsByNode[n]) {
			if v.Leaves == 0 && needs.FirstShortfall(o.free(n).Minus(v.Slice.Needs)) == "" {
				o.stateOf(n).freed = o.stateOf(n).freed.Minus(v.Slice.Needs)
				continue
			}
			w.claimed[&v.Placed], o.start = true, max(o.start, min(v.endTime(), cmp.Or(v.Leaves, w.st.now+v.class.Grace)))
			if v.Leaves == 0 && !slices.ContainsFunc(w.preemptions, func(p Preemption) bool { return p.Run == v.Run && p.Region == v.Region }) {
				w.preemptions = append(w.preemptions, Preemption{
					Run: v.Run, Region: v.Region, For: g.Run, Grace: v.class.Grace, Cancel: v.class.Preempt == "cancel", Reclaim: v.reclaim,
				})
			}
		}
	}
	return w.holdNodes(g, layout{nodes: nodes, tasks: o.tasks}, o.start, true, o.free)
}

// selectVictimsForJob releases victims until the job has enough nodes. It returns the nodes and the selected
// victims, grouped by node.
func (o *projection) selectVictimsForJob(victims []victim) ([]*node, map[*node][]victim) {
	w := o.w
	nodes, tier := o.assignNodes(), w.st.policy.class(o.g.Terms).Tier
	victimsByNode := map[*node][]victim{}
	freedByHerd := map[string]Resources{} // by herd
	for p := range w.claimed {
		freedByHerd[p.Herd] = freedByHerd[p.Herd].Plus(p.Slice.Needs)
	}
	for _, v := range victims {
		if nodes != nil {
			break
		}
		n := w.st.nodes[v.Node]
		if n == nil || !o.needsMoreOn(n) {
			continue
		}
		v.reclaim = v.reclaim && w.st.charged[usageKey{herd: v.Herd}].Minus(freedByHerd[v.Herd]).FirstOverLimit(w.st.quotas[v.Herd]) != ""
		if v.Leaves == 0 && !v.reclaim && (v.class.Preempt == "" || v.class.Tier >= tier) {
			continue
		}
		freedByHerd[v.Herd], victimsByNode[n] = freedByHerd[v.Herd].Plus(v.Slice.Needs), append(victimsByNode[n], v)
		nodes = o.releaseSlice(n, v.Slice.Needs)
	}
	if nodes == nil {
		nodes = o.attempt()
	}
	return nodes, victimsByNode
}

// needsMoreOn reports whether freeing more capacity on n could help the job.
func (o *projection) needsMoreOn(n *node) bool {
	for i := range o.sets {
		if o.eligible(n, i) && (o.g.Division != nil || !o.fits(n, i)) {
			return true
		}
	}
	return false
}
