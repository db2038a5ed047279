package rules

import (
	"cmp"
	"math"
	"math/bits"
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/logical"
)

// OrderJoins chooses the order of the joins with the lowest estimated cost.
//
//	customers JOIN orders JOIN (regions WHERE name = …)
//	→ orders JOIN (customers JOIN (regions WHERE name = …))
const OrderJoins Rule = "order joins"

// joinTree is an order in which some leaves of a graph can be joined. The right side of each join is held in memory.
type joinTree struct {
	left, right *joinTree // nil for a leaf
	leaf        int
	dependent   *logical.Join // see joinLeaf
	fanOut      float64       // of dependent
	has         []bool        // by leaf
	rows, cost  float64
}

// The cost of a join for each row, relative to that of looking up a key in a small table.
const (
	buildCost  = 5
	outputCost = 1
	// A lookup in a table with more than cachedRows rows misses the CPU's cache.
	uncachedProbeCost = 2
	cachedRows        = 200_000
)

// maxExhaustive is the number of trees whose orders are all compared, which takes 3^n steps.
const maxExhaustive = 9

func (k *keyClass) columnIn(t *joinTree) *logical.Column {
	for i, leaf := range k.leaves {
		if t.has[leaf] {
			return k.columns[i]
		}
	}
	return nil
}

func (t *joinTree) hasAll(leaves []int) bool {
	return !slices.ContainsFunc(leaves, func(leaf int) bool { return !t.has[leaf] })
}

// appliesAt reports whether the join of two trees is the first at which a predicate can be tested.
func (p *predicate) appliesAt(left, right *joinTree) bool {
	for _, leaf := range p.leaves {
		if !left.has[leaf] && !right.has[leaf] {
			return false
		}
	}
	return !left.hasAll(p.leaves) && (right.dependent != nil || !right.hasAll(p.leaves))
}

// isKeyAt reports whether a predicate that applies at the join of two trees is a key of that join. a.x + b.y = c.z is a
// key only if a and b are in one tree and c is in the other.
func (p *predicate) isKeyAt(left, right *joinTree) bool {
	a, b := p.sides[0], p.sides[1]
	return p.isKey || len(a) > 0 && (left.hasAll(a) && right.hasAll(b) || left.hasAll(b) && right.hasAll(a))
}

func (g *joinGraph) leafTrees() (trees []*joinTree) {
	for i, leaf := range g.leaves {
		t := &joinTree{leaf: i, dependent: leaf.dependent, has: make([]bool, len(g.leaves))}
		t.has[i], trees = true, append(trees, t)
	}
	return trees
}

func joinTrees(left, right *joinTree, rows, cost float64) *joinTree {
	t := &joinTree{left: left, right: right, has: slices.Clone(left.has), rows: rows, cost: cost}
	for i, has := range right.has {
		t.has[i] = t.has[i] || has
	}
	return t
}

func (g *joinGraph) canJoin(left, right *joinTree) bool {
	return left.dependent == nil && (right.dependent == nil || left.hasAll(g.leaves[right.leaf].needs))
}

// connected reports whether a condition relates two trees.
func (g *joinGraph) connected(left, right *joinTree) bool {
	return right.dependent != nil ||
		slices.ContainsFunc(g.keys, func(k *keyClass) bool { return k.columnIn(left) != nil && k.columnIn(right) != nil }) ||
		slices.ContainsFunc(g.predicates, func(p *predicate) bool { return p.appliesAt(left, right) })
}

// writtenOrder joins the leaves to the first unbounded one, as nearly in their written order as the conditions allow.
// A stream must get the same steps each time it is compiled, because checkpoints hold their state.
func (g *joinGraph) writtenOrder() *joinTree {
	trees := g.leafTrees()
	take := func(i int) *joinTree {
		t := trees[max(i, 0)]
		trees = slices.DeleteFunc(trees, func(other *joinTree) bool { return other == t })
		return t
	}
	all := take(slices.IndexFunc(trees, func(t *joinTree) bool { return t.dependent == nil && logical.IsUnbounded(g.leaves[t.leaf].rel) }))
	for len(trees) > 0 {
		all = joinTrees(all, take(slices.IndexFunc(trees, func(t *joinTree) bool { return g.canJoin(all, t) && g.connected(all, t) })), 0, 0)
	}
	return all
}

// cheapestOrder returns the order with the lowest estimated cost. The written order only breaks ties.
func (g *joinGraph) cheapestOrder() *joinTree {
	trees := g.leafTrees()
	for _, t := range trees {
		if t.rows = g.Rows(g.leaves[t.leaf].rel); t.dependent != nil {
			t.fanOut = g.fanOut(t.dependent)
		}
	}
	for i := range g.keys {
		g.keys[i].domain = g.keyDomain(g.keys[i].columns)
	}
	slices.SortStableFunc(trees, func(a, b *joinTree) int { return cmp.Compare(b.rows, a.rows) })
	for len(trees) > maxExhaustive {
		trees = g.joinBestPair(trees)
	}
	// Cross products are considered only if there is no other order. They look cheap when a filter is underestimated.
	if t := g.searchOrders(trees, true); t != nil {
		return t
	}
	return g.searchOrders(trees, false)
}

// searchOrders finds the cheapest order by dynamic programming over the subsets of trees. It returns nil if there is none.
func (g *joinGraph) searchOrders(trees []*joinTree, onlyConnected bool) *joinTree {
	best := make([]*joinTree, 1<<len(trees))
	for set := 1; set < len(best); set++ {
		if set&(set-1) == 0 {
			best[set] = trees[bits.TrailingZeros(uint(set))]
		}
		for subset := (set - 1) & set; subset > 0; subset = (subset - 1) & set {
			left, right := best[set^subset], best[subset]
			if left == nil || right == nil || !g.canJoin(left, right) || onlyConnected && !g.connected(left, right) {
				continue
			}
			if rows, cost := g.estimateJoin(left, right); best[set] == nil || cost < best[set].cost {
				best[set] = joinTrees(left, right, rows, cost)
			}
		}
	}
	return best[len(best)-1]
}

// joinBestPair joins the connected pair that shrinks its larger side the most, or else the two smallest trees.
func (g *joinGraph) joinBestPair(trees []*joinTree) []*joinTree {
	var (
		best       *joinTree
		bestGrowth float64
	)
	consider := func(left, right *joinTree) {
		if left == right || !g.canJoin(left, right) {
			return
		}
		rows, cost := g.estimateJoin(left, right)
		if growth := rows / max(left.rows, right.rows); best == nil || growth < bestGrowth || growth == bestGrowth && cost < best.cost {
			best, bestGrowth = joinTrees(left, right, rows, cost), growth
		}
	}
	treeOf := make([]*joinTree, len(g.leaves))
	for _, t := range trees {
		for leaf, has := range t.has {
			if has {
				treeOf[leaf] = t
			}
		}
	}
	considerNeighbours := func(leaves []int) {
		for i := 1; i < len(leaves); i++ {
			consider(treeOf[leaves[i-1]], treeOf[leaves[i]])
			consider(treeOf[leaves[i]], treeOf[leaves[i-1]])
		}
	}
	for _, k := range g.keys {
		considerNeighbours(k.leaves)
	}
	for _, p := range g.predicates {
		considerNeighbours(p.leaves)
	}
	for i, leaf := range g.leaves {
		if treeOf[i].dependent != nil {
			consider(treeOf[slices.Max(append([]int{0}, leaf.needs...))], treeOf[i])
		}
	}
	if best == nil {
		free := slicesx.Without(trees, func(t *joinTree) bool { return t.dependent != nil })
		slices.SortStableFunc(free, func(a, b *joinTree) int { return cmp.Compare(a.rows, b.rows) })
		consider(free[1], free[0])
	}
	return append(slices.DeleteFunc(trees, func(t *joinTree) bool { return t == best.left || t == best.right }), best)
}

// estimateJoin returns the size of the join of two trees, and its cost including theirs.
func (g *joinGraph) estimateJoin(left, right *joinTree) (rows, cost float64) {
	combinations, limit, share := 1.0, 1.0, 1.0
	for _, k := range g.keys {
		if l, r := k.columnIn(left), k.columnIn(right); l != nil && r != nil {
			combinations, limit = combinations*max(k.domain, g.unmatchedKeys(l, r, right.rows), g.unmatchedKeys(r, l, left.rows)), max(limit, min(k.largestTableIn(left), k.largestTableIn(right)))
		}
	}
	for _, p := range g.predicates {
		switch {
		case !p.appliesAt(left, right):
		case p.isKeyAt(left, right) && right.dependent == nil:
			columns := logical.ColumnsOf(p.Expr)
			combinations, limit = combinations*g.keyDomain(columns), max(limit, smallestTable(columns))
		default:
			share *= guessSelectivity(p.Expr)
		}
	}
	if combinations = min(combinations, limit); math.IsInf(combinations, 1) {
		combinations = min(left.rows, right.rows)
	}
	pairs, held := left.rows*right.rows/combinations, right.rows
	if right.dependent != nil {
		// If the left side is much smaller, only the right rows with its keys are held (see BuildSide).
		pairs, held = left.rows*right.fanOut, min(right.rows, swapFactor*left.rows)
	}
	probes := left.rows
	if held > cachedRows {
		probes *= uncachedProbeCost
	}
	return clampRows(pairs * share), left.cost + right.cost + probes + buildCost*held + outputCost*pairs
}

// largestTableIn returns the size of the largest table of a tree that has the key, or infinity if the key is computed.
func (k *keyClass) largestTableIn(t *joinTree) (rows float64) {
	for i, leaf := range k.leaves {
		if t.has[leaf] {
			rows = max(rows, smallestTable(k.columns[i:i+1]))
		}
	}
	return rows
}
