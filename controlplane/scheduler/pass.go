package scheduler

import (
	"cmp"
	"maps"
	"slices"
)

// Window is the number of waiting jobs per shape that a Queue's owner must enqueue (see Queue for shapes). The owner
// may keep further jobs of that shape outside the Queue, and enqueue one whenever a job is placed.
//
// A Pass stops once it has placed Window jobs of one shape, so that the owner can enqueue more before the next Pass.
// If the Pass continued, it would give capacity to jobs of lower priority than those waiting outside the Queue.
const Window = 32

// Pass evaluates the groups that may have become placeable, and removes the placed groups from the Queue. evaluated
// lists the evaluated groups in order, so that Place(st, evaluated) reproduces placed and unplaced. Pass does not
// modify st.
func (q *Queue) Pass(st *State) (evaluated []Group, placed []Placement, unplaced []Unplaced) {
	q.endSwitchWaits(st.now)
	w := newWorkingState(st)
	defer w.close()
	freed := q.reopen(w)
	p := &pass{walk: q.newWalk(w, q.open), q: q, front: map[*shapeQueue]struct{}{}}
	p.freed, p.blockedBefore = freed, q.blocked
	if len(freed) > maxLinearScan { // expect about one placement per node
		p.evaluated, p.placements = make([]Group, 0, 2*len(freed)), make([]Placement, 0, 2*len(freed))
	}
	complete := p.run()
	for _, placement := range p.placements {
		q.Remove(placement.Run, placement.Region)
	}
	q.held, q.preemptions, q.blocked, q.stale = w.held, w.preemptions, p.blocked, !complete
	if complete {
		q.aged = false
		q.setFront(w, p.front)
	} else {
		q.held = append(freed, w.held...)
		maps.Copy(q.front, p.front)
	}
	return p.evaluated, p.placements, p.unplaced
}

// pass is the state of one call to Queue.Pass.
type pass struct {
	*walk
	q     *Queue
	front map[*shapeQueue]struct{} // the job shapes that were evaluated and still wait

	evaluated  []Group
	placements []Placement
	unplaced   []Unplaced
}

// run evaluates the groups. It returns false if it stopped early, as described at Window.
func (p *pass) run() (complete bool) {
	for waiting := p.next(); waiting != nil; waiting = p.next() {
		l, g := waiting.queue, waiting.group
		placement, u := p.decide(l, &g)
		if previous := l.heldPlan; g.Terms.isJob() && previous.Start > 0 && !previous.preempts && !p.q.aged && len(p.w.st.nodes) > exhaustiveNodes {
			g.Before = &previous
		}
		l.heldPlan = Plan{}
		if u != nil {
			p.keepWaiting(waiting, g, u)
			continue
		}
		p.evaluated, p.placements = append(p.evaluated, g), append(p.placements, *placement)
		if more := p.placed(waiting); !more && g.Terms.isJob() && l.groups.Len() >= Window && len(p.heads) > 0 {
			return false
		}
	}
	return true
}

// decide places a group of shape l. If the group does not fit and the shape's reasons still apply, the result has no
// summary.
func (p *pass) decide(l *shapeQueue, g *Group) (*Placement, *Unplaced) {
	switch {
	case !l.partialReopen, l.entry != nil && !p.stillBlocked(l.entry), l.entry == nil && p.w.anySliceFits(g, p.freed):
		return p.w.decide(g, l.options(g, p.freed))
	default:
		return nil, cmp.Or(p.w.overLimit(g), &Unplaced{})
	}
}

// keepWaiting records why a group was not placed, and holds nodes for it. g is the group as it was evaluated.
func (p *pass) keepWaiting(waiting *waitingGroup, g Group, u *Unplaced) {
	l, q := waiting.queue, p.q
	g.Stuck = u.Summary == ""
	plans := !u.limited && p.w.mayPlan(&g)
	if !g.Stuck {
		q.reasonsChanged = q.reasonsChanged || l.unplaced == nil || l.unplaced.Summary != u.Summary
		l.unplaced, p.unplaced = u, append(p.unplaced, *u)
		l.nodesDown = !plans && g.Terms.isJob() && u.hasObstacle("cordoned", "draining", "lost", "unhealthy", Rebooting) &&
			!u.hasObstacle("stopping", "asleep", "waking") && p.w.lacksNodes(&g, nil)
	}
	if !g.Stuck || plans {
		p.evaluated = append(p.evaluated, g)
	}
	if plans {
		p.plan(waiting, &g)
	}
	p.failed(waiting, u, l.heldPlan)
	l.gaveUp, l.partialReopen = u.gaveUp, false
	delete(q.open, l)
	if l.entry != nil {
		p.front[l], l.partialReopen = struct{}{}, !u.limited && !u.gaveUp
		if g.Terms.Switches > 0 && !u.limited {
			q.startSwitchWait(l, p.w.st.now)
		}
	}
}

// plan holds nodes for g. If g preempts running groups, the groups behind it in its shape may also preempt in the
// same pass. The grace periods of all their victims then run concurrently instead of one after another.
func (p *pass) plan(waiting *waitingGroup, g *Group) {
	l := waiting.queue
	l.heldPlan = p.w.plan(g)
	if !l.heldPlan.preempts {
		return
	}
	l.groups.Ascend(waiting, func(next *waitingGroup) bool {
		follower := next.group
		follower.Stuck = true
		if follower.Run == g.Run {
			return true
		}
		p.evaluated = append(p.evaluated, follower)
		return p.w.plan(&follower).preempts
	})
}

// setFront replaces the front of the queue after a complete pass, and updates the reasons of the jobs behind it.
func (q *Queue) setFront(w *workingState, front map[*shapeQueue]struct{}) {
	for l := range q.front {
		if _, stays := front[l]; !stays {
			l.unplaced, l.heldPlan, l.partialReopen = nil, Plan{}, false
		}
	}
	q.front = front
	q.passes++
	if len(front)+len(q.pipelines) == len(q.shapes) {
		return
	}
	q.reasonsChanged = true
	for _, l := range q.lanes {
		l.limit = w.overLimit(&l.root.after(nil).first.group)
	}
}

// reopen marks the shapes of pipelines for evaluation after capacity was released, and returns the nodes that gained capacity.
//
// A group that did not fit before can fit now only in these cases:
//   - It was blocked by a limit.
//   - It depends on other slices of its run.
//   - At least one of its slices fits on a node that has gained capacity.
//
// The previous search ruled out all other combinations of nodes and slices, unless it ran out of budget.
func (q *Queue) reopen(w *workingState) []*node {
	if len(q.released)+len(q.held)+q.backfillShapes == 0 {
		return nil
	}
	runs, nodes := map[string]bool{}, make([]*node, 0, len(q.released)+len(q.held))
	for _, p := range q.released {
		nodes = append(nodes, w.st.nodes[p.node])
		if !p.job {
			runs[p.run] = true
		}
	}
	for _, n := range q.held {
		nodes = append(nodes, w.st.nodes[n.Name])
	}
	q.released = q.released[:0]
	for l := range q.pipelines {
		if _, open := q.open[l]; open {
			continue
		}
		first, _ := l.groups.Min()
		l.partialReopen = !(l.gaveUp || l.unplaced.limited || l.dependent && runs[first.group.Run])
		q.open[l] = struct{}{}
	}
	nodes = slices.DeleteFunc(nodes, func(n *node) bool { return n == nil || n.Excluded != "" })
	slices.SortFunc(nodes, func(a, b *node) int { return a.position - b.position })
	return slices.Compact(nodes)
}

// options returns the placement options for re-evaluating a group after capacity was released on nodes.
//
// A group with one slice can only fit on one of those nodes, so its search is restricted to them. A group with
// several slices may also use nodes that always had capacity, so its search is unrestricted. The search is also
// unrestricted if nodes has many elements. An unrestricted search would then try the least loaded nodes first, and a
// restricted search might choose a different node.
func (l *shapeQueue) options(g *Group, nodes []*node) placeOptions {
	if l.partialReopen && len(g.Slices) == 1 && len(nodes) <= maxLinearScan {
		return placeOptions{onlyNodes: nodes, quiet: true}
	}
	return placeOptions{quiet: l.partialReopen}
}

// anySliceFits reports whether at least one of g's slices, taken alone, fits on one of the nodes.
func (w *workingState) anySliceFits(g *Group, nodes []*node) bool {
	for i := range g.Slices {
		s := &g.Slices[i]
		if i > 0 && s.Needs == g.Slices[i-1].Needs && slices.Equal(s.Labels, g.Slices[i-1].Labels) {
			continue
		}
		for _, n := range nodes {
			if s.Needs.FirstShortfall(w.free(n)) != "" {
				continue
			}
			if _, blocked := staticObstacle(n, s.Labels); !blocked {
				return true
			}
		}
	}
	return false
}
