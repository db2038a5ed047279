package scheduler

import (
	"cmp"
	"fmt"
	"slices"
)

// This file places batch jobs. Unlike pipelines, jobs need no backtracking search, which would not scale to a
// thousand slices anyway. Each slice of a job gets its own node, and the slices differ only in their size and in
// whether they request a specific node. It is therefore enough to assign the slices that request a specific node
// first, and the rest from largest to smallest.

// sliceSet is a range of consecutive slices of a job that have identical requirements.
type sliceSet struct {
	first, count int // range in Group.Slices
	needs        Resources
	labels       []string
}

// sliceSetsOf returns a job's slice sets in the order in which they are assigned nodes.
func sliceSetsOf(g *Group) []sliceSet {
	var all []sliceSet
	for i := range g.Slices {
		s := &g.Slices[i]
		if n := len(all); n > 0 && all[n-1].needs == s.Needs && slices.Equal(all[n-1].labels, s.Labels) {
			all[n-1].count++
		} else {
			all = append(all, sliceSet{i, 1, s.Needs, s.Labels})
		}
	}
	slices.SortStableFunc(all, func(a, b sliceSet) int { return cmp.Compare(len(b.labels), len(a.labels)) })
	return all
}

// assign gives each slice its own node. offer must call take with each node that is suitable for sets[i], until take
// returns false. If a set gets too few nodes, it is returned as unfilledSet, and the entries of the unassigned
// slices are nil.
func assign(g *Group, sets []sliceSet, offer func(i int, take func(*node) bool)) (nodes []*node, unfilledSet *sliceSet) {
	nodes = make([]*node, len(g.Slices))
	var taken map[*node]bool
	if len(sets) > 1 {
		taken = map[*node]bool{}
	}
	for i := range sets {
		r, got := &sets[i], 0
		offer(i, func(n *node) bool {
			if !taken[n] {
				nodes[r.first+got] = n
				got++
				if taken != nil {
					taken[n] = true
				}
			}
			return got < r.count
		})
		if got < r.count {
			return nodes, r
		}
	}
	return nodes, nil
}

// jobObstacle returns the reason why the slices in set cannot run on n now. The boolean is false if they can.
func (w *workingState) jobObstacle(n *node, g *Group, set *sliceSet, detailed bool) (Reason, bool) {
	if reason, blocked := staticObstacle(n, set.labels); blocked {
		return reason, true
	}
	if n.wouldIsolate(g) {
		return Reason{Dimension: NoLink, Wanted: "a link to other nodes", Available: "none"}, true
	}
	return w.capacityObstacle(n, g.Terms, set.needs, Resources{}, detailed)
}

// eachFitting calls visit for the nodes that could run a slice of set now, fullest first, until visit returns false.
func (w *workingState) eachFitting(g *Group, set *sliceSet, visit func(*node) bool) {
	w.index.each(set.labels, set.needs.MilliCPU, func(n *node) bool {
		_, blocked := w.capacityObstacle(n, g.Terms, set.needs, Resources{}, false)
		return blocked || n.wouldIsolate(g) || visit(n)
	})
}

// placeJob implements workingState.place for a batch job.
func (w *workingState) placeJob(g *Group, o placeOptions) (found layout, u *Unplaced) {
	sets := sliceSetsOf(g)
	suitable := func(i int, visit func(*node) bool) { w.eachFitting(g, &sets[i], visit) }
	nodes, unfilledSet := assign(g, sets, suitable)
	if unfilledSet == nil {
		found.nodes = nodes
		if len(nodes) > 1 && w.hasTopology() {
			found = w.assignClosest(g, sets, suitable)
		}
	}
	taskCapacity := 0
	if found.nodes == nil && g.Division != nil {
		var offers []offer
		if offers, taskCapacity = w.offersNow(g); taskCapacity >= g.Division.Tasks {
			found = w.divide(g, offers)
		}
	}
	switch {
	case found.nodes != nil:
		return found, nil
	case found.refusal != "" || unfilledSet == nil:
		return found, &Unplaced{Run: g.Run, Region: g.Region, Summary: found.refusal, gaveUp: true}
	case o.quiet:
		return found, &Unplaced{}
	}
	u = &Unplaced{Run: g.Run, Region: g.Region}
	switch {
	case g.Division != nil && taskCapacity < g.Division.Tasks && g.Division.GathersGPUs():
		u.Summary = fmt.Sprintf("the job needs %d GPUs and finds %d", g.Division.Tasks, taskCapacity)
	case g.Division != nil && taskCapacity < g.Division.Tasks:
		block := max(1, g.Division.Block)
		u.Summary = fmt.Sprintf("the job has %d tasks and finds capacity for %d", block*g.Division.Tasks, block*taskCapacity)
	case len(g.Slices) > 1:
		u.Summary = fmt.Sprintf("the job needs %d nodes and finds %d", len(g.Slices), len(slices.DeleteFunc(nodes, func(n *node) bool { return n == nil })))
	default:
		u.Summary = fmt.Sprintf("the job fits on none of %d nodes", len(w.st.nodes))
	}
	obstacle := func(n *node, detailed bool) (Reason, bool) { return w.jobObstacle(n, g, unfilledSet, detailed) }
	if counts := u.collect(w.index.nodes, []string{g.Slices[unfilledSet.first].Name}, obstacle); counts != "" {
		u.Summary += ": " + counts
	}
	return found, u
}
