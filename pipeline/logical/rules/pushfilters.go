package rules

import "github.com/runink/runink/pipeline/logical"

// PushFilters applies each condition as early as possible. One that can fail stays above a join, so that it rejects no
// row that the join would have dropped. The exception is an equality between the sides of a join, which must be its key.
//
//	a JOIN b ON a.k = b.k WHERE a.x > 0
//	→ (a WHERE x > 0) JOIN b ON a.k = b.k
const PushFilters Rule = "push filters"

// pushDown returns the optimized form of r, filtered by conditions.
func (o *Optimizer) pushDown(r logical.Relation, conditions []*logical.Expr) logical.Relation {
	if s := o.shared[r]; s != nil {
		r = &logical.Reuse{Of: s, Columns: s.Columns}
	}
	return o.pushInto(r, conditions)
}

// pushInto is like pushDown, but ignores whether r itself is shared.
func (o *Optimizer) pushInto(r logical.Relation, conditions []*logical.Expr) logical.Relation {
	if simpler := o.expand(r); simpler != nil {
		return o.pushInto(simpler, conditions)
	}
	switch r := r.(type) {
	case *logical.Reuse:
		o.visitShared(r, conditions)
	case *logical.Step:
		return o.pushIntoStep(r, conditions)
	case *logical.Input:
		return o.pushIntoInput(r, conditions)
	case *logical.Opaque:
		out := &logical.Opaque{Columns: r.Columns}
		for _, in := range r.Inputs {
			out.Inputs = append(out.Inputs, o.pushDown(in, nil))
		}
		return logical.Where(out, conditions...)
	case *logical.Filter:
		conditions = append(o.factors(r.Conditions), conditions...)
		if !o.applies(PushFilters) {
			return logical.Where(o.pushDown(r.In, nil), conditions...)
		}
		return o.pushDown(r.In, conditions)
	case *logical.Derive:
		below, above := partition(logical.RewriteAll(conditions, r.Original), func(c *logical.Expr) bool { return !logical.SetOf(r.Columns).Touches(c) })
		return logical.Where(&logical.Derive{In: o.pushDown(r.In, below), Columns: r.Columns, Values: r.Values}, above...)
	case *logical.Aggregate:
		below, above := partition(conditions, func(c *logical.Expr) bool { return len(r.Keys) > 0 && logical.SetOf(r.Keys).Covers(c) })
		a := *r
		a.In = o.pushDown(r.In, below)
		if o.regroup == nil {
			return logical.Where(&a, above...)
		}
		return logical.Where(o.regroup(&a), above...)
	case *logical.WindowAggregate:
		a := *r.Aggregate
		a.In = o.pushDown(a.In, nil)
		return logical.Where(&logical.WindowAggregate{Aggregate: &a, Window: r.Window}, conditions...)
	case *logical.Subtotals:
		a := *r.Aggregate
		a.In = o.pushDown(a.In, nil)
		return logical.Where(&logical.Subtotals{Aggregate: &a, Levels: r.Levels}, conditions...)
	case *logical.Explode:
		below, above := partition(conditions, logical.SetOf(logical.Outputs(r.In)).Covers)
		return logical.Where(r.Over(o.pushDown(r.In, below)), above...)

	case *logical.Window:
		below, above := partition(conditions, logical.SetOf(r.Keys).Covers)
		w := *r
		w.In = o.pushDown(r.In, below)
		o.limitRank(&w, above)
		return logical.Where(&w, above...)
	case *logical.Order:
		if d := o.deriveAfterLimit(r); d != nil {
			return o.pushInto(d, conditions)
		}
		below, above := partition(conditions, func(*logical.Expr) bool { return r.Limit == 0 })
		sorted := *r
		sorted.In = o.pushDown(r.In, below)
		if len(r.Keys) == 0 {
			sorted.In = limitRecursion(sorted.In, r.Limit)
		}
		return logical.Where(&sorted, above...)
	case *logical.Recursive:
		return logical.Where(o.optimizeRecursive(r), conditions...)
	case *logical.Union:
		below, above := partition(conditions, func(*logical.Expr) bool { return true })
		u := &logical.Union{Sources: r.Sources, Columns: r.Columns, At: r.At}
		for i, in := range r.Inputs {
			u.Inputs = append(u.Inputs, o.pushDown(in, logical.RewriteAll(below, logical.Replacing(r.Columns, r.Sources[i]))))
		}
		return logical.Where(u, above...)
	case *logical.Join:
		j := o.withoutNeedlessNulls(r, conditions)
		if o.reorder != nil && canReorder(j) {
			return o.reorder(j, conditions)
		}
		return o.pushIntoFixedJoin(j, conditions)
	}
	return logical.Where(r, o.cheapestFirst(withoutDuplicates(conditions))...)
}

// pushIntoFixedJoin optimizes a join that keeps its place among the others.
func (o *Optimizer) pushIntoFixedJoin(j *logical.Join, conditions []*logical.Expr) logical.Relation {
	leftColumns, rightColumns := logical.SetOf(logical.Outputs(j.Left)), logical.SetOf(logical.Outputs(j.Right))
	left, above := partition(conditions, func(c *logical.Expr) bool { return j.Kind != logical.FullJoin && leftColumns.Covers(c) })
	right, on := partition(o.withNullMatches(j.Conditions), func(c *logical.Expr) bool { return j.Kind != logical.FullJoin && rightColumns.Covers(c) })
	return logical.Where(&logical.Join{Kind: j.Kind, Left: o.pushDown(j.Left, left), Right: o.pushDown(j.Right, right), Conditions: on, At: j.At}, above...)
}

// partition splits conditions into those that may move and satisfy f, and the others.
func partition(conditions []*logical.Expr, f func(*logical.Expr) bool) (moved, kept []*logical.Expr) {
	for _, c := range conditions {
		if logical.MayMove(c) && f(c) {
			moved = append(moved, c)
		} else {
			kept = append(kept, c)
		}
	}
	return moved, kept
}
