package scheduler

import (
	"cmp"
	"fmt"
	"slices"
)

// A job needs no search with backtracking, which could not place a thousand slices anyway. Its slices have a node each and
// differ only in size or in a named node, so it is enough to serve those with a named node first and then the larger ones.

// rank is slices of a job that ask for the same.
type rank struct {
	first, count int // in Group.Slices
	needs        Resources
	labels       []string
}

// ranksOf returns the ranks of a job, in the order in which they choose nodes.
func ranksOf(g *Group) []rank {
	var all []rank
	for i := range g.Slices {
		s := &g.Slices[i]
		if n := len(all); n > 0 && all[n-1].needs == s.Needs && slices.Equal(all[n-1].labels, s.Labels) {
			all[n-1].count++
		} else {
			all = append(all, rank{i, 1, s.Needs, s.Labels})
		}
	}
	slices.SortStableFunc(all, func(a, b rank) int { return cmp.Compare(len(b.labels), len(a.labels)) })
	return all
}

// assign gives each slice a node of its own. offer calls take with the nodes that suit a rank until take returns false.
// If a rank gets too few nodes, it is returned as short, and the slices without a node have nil.
func assign(g *Group, ranks []rank, offer func(i int, take func(*node) bool)) (nodes []*node, short *rank) {
	nodes = make([]*node, len(g.Slices))
	var taken map[*node]bool
	if len(ranks) > 1 {
		taken = map[*node]bool{}
	}
	for i := range ranks {
		r, got := &ranks[i], 0
		offer(i, func(n *node) bool {
			if !taken[n] {
				nodes[r.first+got] = n
				if got++; taken != nil {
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

// bars returns what keeps the slices of a rank off a node at present; false if nothing does.
func (w *work) bars(n *node, g *Group, r *rank, words bool) (Reason, bool) {
	if why, bars := unsuited(n, r.labels); bars {
		return why, true
	}
	if n.splits(g) {
		return Reason{Dimension: NoLink, Wanted: "a link to other nodes", Available: "none"}, true
	}
	return w.noRoom(n, g.Terms, r.needs, Resources{}, words)
}

// placeJob is place for a job.
func (w *work) placeJob(g *Group, o ask) ([]*node, *Unplaced) {
	ranks := ranksOf(g)
	nodes, short := assign(g, ranks, func(i int, take func(*node) bool) {
		w.index.each(ranks[i].labels, ranks[i].needs.MilliCPU, func(n *node) bool {
			_, bars := w.noRoom(n, g.Terms, ranks[i].needs, Resources{}, false)
			return bars || n.splits(g) || take(n)
		})
	})
	switch {
	case short == nil:
		return nodes, nil
	case o.quiet:
		return nil, &Unplaced{}
	}
	out := &Unplaced{Run: g.Run, Region: g.Region}
	kinds := out.collect(w.st.indexed().nodes, []string{g.Slices[short.first].Name}, func(n *node, words bool) (Reason, bool) { return w.bars(n, g, short, words) })
	out.Summary = fmt.Sprintf("the job fits on none of %d nodes", len(w.st.nodes))
	if len(g.Slices) > 1 {
		found := len(slices.DeleteFunc(nodes, func(n *node) bool { return n == nil }))
		out.Summary = fmt.Sprintf("the job needs %d nodes and finds %d", len(g.Slices), found)
	}
	if kinds != "" {
		out.Summary += ": " + kinds
	}
	return nil, out
}
