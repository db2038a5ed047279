package sql

import "slices"

// optimizer rewrites a tree to one with the same rows, whose conditions are applied as early as possible and whose joins
// are in a cheap order.
//
// A condition that can fail is not moved below a join, so that it rejects no row that the join would have dropped (see
// mayMove). The exception is an equality between the sides of a join, which must be its key.
type optimizer struct {
	*estimator
	// shared holds the nodes that appear in several places and are computed only once.
	shared map[relation]*sharedResult
}

func (o *optimizer) optimize(r relation) relation {
	walk(r, func(relation) {}) // enforces the limit on its size
	o.findShared(r)
	return o.pushDown(r, nil)
}

// pushDown returns the optimized form of r, filtered by conditions.
func (o *optimizer) pushDown(r relation, conditions []*scalar) relation {
	if s := o.shared[r]; s != nil {
		r = &reuse{s, s.columns}
	}
	return o.pushInto(r, conditions)
}

// pushInto is like pushDown, but ignores whether r itself is shared.
func (o *optimizer) pushInto(r relation, conditions []*scalar) relation {
	switch r := r.(type) {
	case *reuse:
		if s := r.of; !s.optimized {
			o.findShared(s.rel)
			s.optimized, s.rel = true, o.pushInto(s.rel, nil)
		}
	case *filter:
		return o.pushDown(r.in, append(factorAll(r.conditions), conditions...))
	case *derive:
		below, above := partition(rewriteAll(conditions, r.original), func(c *scalar) bool { return !setOf(r.columns).touches(c) })
		return where(&derive{o.pushDown(r.in, below), r.columns, r.values}, above...)
	case *aggregate:
		if needKeys(r.keys) {
			return o.pushInto(r.withKeys(), conditions)
		}
		if w := groupByWindow(r); w != nil && readsChanges(w.in) {
			return o.pushInto(&aggregate{w.withBounds(), r.keys, r.calls, r.at}, conditions)
		} else if w != nil {
			return o.pushInto(w, conditions)
		}
		below, above := partition(conditions, func(c *scalar) bool { return len(r.keys) > 0 && setOf(r.keys).covers(c) })
		a := *r
		a.in = o.pushDown(r.in, below)
		return where(o.preaggregate(&a), above...)
	case *windowAggregate:
		a := *r.aggregate
		a.in = o.pushDown(a.in, nil)
		return where(&windowAggregate{&a, r.window}, conditions...)
	case *subtotals:
		a := *r.aggregate
		a.in = o.pushDown(a.in, nil)
		return where(&subtotals{&a, r.levels}, conditions...)
	case *explode:
		below, above := partition(conditions, setOf(outputs(r.in)).covers)
		return where(r.over(o.pushDown(r.in, below)), above...)
	case *timeWindows:
		r.refuseUngrouped()
	case *window:
		if needKeys(r.keys) {
			return o.pushInto(r.withKeys(), conditions)
		}
		below, above := partition(conditions, setOf(r.keys).covers)
		w := *r
		w.in = o.pushDown(r.in, below)
		w.limitRank(above)
		return where(&w, above...)
	case *order:
		if d := o.deriveAfterLimit(r); d != nil {
			return o.pushInto(d, conditions)
		}
		below, above := partition(conditions, func(*scalar) bool { return r.limit == 0 })
		sorted := *r
		sorted.in = o.pushDown(r.in, below)
		return where(&sorted, above...)
	case *union:
		below, above := partition(conditions, func(*scalar) bool { return true })
		u := &union{sources: r.sources, columns: r.columns, at: r.at}
		for i, in := range r.inputs {
			u.inputs = append(u.inputs, o.pushDown(in, rewriteAll(below, replacing(r.columns, r.sources[i]))))
		}
		return where(u, above...)
	case *join:
		if r.kind == asOfJoin && readsChanges(r) {
			return o.pushInto(r.asRangeJoin(), conditions)
		}
		j := withoutNeedlessNulls(r, conditions)
		if canReorder(j) {
			return o.orderJoins(j, conditions)
		}
		return o.pushIntoFixedJoin(j, conditions)
	}
	return where(r, cheapestFirst(withoutDuplicates(conditions))...)
}

// deriveAfterLimit moves the values that can fail above a limit that does not sort by them, so that the rows beyond the
// limit are not rejected. It returns nil if there are none.
func (o *optimizer) deriveAfterLimit(r *order) *derive {
	if r.limit == 0 {
		return nil
	}
	limited, read := *r, setOf(sortColumns(r.keys))
	late := &derive{in: &limited}
	for in := &limited.in; o.shared[*in] == nil; {
		d, ok := (*in).(*derive)
		if !ok {
			break
		}
		early := &derive{in: d.in}
		for i, c := range d.columns {
			to := early
			if d.values[i].canFail && !read.has[c] {
				to = late
			}
			to.columns, to.values = append(to.columns, c), append(to.values, d.values[i])
		}
		read.add(columnsOf(d.values...)...)
		*in, in = early, &early.in
	}
	if len(late.columns) == 0 {
		return nil
	}
	return late
}

// original is the function for rewrite that replaces the columns that d merely copies.
func (d *derive) original(s *scalar) *scalar {
	if i := slices.Index(d.columns, s.column); i >= 0 && d.values[i].op == opColumn && d.values[i].typ == s.typ {
		return d.values[i]
	}
	return nil
}

// withoutNeedlessNulls simplifies an outer join whose unmatched rows the conditions above it would remove.
func withoutNeedlessNulls(j *join, above []*scalar) *join {
	if j.kind != leftJoin && j.kind != fullJoin {
		return j
	}
	keepsLeft := !slices.ContainsFunc(above, setOf(outputs(j.right)).rejectsNulls)
	keepsRight := j.kind == fullJoin && !slices.ContainsFunc(above, setOf(outputs(j.left)).rejectsNulls)
	switch {
	case keepsLeft && keepsRight:
		return j
	case keepsLeft:
		return &join{leftJoin, j.left, j.right, j.conditions, j.at}
	case keepsRight:
		return &join{leftJoin, j.right, j.left, j.conditions, j.at}
	}
	return &join{innerJoin, j.left, j.right, j.conditions, j.at}
}

// pushIntoFixedJoin optimizes a join that keeps its place among the others.
func (o *optimizer) pushIntoFixedJoin(j *join, conditions []*scalar) relation {
	leftColumns, rightColumns := setOf(outputs(j.left)), setOf(outputs(j.right))
	left, above := partition(conditions, func(c *scalar) bool { return j.kind != fullJoin && leftColumns.covers(c) })
	right, on := partition(j.conditions, func(c *scalar) bool { return j.kind != fullJoin && rightColumns.covers(c) })
	return where(&join{j.kind, o.pushDown(j.left, left), o.pushDown(j.right, right), on, j.at}, above...)
}
