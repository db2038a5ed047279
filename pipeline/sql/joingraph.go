package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
)

// joinGraph is a set of relations that may be joined in any order, and the conditions between them.
type joinGraph struct {
	*optimizer
	leaves []*joinLeaf // in the written order
	owners map[*column]int
	keys   []*keyClass
	// predicates are applied as soon as their leaves have been joined, and remaining only after all joins.
	predicates []*predicate
	remaining  []*scalar
	at         offset
}

// joinLeaf is a relation of the graph.
type joinLeaf struct {
	rel     relation
	columns *columnSet
	// dependent is set for the right side of a left, semi or anti join. Such a leaf can only be added to a tree that
	// has the leaves in needs. The join's left side is not used.
	dependent *join
	needs     []int
}

// keyClass is a set of columns that must all be equal. Any two of them can be the key of a join, even if the query does
// not compare those two.
type keyClass struct {
	columns []*column
	leaves  []int // for each column; a leaf has at most one column in a class
	at      offset
}

// predicate is any other condition between leaves.
type predicate struct {
	*scalar
	leaves []int
	isKey  bool
}

func canReorder(j *join) bool {
	return j.kind == innerJoin || j.kind != fullJoin && j.kind != asOfJoin && allMayMove(j.conditions)
}

// orderJoins optimizes a tree of joins that is filtered by conditions.
func (o *optimizer) orderJoins(j *join, conditions []*scalar) relation {
	g := &joinGraph{optimizer: o, owners: map[*column]int{}, at: j.at}
	conditions = append(g.collectJoin(j, conditions), conditions...)
	for i, leaf := range g.leaves {
		for _, c := range leaf.columns.list {
			g.owners[c] = i
		}
	}
	conditions = g.withTransitiveFilters(slices.DeleteFunc(conditions, g.addKey))
	for _, leaf := range g.leaves {
		conditions = g.pushIntoLeaf(leaf, conditions)
	}
	for _, c := range conditions {
		p := &predicate{scalar: c, leaves: g.leavesOf(c)}
		if len(p.leaves) == 2 {
			_, _, p.isKey = sidesOf(c, g.leaves[p.leaves[0]].columns)
		}
		if mayMove(c) || p.isKey {
			g.predicates = append(g.predicates, p)
		} else {
			g.remaining = append(g.remaining, c)
		}
	}
	if isUnbounded(j) {
		return where(g.build(g.writtenOrder()), g.remaining...)
	}
	return where(g.build(g.cheapestOrder()), g.remaining...)
}

// collect adds the leaves of a tree, and returns its conditions from the innermost to the outermost. above holds the
// conditions that its rows must also satisfy.
func (g *joinGraph) collect(r relation, above []*scalar) []*scalar {
	var own []*scalar
	below := r
	for f, ok := below.(*filter); ok && g.shared[below] == nil; f, ok = below.(*filter) {
		own, below = append(factorAll(f.conditions), own...), f.in
	}
	if j, ok := below.(*join); ok && g.shared[j] == nil && allMayMove(own) {
		above = slices.Concat(own, above)
		if j = withoutNeedlessNulls(j, above); canReorder(j) {
			return append(g.collectJoin(j, above), own...)
		}
	}
	g.leaves = append(g.leaves, &joinLeaf{rel: r, columns: setOf(outputs(r))})
	return nil
}

func (g *joinGraph) collectJoin(j *join, above []*scalar) []*scalar {
	if j.kind == innerJoin {
		own := factorAll(j.conditions)
		above = slices.Concat(own, above)
		return slices.Concat(g.collect(j.left, above), g.collect(j.right, above), own)
	}
	conditions := g.collect(j.left, above)
	leaf := &joinLeaf{rel: j.right, columns: setOf(), dependent: j}
	if !j.kind.onlyFilters() {
		leaf.columns.add(outputs(j.right)...)
	}
	g.leaves = append(g.leaves, leaf)
	return conditions
}

func (g *joinGraph) leavesOf(c *scalar) (leaves []int) {
	for _, column := range columnsOf(c) {
		leaves = append(leaves, g.owners[column])
	}
	slices.Sort(leaves)
	return slices.Compact(leaves)
}

// addKey adds a condition to the key classes if it equates two columns, and reports whether it did.
func (g *joinGraph) addKey(c *scalar) bool {
	if c.op != opEqual || c.args[0].op != opColumn || c.args[1].op != opColumn {
		return false
	}
	// Equality is not transitive across conversions, and equal floats, such as 0 and -0, can differ.
	if l, r := c.args[0].typ, c.args[1].typ; l.Kind == types.FloatKind || l != r && (!isInteger(l) || !isInteger(r)) {
		return false
	}
	var sides [2]*keyClass
	for i, a := range c.args {
		owner := g.owners[a.column]
		if g.leaves[owner].dependent != nil {
			return false
		}
		if sides[i] = g.classOf(a.column); sides[i] == nil {
			sides[i] = &keyClass{[]*column{a.column}, []int{owner}, c.at}
		}
	}
	if sides[0] == sides[1] {
		return true
	}
	if slices.ContainsFunc(sides[0].leaves, func(leaf int) bool { return slices.Contains(sides[1].leaves, leaf) }) {
		return false
	}
	g.keys = slices.DeleteFunc(g.keys, func(k *keyClass) bool { return k == sides[0] || k == sides[1] })
	g.keys = append(g.keys, &keyClass{slices.Concat(sides[0].columns, sides[1].columns), slices.Concat(sides[0].leaves, sides[1].leaves), c.at})
	return true
}

func (g *joinGraph) classOf(c *column) *keyClass {
	for _, k := range g.keys {
		if slices.Contains(k.columns, c) {
			return k
		}
	}
	return nil
}

// withTransitiveFilters adds a copy of each condition on a key for the other columns of the key's class.
func (g *joinGraph) withTransitiveFilters(conditions []*scalar) []*scalar {
	for _, c := range conditions {
		read := columnsOf(c)
		if c.canFail || len(read) != 1 || g.classOf(read[0]) == nil {
			continue
		}
		for _, other := range g.classOf(read[0]).columns {
			if other != read[0] && other.typ == read[0].typ {
				conditions = append(conditions, c.rewrite(replacing(read, []*column{other})))
			}
		}
	}
	return conditions
}

// pushIntoLeaf optimizes a leaf with the conditions that read only its columns, and returns the others.
func (g *joinGraph) pushIntoLeaf(leaf *joinLeaf, conditions []*scalar) []*scalar {
	if j := leaf.dependent; j != nil {
		right := setOf(outputs(j.right))
		own, on := partition(factorAll(j.conditions), right.covers)
		leaf.rel = g.pushDown(j.right, own)
		leaf.dependent = &join{j.kind, j.left, leaf.rel, on, j.at}
		for _, c := range columnsOf(on...) {
			if !right.has[c] {
				leaf.needs = append(leaf.needs, g.owners[c])
			}
		}
		return conditions
	}
	own, others := partition(conditions, leaf.columns.covers)
	for _, c := range others {
		if weaker := implied(c, leaf.columns); weaker != nil && !weaker.canFail && !leaf.columns.covers(c) {
			own = append(own, weaker)
		}
	}
	leaf.rel = g.pushDown(leaf.rel, own)
	return others
}

// build returns the relation for a tree of leaves.
func (g *joinGraph) build(t *joinTree) relation {
	if t.left == nil {
		return g.leaves[t.leaf].rel
	}
	var conditions, above []*scalar
	for _, k := range g.keys {
		if l, r := k.columnIn(t.left), k.columnIn(t.right); l != nil && r != nil {
			conditions = append(conditions, compare(k.at, "=", columnRef(l, k.at), columnRef(r, k.at)))
		}
	}
	for _, p := range g.predicates {
		if p.appliesAt(t.left, t.right) {
			conditions = append(conditions, p.scalar)
		}
	}
	j := &join{innerJoin, g.build(t.left), g.build(t.right), conditions, g.at}
	if d := t.right.dependent; d != nil {
		j.kind, j.conditions, j.at, above = d.kind, d.conditions, d.at, conditions
	}
	if t.rows > 0 { // The order of a stream's joins does not depend on estimates.
		j.left, j.right = g.restrictGroups(j.left, j.right, j.conditions)
		if j.kind == innerJoin {
			j.right, j.left = g.restrictGroups(j.right, j.left, j.conditions)
		}
	}
	result := where(j, above...)
	g.sizes[result] = t.rows
	return result
}
