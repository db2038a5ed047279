package scheduler

import (
	"cmp"
	"slices"
)

// victim is a slice that a waiting job may end.
type victim struct {
	*Placed
	class   Class
	reclaim bool
}

// victims returns the slices that are leaving anyway, and then those that a job may end: borrowed room first, then the
// lowest tier, and the youngest job, which loses the least work.
func (w *work) victims(g *Group) (all []victim) {
	policy := w.st.policy
	tier := policy.class(g.Job).Tier
	reclaims := len(policy.Borrow) > 0 && w.st.quotas[g.Herd] != Resources{}
	if tier == 0 && !reclaims || w.borrows(g) {
		return nil
	}
	w.st.jobs.Scan(func(p *Placed) bool {
		v := victim{p, policy.class(p.Job), false}
		v.reclaim = reclaims && p.Herd != g.Herd && policy.Borrow[p.Herd] != Resources{} && w.st.charged[payer{herd: p.Herd}].Over(w.st.quotas[p.Herd]) != ""
		if p.Leaves > 0 || v.reclaim || v.class.Preempt != "" && v.class.Tier < tier {
			all = append(all, v)
		}
		return true
	})
	slices.SortStableFunc(all, func(a, b victim) int {
		return cmp.Or(cmp.Compare(b2i(a.Leaves == 0), b2i(b.Leaves == 0)), cmp.Compare(b2i(!a.reclaim), b2i(!b.reclaim)),
			cmp.Compare(a.class.Tier, b.class.Tier), cmp.Compare(b.Started, a.Started), cmp.Compare(b.Run, a.Run))
	})
	return all
}

// preempt ends as few jobs as make room for g, and keeps that room. It returns when g can start, or 0 if all its victims
// together would not make room; then none is ended.
func (w *work) preempt(g *Group) int64 {
	victims := w.victims(g)
	if len(victims) == 0 {
		return 0
	}
	o, tier := w.newOutlook(g), w.st.policy.class(g.Job).Tier
	var nodes []*node
	removed := map[*node][]victim{}
	returned := map[string]Resources{} // by herd
	for _, v := range victims {
		n := w.st.nodes[v.Node]
		if n == nil || !o.wants(n) {
			continue
		}
		v.reclaim = v.reclaim && w.st.charged[payer{herd: v.Herd}].Minus(returned[v.Herd]).Over(w.st.quotas[v.Herd]) != ""
		if v.Leaves == 0 && !v.reclaim && (v.class.Preempt == "" || v.class.Tier >= tier) {
			continue
		}
		returned[v.Herd], removed[n] = returned[v.Herd].Plus(v.Slice.Needs), append(removed[n], v)
		if o.remove(v.Placed) {
			if nodes = o.nodes(); nodes != nil {
				break
			}
		}
	}
	if nodes == nil {
		return 0
	}
	o.start = w.st.now + 1
	for i, n := range nodes {
		for _, v := range slices.Backward(removed[n]) {
			without := o.freed[n].Minus(v.Slice.Needs)
			switch {
			case v.Leaves > 0:
				o.start = max(o.start, v.ends())
			case g.Slices[i].Needs.Lacking(w.free(n).Plus(without)) == "":
				o.freed[n] = without
			case !slices.ContainsFunc(w.preempts, func(p Preemption) bool { return p.Run == v.Run }):
				w.preempts = append(w.preempts, Preemption{Run: v.Run, For: g.Run, Grace: v.class.Grace, Cancel: v.class.Preempt == "cancel", Reclaim: v.reclaim})
				o.start = max(o.start, w.st.now+v.class.Grace)
			}
		}
	}
	o.keep(nodes)
	return o.start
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
