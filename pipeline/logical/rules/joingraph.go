package rules

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// joinGraph is a set of relations that may be joined in any order, and the conditions between them.
type joinGraph struct {
	*Optimizer
	leaves []*joinLeaf // in the written order
	owners map[*logical.Column]int
	keys   []*keyClass
	// predicates are applied as soon as their leaves have been joined, and remaining only after all joins.
	predicates []*predicate
	remaining  []*logical.Expr
	at         int
	// holding has the conditions from which others are inferred for the dependent leaves.
	holding []*logical.Expr
}

// joinLeaf is a relation of the graph.
type joinLeaf struct {
	rel     logical.Relation
	columns *logical.ColumnSet
	// dependent is set for the right side of a left, semi or anti join. Such a leaf can only be added to a tree that
	// has the leaves in needs. The join's left side is not used.
	dependent *logical.Join
	needs     []int
}

// keyClass is a set of columns that must all be equal. Any two of them can be the key of a join, even if the query does
// not compare those two.
type keyClass struct {
	columns []*logical.Column
	leaves  []int // for each column; a leaf has at most one column in a class
	at      int
	domain  float64 // set by cheapestOrder
}

// predicate is any other condition between leaves.
type predicate struct {
	*logical.Expr
	leaves []int
	isKey  bool // It equates a value of one leaf with a value of another.
	// sides holds the leaves that each side reads, if the predicate is an equality of more than two leaves.
	sides [2][]int
}

func canReorder(j *logical.Join) bool {
	return j.Kind == logical.InnerJoin || j.Kind != logical.FullJoin && j.Kind != logical.AsOfJoin && logical.AllMayMove(j.Conditions)
}

// orderJoins optimizes a tree of joins that is filtered by conditions.
func (o *Optimizer) orderJoins(j *logical.Join, conditions []*logical.Expr) logical.Relation {
	g := &joinGraph{Optimizer: o, owners: map[*logical.Column]int{}, at: j.At}
	conditions = append(g.collectJoin(j, conditions), conditions...)
	for i, leaf := range g.leaves {
		for _, c := range leaf.columns.List {
			g.owners[c] = i
		}
	}
	conditions = slices.DeleteFunc(conditions, g.addKey)
	if g.applies(InferFilters) {
		conditions = g.withTransitiveFilters(conditions)
	}
	if g.applies(InferFilters) && !logical.IsUnbounded(j) { // A stream keeps the steps that its checkpoints know.
		g.holding = slices.Clone(conditions)
	}
	for _, leaf := range g.leaves {
		conditions = g.pushIntoLeaf(leaf, conditions)
	}
	for _, c := range conditions {
		p := &predicate{Expr: c, leaves: g.leavesOf(c)}
		if len(p.leaves) == 2 {
			_, _, p.isKey = logical.SidesOf(c, g.leaves[p.leaves[0]].columns)
		} else if len(p.leaves) > 2 && (c.Op == logical.OpEqual || c.Op == logical.OpSame) {
			p.sides = [2][]int{g.leavesOf(c.Args[0]), g.leavesOf(c.Args[1])}
		}
		if logical.MayMove(c) || p.isKey {
			g.predicates = append(g.predicates, p)
		} else {
			g.remaining = append(g.remaining, c)
		}
	}
	if logical.IsUnbounded(j) || !g.applies(OrderJoins) {
		return logical.Where(g.build(g.writtenOrder()), g.remaining...)
	}
	return logical.Where(g.build(g.cheapestOrder()), g.remaining...)
}

// collect adds the leaves of a tree, and returns its conditions from the innermost to the outermost. above holds the
// conditions that its rows must also satisfy.
func (g *joinGraph) collect(r logical.Relation, above []*logical.Expr) []*logical.Expr {
	var own []*logical.Expr
	below := r
	for f, ok := below.(*logical.Filter); ok && g.shared[below] == nil; f, ok = below.(*logical.Filter) {
		own, below = append(g.factors(f.Conditions), own...), f.In
	}
	if j, ok := below.(*logical.Join); ok && g.shared[j] == nil && logical.AllMayMove(own) {
		above = slices.Concat(own, above)
		if j = g.withoutNeedlessNulls(j, above); canReorder(j) {
			return append(g.collectJoin(j, above), own...)
		}
	}
	g.leaves = append(g.leaves, &joinLeaf{rel: r, columns: logical.SetOf(logical.Outputs(r))})
	return nil
}

func (g *joinGraph) collectJoin(j *logical.Join, above []*logical.Expr) []*logical.Expr {
	if j.Kind == logical.InnerJoin {
		own := g.factors(j.Conditions)
		above = slices.Concat(own, above)
		return slices.Concat(g.collect(j.Left, above), g.collect(j.Right, above), own)
	}
	conditions := g.collect(j.Left, above)
	leaf := &joinLeaf{rel: j.Right, columns: logical.SetOf(), dependent: j}
	if !j.Kind.OnlyFilters() {
		leaf.columns.Add(logical.Outputs(j.Right)...)
	}
	g.leaves = append(g.leaves, leaf)
	return conditions
}

func (g *joinGraph) leavesOf(c *logical.Expr) (leaves []int) {
	for _, column := range logical.ColumnsOf(c) {
		leaves = append(leaves, g.owners[column])
	}
	slices.Sort(leaves)
	return slices.Compact(leaves)
}

// addKey adds a condition to the key classes if it equates two columns, and reports whether it did.
func (g *joinGraph) addKey(c *logical.Expr) bool {
	if c.Op != logical.OpEqual || c.Args[0].Op != logical.OpColumn || c.Args[1].Op != logical.OpColumn {
		return false
	}
	// Equality is not transitive across conversions, and equal floats, such as 0 and -0, can differ.
	if l, r := c.Args[0].Type, c.Args[1].Type; l.Kind == types.FloatKind || l != r && (!logical.IsInteger(l) || !logical.IsInteger(r)) {
		return false
	}
	var sides [2]*keyClass
	for i, a := range c.Args {
		owner := g.owners[a.Column]
		if g.leaves[owner].dependent != nil {
			return false
		}
		if sides[i] = g.classOf(a.Column); sides[i] == nil {
			sides[i] = &keyClass{columns: []*logical.Column{a.Column}, leaves: []int{owner}, at: c.At}
		}
	}
	if sides[0] == sides[1] {
		return true
	}
	if slices.ContainsFunc(sides[0].leaves, func(leaf int) bool { return slices.Contains(sides[1].leaves, leaf) }) {
		return false
	}
	g.keys = slices.DeleteFunc(g.keys, func(k *keyClass) bool { return k == sides[0] || k == sides[1] })
	g.keys = append(g.keys, &keyClass{columns: slices.Concat(sides[0].columns, sides[1].columns), leaves: slices.Concat(sides[0].leaves, sides[1].leaves), at: c.At})
	return true
}

func (g *joinGraph) classOf(c *logical.Column) *keyClass {
	for _, k := range g.keys {
		if slices.Contains(k.columns, c) {
			return k
		}
	}
	return nil
}

// pushIntoLeaf optimizes a leaf with the conditions that read only its columns, and returns the others.
func (g *joinGraph) pushIntoLeaf(leaf *joinLeaf, conditions []*logical.Expr) []*logical.Expr {
	if j := leaf.dependent; j != nil {
		right := logical.SetOf(logical.Outputs(j.Right))
		own, on := partition(g.factors(j.Conditions), right.Covers)
		leaf.rel = g.pushDown(j.Right, append(own, acrossKeys(on, right, g.holding)...))
		leaf.dependent = &logical.Join{Kind: j.Kind, Left: j.Left, Right: leaf.rel, Conditions: on, At: j.At}
		for _, c := range logical.ColumnsOf(on...) {
			if !right.Has[c] {
				leaf.needs = append(leaf.needs, g.owners[c])
			}
		}
		return conditions
	}
	own, others := partition(conditions, leaf.columns.Covers)
	for _, c := range others {
		if weaker := implied(c, leaf.columns); weaker != nil && g.applies(InferFilters) && !weaker.CanFail && !leaf.columns.Covers(c) {
			own = append(own, weaker)
		}
	}
	leaf.rel = g.pushDown(leaf.rel, own)
	return others
}

// build returns the relation for a tree of leaves.
func (g *joinGraph) build(t *joinTree) logical.Relation {
	if t.left == nil {
		return g.leaves[t.leaf].rel
	}
	var conditions, above []*logical.Expr
	for _, k := range g.keys {
		if l, r := k.columnIn(t.left), k.columnIn(t.right); l != nil && r != nil {
			conditions = append(conditions, logical.Combine(k.at, "=", types.Boolean, logical.ColumnRef(l, k.at), logical.ColumnRef(r, k.at)).With(logical.OpEqual))
		}
	}
	for _, p := range g.predicates {
		if p.appliesAt(t.left, t.right) {
			conditions = append(conditions, p.Expr)
		}
	}
	j := &logical.Join{Kind: logical.InnerJoin, Left: g.build(t.left), Right: g.build(t.right), Conditions: conditions, At: g.at}
	if d := t.right.dependent; d != nil {
		j.Kind, j.Conditions, j.At, above = d.Kind, d.Conditions, d.At, conditions
	}
	if t.rows > 0 && j.Kind.OnlyFilters() {
		j.Right = g.distinctCandidates(j)
	}
	if t.rows > 0 && g.applies(RestrictGroups) { // The order of a stream's joins does not depend on estimates.
		j.Left, j.Right = g.restrictGroups(j.Left, j.Right, j.Conditions)
		if j.Kind == logical.InnerJoin {
			j.Right, j.Left = g.restrictGroups(j.Right, j.Left, j.Conditions)
		}
	}
	result := logical.Where(j, above...)
	g.sizes[result] = t.rows
	return result
}
