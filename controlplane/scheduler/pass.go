package scheduler

import (
	"cmp"
	"container/heap"
	"slices"
)

// Window is how many jobs of one shape the owner of a Queue must add. It may keep further ones outside, and add one for each
// that is placed. So a Pass that has placed all of so many ends there and leaves the rest to the next Pass: otherwise jobs
// of a lower priority would get the room.
const Window = 32

// Pass decides about the groups whose place may have become free, and removes those it
// placed. asked are the groups that were looked at, in order: Place, asked for them on this
// State, answers placed and unplaced. It does not change st.
func (q *Queue) Pass(st *State) (asked []Group, placed []Placement, unplaced []Unplaced) {
	w := newWork(st)
	defer w.close()
	nodes, taken := q.reopen(w), map[*line]int{}
	if len(nodes) > narrow { // about as many will be placed
		asked, placed = make([]Group, 0, 2*len(nodes)), make([]Placement, 0, 2*len(nodes))
	}
	firsts := make(heads, 0, len(q.open))
	for l := range q.open {
		if h, ok := l.head(st); ok {
			firsts = append(firsts, h)
		}
	}
	heap.Init(&firsts)
	for len(firsts) > 0 {
		h := &firsts[0]
		l, g := h.first.in, h.first.group
		if !h.borrows && g.Terms.isJob() && len(st.policy.Borrow) > 0 && w.borrows(&g) {
			h.borrows = true
			heap.Fix(&firsts, 0)
			continue
		}
		var p *Placement
		u := &Unplaced{}
		if !l.near || g.Terms.isJob() && len(nodes) > narrow || w.fitsOneOf(&g, nodes) {
			p, u = w.decide(&g, l.ask(&g, nodes))
		} else if limit := w.overLimit(&g); limit != nil {
			u = limit
		}
		if before := l.kept; g.Terms.isJob() && before.Start > 0 && !before.preempts && !q.aged && len(st.nodes) > exhaustiveNodes {
			g.Before = &before
		}
		switch l.kept = (Plan{}); {
		case u == nil:
			asked, placed = append(asked, g), append(placed, *p)
			q.Remove(g.Run, g.Region)
			if g.Terms.isJob() && l.groups.Len() < Window {
				taken[l]++
			}
			if next, ok := l.head(st); ok {
				*h = next
				heap.Fix(&firsts, 0)
				continue
			}
			if taken[l] == Window && len(firsts) > 1 {
				q.held, q.ending, q.stale = append(nodes, w.held...), w.preempts, true
				return asked, placed, unplaced
			}
		case u.Summary != "":
			asked, unplaced = append(asked, g), append(unplaced, *u)
			q.news = q.news || l.refused == nil || l.refused.Summary != u.Summary
			if l.refused, l.gaveUp = u, u.gaveUp; !u.limited {
				asked = l.plan(w, asked)
			}
		default: // the reasons of the last answer stay
			if l.gaveUp = u.gaveUp; g.Terms.planned() && w.plans < maxPlans {
				g.Stuck = true
				asked = l.plan(w, append(asked, g))
			}
		}
		l.near = false
		delete(q.open, l)
		heap.Pop(&firsts)
	}
	q.held, q.ending, q.stale, q.aged = w.held, w.preempts, false, false
	return asked, placed, unplaced
}

// plan keeps nodes for the first job of a line, which is the last of asked. If that job preempts, so may those behind it: they
// should not wait for one grace time after the other. It returns asked with those jobs added.
func (l *line) plan(w *work, asked []Group) []Group {
	first := &asked[len(asked)-1]
	if l.kept = w.plan(first); !l.kept.preempts {
		return asked
	}
	l.groups.Scan(func(next *waiting) bool {
		g := next.group
		if g.Stuck = true; g.Run == first.Run {
			return true
		}
		asked = append(asked, g)
		return w.plan(&g).preempts
	})
	return asked
}

// reopen opens the lines that what was given back may help, and returns the nodes on which that was.
// A group that found no place finds one now only if a limit kept it, if it is bound to
// slices of its run, or if one of its slices alone fits a node that has more room than it had:
// of all other nodes and slices the search has found out that they do not go together, unless
// it gave up before.
func (q *Queue) reopen(w *work) []*node {
	if len(q.ended)+len(q.held)+q.planned == 0 {
		return nil
	}
	runs, some := map[string]bool{}, make([]*node, 0, len(q.ended)+len(q.held))
	for _, p := range q.ended {
		if some = append(some, w.st.nodes[p.node]); !p.job {
			runs[p.run] = true
		}
	}
	for _, n := range q.held {
		some = append(some, w.st.nodes[n.Name])
	}
	q.ended = q.ended[:0]
	for _, l := range q.shapes {
		if _, open := q.open[l]; open {
			continue
		}
		first, _ := l.groups.Min()
		l.near = !(l.gaveUp || l.refused.limited || l.bound && runs[first.group.Run])
		q.open[l] = struct{}{}
	}
	some = slices.DeleteFunc(some, func(n *node) bool { return n == nil || n.Excluded != "" })
	slices.SortFunc(some, func(a, b *node) int { return a.position - b.position })
	return slices.Compact(some)
}

// ask says where a group can go that is asked for because of what was given back on nodes: there,
// if it has one slice. Of several, some may go where they always could; then any node counts, and
// for so many nodes that a search would look at the least loaded of them first.
func (l *line) ask(g *Group, nodes []*node) ask {
	if l.near && len(g.Slices) == 1 && len(nodes) <= narrow {
		return ask{only: nodes, quiet: true}
	}
	return ask{quiet: l.near}
}

// fitsOneOf reports whether some slice of the group, alone, fits one of the nodes.
func (w *work) fitsOneOf(g *Group, nodes []*node) bool {
	for i := range g.Slices {
		s := &g.Slices[i]
		if i > 0 && s.Needs == g.Slices[i-1].Needs && slices.Equal(s.Labels, g.Slices[i-1].Labels) {
			continue
		}
		for _, n := range nodes {
			if s.Needs.Lacking(w.free(n)) != "" {
				continue
			}
			if _, bars := unsuited(n, s.Labels); !bars {
				return true
			}
		}
	}
	return false
}

// head is the first group of a line, in a heap of them.
type head struct {
	first          *waiting
	borrows        bool
	tier, priority int64
}

func (l *line) head(st *State) (head, bool) {
	first, ok := l.groups.Min()
	if !ok {
		return head{}, false
	}
	p := st.policy.Priority(first.group.Herd, first.group.Terms, st.now-first.at/1e9)
	return head{first: first, tier: p.Tier, priority: p.Sum()}, true
}

type heads []head

func (h heads) Len() int      { return len(h) }
func (h heads) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *heads) Push(x any)   { *h = append(*h, x.(head)) }

func (h heads) Less(i, j int) bool {
	a, b := &h[i], &h[j]
	if c := cmp.Or(b2i(a.borrows)-b2i(b.borrows), cmp.Compare(b.tier, a.tier), cmp.Compare(b.priority, a.priority)); c != 0 {
		return c < 0
	}
	return lessWaiting(a.first, b.first)
}

// Pop implements heap.Interface. Nobody needs the value, so it returns none and saves the allocation.
func (h *heads) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}
