package compile

// groups are the sets of blocks that become slices, while blocks are fused. Blocks are numbers
// here, their places in the scenario.
type groups struct {
	number map[*block]int
	root   []int   // towards the block that stands for the group: its first
	into   [][]int // by group: the blocks that links into it come from
	seen   []int   // by group: the last search that came by
	search int
}

func newGroups(blocks []*block) *groups {
	g := &groups{number: make(map[*block]int, len(blocks)), root: make([]int, len(blocks)), into: make([][]int, len(blocks)), seen: make([]int, len(blocks))}
	for i, b := range blocks {
		g.number[b], g.root[i] = i, i
	}
	return g
}

// link notes an edge. One that must stay between slices gets a group of its own in its middle, which makes it a detour.
func (g *groups) link(from, to int, apart bool) {
	if apart {
		middle := len(g.root)
		g.root, g.into, g.seen = append(g.root, middle), append(g.into, []int{from}), append(g.seen, 0)
		from = middle
	}
	g.into[to] = append(g.into[to], from)
}

func (g *groups) find(i int) int {
	for g.root[i] != i {
		g.root[i] = g.root[g.root[i]]
		i = g.root[i]
	}
	return i
}

func (g *groups) join(a, b int) {
	a, b = min(a, b), max(a, b)
	g.root[b] = a
	long, short := g.into[a], g.into[b]
	if len(long) < len(short) {
		long, short = short, long
	}
	g.into[a], g.into[b] = append(long, short...), nil
}

// detour reports whether a path from group a to group b passes through a third group.
//
// It looks from b upward: most blocks read one stream, so it mostly ends at once, where a
// search from a would follow every reader of a.
func (g *groups) detour(a, b int) bool {
	g.search++
	todo := []int{b}
	for len(todo) > 0 {
		at := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		outside := g.into[at][:0]
		for _, from := range g.into[at] {
			if g.find(from) != at { // what is inside of a group stays there: it is looked at once
				outside = append(outside, from)
			}
		}
		g.into[at] = outside
		for _, from := range outside {
			switch from = g.find(from); {
			case from == a && at != b:
				return true
			case from != a && g.seen[from] != g.search:
				g.seen[from] = g.search
				todo = append(todo, from)
			}
		}
	}
	return false
}
