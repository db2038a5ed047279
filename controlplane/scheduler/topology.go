package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/runink/runink/internal/topology"
)

// This file keeps the nodes of a group close together in the network. It only chooses among layouts that fit, so a
// group never waits because of the topology, unless it sets Terms.Switches.

func (w *workingState) hasTopology() bool { return w.index.withLabel(topology.LeafLabel).count > 0 }

// offer is a node that a job could use. size is the number of tasks or slices that the node could take.
type offer struct {
	node *node
	size int
}

// branch holds the offers below one switch.
type branch struct {
	name   string // empty for the nodes that have no switch at this level
	offers []offer
	size   int
}

// branchesAt groups offers by their switch at a level, smallest branch first.
func branchesAt(level int, offers []offer) (all []branch) {
	positions := map[string]int{}
	for _, o := range offers {
		name := o.node.switches[level]
		at, ok := positions[name]
		if !ok {
			at, positions[name], all = len(all), len(all), append(all, branch{name: name})
		}
		all[at].offers, all[at].size = append(all[at].offers, o), all[at].size+o.size
	}
	slices.SortFunc(all, func(a, b branch) int { return cmp.Or(a.size-b.size, cmp.Compare(a.name, b.name)) })
	return all
}

// switchesOf returns the distinct switches of the nodes at a level, in the order of the nodes.
func switchesOf(level int, nodes []*node) (names []string) {
	for _, n := range nodes {
		if !slices.Contains(names, n.switches[level]) {
			names = append(names, n.switches[level])
		}
	}
	return names
}

// closest returns a layout for a job below the lowest possible switch. Within a level it prefers the switch with the
// least capacity, which keeps other switches free for larger jobs. need is the total size of the offers that the job
// requires. try returns the job's layout within a set of nodes, where nil means all.
func (w *workingState) closest(g *Group, offers []offer, need int, try func(within *nodeSet) layout) layout {
	if anywhere := try(nil); len(anywhere.nodes) < 2 || !w.hasTopology() {
		return anywhere
	}
	acceptable := func(l layout) bool {
		return l.nodes != nil && (g.Terms.Switches == 0 || len(switchesOf(0, l.nodes)) <= g.Terms.Switches)
	}
	for level := range topology.Levels {
		for _, b := range branchesAt(level, offers) {
			if b.name == "" || b.size < need {
				continue
			}
			if found := w.onFewestLeaves(b.offers, try); acceptable(found) {
				return found
			}
		}
	}
	found := w.onFewestLeaves(offers, try)
	if !acceptable(found) {
		return layout{refusal: fmt.Sprintf("the job fits below %d switches, and is waiting for nodes below at most %d (--switches)", len(switchesOf(0, found.nodes)), g.Terms.Switches)}
	}
	return found
}

// onFewestLeaves adds leaf switches, largest first, until the job fits.
func (w *workingState) onFewestLeaves(offers []offer, try func(within *nodeSet) layout) layout {
	leaves := branchesAt(0, offers)
	slices.SortStableFunc(leaves, func(a, b branch) int { return b.size - a.size })
	tryUpTo := func(last int) layout {
		within := w.index.newSet()
		for _, leaf := range leaves[:last+1] {
			for _, o := range leaf.offers {
				within.put(o.node, true)
			}
		}
		return try(&within)
	}
	return tryUpTo(sort.Search(len(leaves)-1, func(last int) bool { return tryUpTo(last).nodes != nil }))
}

// assignClosest is like assign, but takes the topology into account. suitable must visit all nodes that suit sets[i].
func (w *workingState) assignClosest(g *Group, sets []sliceSet, suitable func(i int, visit func(*node) bool)) layout {
	var offers []offer
	candidates, seen := make([][]*node, len(sets)), w.index.newSet()
	for i := range sets {
		suitable(i, func(n *node) bool {
			candidates[i] = append(candidates[i], n)
			return true
		})
		size := 1
		if len(candidates[i]) == sets[i].count { // the job needs these very nodes, so their switches must come first
			size = len(w.index.nodes)
		}
		for _, n := range candidates[i] {
			if !seen.has(n) {
				seen.put(n, true)
				offers = append(offers, offer{n, size})
			}
		}
	}
	return w.closest(g, offers, len(g.Slices), func(within *nodeSet) layout {
		nodes, unfilledSet := assign(g, sets, func(i int, take func(*node) bool) {
			for _, n := range candidates[i] {
				if within.has(n) && !take(n) {
					return
				}
			}
		})
		if unfilledSet != nil {
			return layout{}
		}
		return layout{nodes: nodes}
	})
}

// Limits on the effort of gather.
const (
	gatherSwitches = 8   // switches tried at each level
	gatherRetries  = 256 // steps of backtracking below each switch
)

// gather tries to move a pipeline's region, which fits on nodes, below one switch of those nodes. The region keeps
// its number of nodes, because its slices use the idle CPUs of their nodes.
func (w *workingState) gather(g *Group, nodes []*node) []*node {
	if len(nodes) < 2 || !w.hasTopology() {
		return nodes
	}
	width := w.countDistinct(nodes)
	for level := range topology.Levels {
		names := switchesOf(level, nodes)
		if len(names) == 1 && names[0] != "" {
			break
		}
		for _, name := range names[:min(len(names), gatherSwitches)] {
			var below []*node
			w.index.each([]string{topology.Label(level) + "=" + name}, 0, func(n *node) bool {
				below = append(below, n)
				return true
			})
			if len(below) < width {
				continue
			}
			s, _ := newSearch(w, g) // the constraints are consistent, because the region fits
			s.onlyNodes, s.width, s.steps = below, len(below), searchBudget-len(s.units)-gatherRetries
			if s.descend(0) && w.countDistinct(s.assignedNodes()) >= width {
				return s.assignedNodes()
			}
		}
	}
	return nodes
}

func (w *workingState) countDistinct(nodes []*node) int {
	set := w.index.newSet()
	for _, n := range nodes {
		set.put(n, true)
	}
	return set.count
}

// distanceTo returns the level of the lowest switch above both nodes, or topology.Levels. other may be nil.
func (n *node) distanceTo(other *node) int {
	for level, name := range n.switches {
		if name != "" && other != nil && name == other.switches[level] {
			return level
		}
	}
	return topology.Levels
}

// startSwitchWait starts Terms.SwitchWait for the jobs of a shape that has been evaluated and does not fit. If the
// wait began at submission, it would be over before a job reaches the front of a busy queue.
func (q *Queue) startSwitchWait(l *shapeQueue, now int64) {
	l.groups.Scan(func(g *waitingGroup) bool {
		if _, started := q.switchWaits[g]; !started {
			q.switchWaits[g] = now + g.group.Terms.SwitchWait
		}
		return true
	})
}

// endSwitchWaits lifts Terms.Switches from the jobs that have waited long enough.
func (q *Queue) endSwitchWaits(now int64) {
	for waiting, until := range q.switchWaits {
		if until <= now {
			g, terms := waiting.group, *waiting.group.Terms
			terms.Switches, terms.SwitchWait, g.Terms = 0, 0, &terms
			q.Add(waiting.since, g, true)
		}
	}
}

// NextChange returns the time at which a Pass is needed even if nothing else happens, or Never.
func (q *Queue) NextChange() int64 {
	next := int64(Never)
	for _, until := range q.switchWaits {
		next = min(next, until)
	}
	return next
}
