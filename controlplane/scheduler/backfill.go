package scheduler

import (
	"cmp"
	"iter"
	"slices"
)

// This file implements backfill. If a job does not fit now, the scheduler reserves nodes for it, which is called a
// hold. It holds the nodes that will become free first, according to the time limits of the running jobs. A later
// group may use a held node only if the group ends before the waiting job is due to start, or if the node has enough
// capacity for both.
//
// A node has at most one hold. On a single pool of nodes, this is the EASY backfill algorithm (Lifka, 1995). With
// several pools, each pool can be held for a different job.

// maxPlans limits the number of waiting jobs for which one scheduling call tries to hold nodes. The limit is per
// partition, so that a long queue in one partition cannot disable holds and preemption in the others.
const maxPlans = 16

// hold sets aside capacity on a node for a waiting job.
type hold struct {
	run   string
	start int64
	spare Resources // capacity that the job leaves free when it starts
	// preempts is set if the held capacity is freed by preemption. Other jobs that preempt may share such a hold.
	preempts bool
}

// overlaps reports whether a group that ends at time end is still running when the hold starts. h may be nil.
func (h *hold) overlaps(end int64) bool { return h != nil && (end == Never || end > h.start) }

// Plan lists the nodes that are held for a waiting job, in the order of the job's slices. Start is the latest time
// at which the job will start on those nodes. It may be Never, and it is 0 if no nodes are held.
type Plan struct {
	Nodes []string
	Start int64
	Tasks []int `json:",omitempty"` // see Placement.Tasks

	preempts bool
}

// projection finds nodes for a waiting group by simulating the release of running slices. If the group is a job, the
// running slices are released one at a time until it fits. If it is a pipeline, the number of slices to release is
// found by bisection (see lookahead.go).
type projection struct {
	w             *workingState
	g             *Group
	sets          []sliceSet
	start         int64
	preempts      bool      // slices are released by preemption, not by their time limits
	candidates    [][]*node // for each slice set, the nodes with enough capacity
	numCandidates int       // number of distinct nodes in candidates

	// These are used for a job with a Division.
	taskCapacity int   // of all candidates
	tasks        []int // belongs to the last result of assignNodes

	// A job with a Division or a limit on switches may not fit although it has enough candidates. Finding that out
	// means examining all candidates, so on a large cluster the attempts get further and further apart.
	usefulReleases, lastAttempt int
}

// projectedNode is the per-node state of one projection. Like nodeDraft, it is stored in the node.
type projectedNode struct {
	owner        *projection
	freed        Resources
	isCandidate  bool
	taskCapacity int
}

func (o *projection) stateOf(n *node) *projectedNode {
	if n.projected.owner != o {
		n.projected = projectedNode{owner: o}
	}
	return &n.projected
}

func (w *workingState) newProjection(g *Group, preempts bool) *projection {
	o := &projection{preempts: preempts, w: w, g: g, sets: smallestSets(g), start: w.st.now}
	if !g.Terms.isJob() {
		return o
	}
	o.candidates = make([][]*node, len(o.sets))
	for i := range o.sets {
		for _, n := range w.held {
			if preempts && o.eligible(n, i) && o.fits(n, i) {
				o.addCandidate(n, i)
			}
		}
		w.index.each(o.sets[i].labels, o.sets[i].needs.MilliCPU, func(n *node) bool {
			if w.draftOf(n).hold == nil && o.fits(n, i) && o.eligible(n, i) {
				o.addCandidate(n, i)
			}
			return o.isSelective() || len(o.candidates[i]) < len(g.Slices)
		})
	}
	return o
}

// isSelective reports whether one candidate for each slice may be too few for the job.
func (o *projection) isSelective() bool { return o.g.Division != nil || o.g.Terms.Switches > 0 }

// horizon is the assumed delay, in seconds, before a group starts if its start time is unknown. It is used to check
// the group against reservations, and is long enough to be after the current reservations.
const horizon = 366 * 24 * 60 * 60

func (w *workingState) eligible(n *node, g *Group, labels []string, start int64) bool {
	_, blocked := staticObstacle(n, labels)
	return !blocked && n.Backfill == 0 && !(g.Terms.isJob() && n.wouldIsolate(g)) && n.inReservation(g.Terms) && n.conflictingReservation(g.Terms, min(start, w.st.now+horizon)) == nil
}

func (o *projection) eligible(n *node, set int) bool {
	h := o.w.draftOf(n).hold
	return (h == nil || h.preempts && o.preempts) && o.w.eligible(n, o.g, o.sets[set].labels, o.start)
}

// free returns the capacity that n would have available after the simulated releases.
func (o *projection) free(n *node) Resources {
	if h := o.w.draftOf(n).hold; h != nil {
		return h.spare.Plus(o.stateOf(n).freed)
	}
	return o.w.free(n).Plus(o.stateOf(n).freed)
}

func (o *projection) fits(n *node, set int) bool {
	return o.sets[set].needs.FirstShortfall(o.free(n)) == ""
}

func (o *projection) addCandidate(n *node, set int) {
	o.candidates[set] = append(o.candidates[set], n)
	if p := o.stateOf(n); !p.isCandidate {
		p.isCandidate = true
		o.numCandidates++
	}
	o.updateTaskCapacity(n)
}

// updateTaskCapacity reports whether a candidate has capacity for more tasks than before.
func (o *projection) updateTaskCapacity(n *node) bool {
	p := o.stateOf(n)
	if o.g.Division == nil || !p.isCandidate {
		return false
	}
	gain := o.g.Division.capacityOn(n, o.free(n)) - p.taskCapacity
	p.taskCapacity += gain
	o.taskCapacity += gain
	return gain > 0
}

func (o *projection) hasEnoughCandidates() bool {
	if d := o.g.Division; d != nil {
		return o.taskCapacity >= d.Tasks && o.numCandidates >= d.MinNodes
	}
	return o.numCandidates >= len(o.g.Slices)
}

// releaseSlice simulates the release of a slice on n. If the job then has enough nodes, releaseSlice returns one for
// each of the job's slices. Otherwise it returns nil.
func (o *projection) releaseSlice(n *node, needs Resources) []*node {
	p := o.stateOf(n)
	p.freed = p.freed.Plus(needs)
	added := o.updateTaskCapacity(n)
	for i := range o.sets {
		if o.fits(n, i) && o.eligible(n, i) && (!p.isCandidate || len(o.sets) > 1 && !slices.Contains(o.candidates[i], n)) {
			o.addCandidate(n, i)
			added = true
		}
	}
	if !added || !o.hasEnoughCandidates() {
		return nil
	}
	o.usefulReleases++
	if o.isSelective() && o.numCandidates > exhaustiveNodes && o.usefulReleases <= o.lastAttempt+o.lastAttempt/8 {
		return nil
	}
	return o.attempt()
}

// attempt calls assignNodes, unless no release has helped since the last attempt. Call it after the last release.
func (o *projection) attempt() []*node {
	if o.lastAttempt == o.usefulReleases {
		return nil
	}
	o.lastAttempt = o.usefulReleases
	return o.assignNodes()
}

// assignNodes returns a node for each slice, or nil if the job does not fit on the candidates.
func (o *projection) assignNodes() []*node {
	suitable := func(i int, visit func(*node) bool) {
		for _, n := range o.candidates[i] {
			if o.eligible(n, i) && !visit(n) {
				return
			}
		}
	}
	switch {
	case !o.hasEnoughCandidates():
		return nil
	case o.g.Division != nil:
		var offers []offer
		suitable(0, func(n *node) bool {
			offers = append(offers, offer{n, o.stateOf(n).taskCapacity})
			return true
		})
		found := o.w.divide(o.g, offers)
		o.tasks = found.tasks
		return found.nodes
	case o.g.Terms.Switches > 0:
		return o.w.assignClosest(o.g, o.sets, suitable).nodes
	}
	nodes, unfilledSet := assign(o.g, o.sets, suitable)
	if unfilledSet != nil {
		return nil
	}
	return nodes
}

// needsByNode yields each distinct node in nodes with the total resources that g needs on it.
func needsByNode(g *Group, nodes []*node) iter.Seq2[*node, Resources] {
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

// holdNodes puts holds for g on its nodes. freeAtStart returns the capacity that a node will have available at time
// start, before g is placed on it.
func (w *workingState) holdNodes(g *Group, at layout, start int64, preempts bool, freeAtStart func(*node) Resources) Plan {
	plan := Plan{Start: start, Tasks: at.tasks, preempts: preempts}
	if w.holdable == nil {
		w.holdable = w.index.fullSet()
	}
	for n, needs := range needsByNode(g.divided(at.tasks), at.nodes) {
		d, h := w.draftOf(n), &hold{g.Run, start, freeAtStart(n).Minus(needs), preempts}
		if d.hold == nil {
			w.held = append(w.held, n)
		} else {
			h.start = min(h.start, d.hold.start)
		}
		w.holdable.put(n, preempts)
		d.hold, plan.Nodes = h, append(plan.Nodes, n.Name)
	}
	clear(w.unplacedByShape)
	return plan
}

// mayPlan reports whether g gets one of its partition's plans. Jobs that need drained, lost or held nodes get none,
// because they collect at the front of the queue and would use up the plans.
func (w *workingState) mayPlan(g *Group) bool {
	return g.Terms.usesBackfill() && w.plans[g.Terms.Partition] < maxPlans && (!g.Terms.isJob() || !w.lacksNodes(g, w.holdable))
}

// lacksNodes reports whether a job is certain not to fit on the schedulable nodes of a set, even when they are empty.
func (w *workingState) lacksNodes(g *Group, within *nodeSet) bool {
	d, sets := g.Division, smallestSets(g)
	lacks := func(labels []string, needs Resources, nodes, tasks int) bool {
		w.index.eachIn(within, labels, 0, func(n *node) bool {
			if n.Backfill == 0 && needs.FirstShortfall(n.Capacity) == "" {
				if nodes--; tasks > 0 {
					tasks -= d.Capacity(n.Capacity)
				}
			}
			return nodes > 0 || tasks > 0
		})
		return nodes > 0 || tasks > 0
	}
	if d == nil {
		return slices.ContainsFunc(sets, func(s sliceSet) bool { return lacks(s.labels, s.needs, s.count, 0) })
	}
	lacksListedNode := slices.ContainsFunc(sliceSetsOf(g), func(s sliceSet) bool { return lacks(s.labels, Resources{}, 1, 0) })
	return lacksListedNode || lacks(sets[0].labels, sets[0].needs, d.MinNodes, d.Tasks)
}

// plan holds nodes for a group that does not fit now. If the group is allowed to preempt, plan tries preemption
// first.
func (w *workingState) plan(g *Group) Plan {
	if !w.mayPlan(g) || w.overLimit(g) != nil {
		return Plan{}
	}
	w.plans[g.Terms.Partition]++
	if plan := w.preempt(g); plan.Start > 0 {
		return plan
	}
	found, start := w.reusePlan(g)
	if !g.Terms.isJob() {
		found.nodes, start = w.newProjection(g, false).earliestFit()
	} else if found.nodes == nil && len(w.held) < len(w.index.nodes) {
		found, start = w.newProjection(g, false).earliestLayout()
	}
	if found.nodes == nil {
		return Plan{}
	}
	return w.holdNodes(g, found, start, false, func(n *node) Resources {
		free := w.free(n)
		for _, p := range w.backfillSlotsOn(n) {
			if end := p.endTime(); end <= start && end != Never {
				free = free.Plus(p.Slice.Needs)
			}
		}
		return free
	})
}

// earliestLayout returns the first nodes that become free for a job as time limits expire, and the time at which that
// happens.
func (o *projection) earliestLayout() (layout, int64) {
	var nodes []*node
	o.w.eachByEndTime(func(e endEntry) bool {
		if e.at != Never && e.node != nil {
			o.start = max(e.at, o.w.st.now+1)
			nodes = o.releaseSlice(e.node, e.Slice.Needs)
		}
		return nodes == nil && e.at != Never
	})
	if nodes == nil {
		nodes = o.attempt()
	}
	if nodes == nil && (o.g.Terms.Switches == 0 || !o.w.hasTopology()) { // arbitrary nodes are of no use to a job that waits for a switch
		nodes = o.assignOnEmptyNodes()
	}
	return layout{nodes: nodes, tasks: o.tasks}, o.start
}

// reusePlan returns the nodes of a job's previous plan and the job's start time on those nodes. It returns none if
// the job would now start later than planned. Plans are reused because finding new nodes for a job with many slices
// means examining most running jobs. On a large cluster, that is too expensive to repeat in every pass.
func (w *workingState) reusePlan(g *Group) (_ layout, start int64) {
	if g.Before == nil {
		return layout{}, 0
	}
	g = g.divided(g.Before.Tasks)
	if len(g.Before.Nodes) != len(g.Slices) || len(g.Before.Tasks) > 0 && w.overLimit(g) != nil {
		return layout{}, 0
	}
	var nodes []*node
	start = w.st.now + 1
	for i, name := range g.Before.Nodes {
		n := w.st.nodes[name]
		if n == nil || w.draftOf(n).hold != nil {
			return layout{}, 0
		}
		nodes, start = append(nodes, n), max(start, w.earliestStartOn(n, g.Slices[i].Needs))
	}
	for i, n := range nodes {
		if start > max(g.Before.Start, w.st.now+1) || !w.eligible(n, g, g.Slices[i].Labels, start) || g.Slices[i].Needs.FirstShortfall(n.Capacity) != "" {
			return layout{}, 0
		}
	}
	return layout{nodes: nodes, tasks: g.Before.Tasks}, start
}

func (w *workingState) backfillSlotsOn(n *node) []*slot {
	return slices.Concat(n.backfillSlots, w.draftOf(n).backfillSlots)
}

// earliestStartOn returns the time at which n will have enough free capacity for needs, according to the time limits
// of its jobs. The result may be Never.
func (w *workingState) earliestStartOn(n *node, needs Resources) int64 {
	jobs, free, at := w.backfillSlotsOn(n), w.free(n), w.st.now
	slices.SortFunc(jobs, func(a, b *slot) int { return cmp.Compare(a.endTime(), b.endTime()) })
	for ; needs.FirstShortfall(free) != ""; jobs = jobs[1:] {
		if len(jobs) == 0 {
			return Never
		}
		free, at = free.Plus(jobs[0].Slice.Needs), jobs[0].endTime()
	}
	return at
}

// assignOnEmptyNodes chooses nodes for a job as if nothing were running on them. It is used if the job must wait for
// slices that have no time limit.
func (o *projection) assignOnEmptyNodes() []*node {
	o.start, o.sets = Never, sliceSetsOf(o.g)
	nodes, unfilledSet := assign(o.g, o.sets, func(i int, take func(*node) bool) {
		o.w.eachByLoad(o.sets[i].labels, 0, func(n *node) bool {
			return !o.eligible(n, i) || n.conflictingReservation(o.g.Terms, o.w.st.now) != nil || o.sets[i].needs.FirstShortfall(n.Capacity) != "" || take(n)
		})
	})
	if unfilledSet != nil {
		return nil
	}
	return nodes
}

// delaysReboot reports whether a group must stay off a node that reboots when it is idle. Only a job that is due to end
// before one of the node's jobs may start. It must also be short, because most jobs end long before their time limits.
func (n *node) delaysReboot(t *Terms, now int64) bool {
	if n.Backfill == 0 {
		return false
	}
	if !t.isJob() || t.Limit == 0 || t.Limit > n.Backfill {
		return true
	}
	return !slices.ContainsFunc(n.backfillSlots, func(p *slot) bool { return p.Terms.isJob() && p.endTime() >= t.endTime(now) })
}
