package sql

import "slices"

// sharedResult is a relation that is computed once and read in several places. It reads no column of an enclosing query.
type sharedResult struct {
	rel       relation
	columns   []*column
	optimized bool
}

// reuse reads a shared result, and has one column for each of the result's. It is a leaf, so no condition of one reader
// can move into the result.
type reuse struct {
	of      *sharedResult
	columns []*column
}

func (*reuse) isRelation() {}

// worthSharing reports whether a relation should be computed once instead of once for each reader. A plain filter of a
// table is repeated, so that each reader can add its own conditions. Anything that can reject a row is shared, so that
// the row is rejected only once.
func worthSharing(r relation) bool {
	switch r.(type) {
	case *scan, *series, *reuse, *timeWindows:
		return false
	case *filter, *derive, *union:
		return slices.ContainsFunc(expressions(r), func(s *scalar) bool { return s.canFail }) || slices.ContainsFunc(inputs(r), worthSharing)
	}
	return true
}

// findShared records the nodes of a tree that have several parents, such as the outer side of a correlated subquery.
func (o *optimizer) findShared(root relation) {
	parents := map[relation]int{}
	var visit func(relation)
	visit = func(r relation) {
		switch parents[r]++; {
		case parents[r] == 1:
			for _, in := range inputs(r) {
				visit(in)
			}
		case o.shared[r] == nil && worthSharing(r):
			o.shared[r] = &sharedResult{rel: r, columns: setOf(outputs(r)).list}
		}
	}
	visit(root)
}

// reader returns a reader of s with columns of its own, and the function for rewrite that changes to those columns.
func (s *sharedResult) reader() (*reuse, func(*scalar) *scalar) {
	r := &reuse{of: s}
	for _, c := range s.columns {
		r.columns = append(r.columns, new(*c))
	}
	return r, replacing(s.columns, r.columns)
}

// withUse describes the uses of a WITH query.
type withUse struct {
	count  int
	result *sharedResult // set once the query is known to be shared
	query  query
}

// withTable binds a reference to a WITH query. That a query is shared becomes known only at its second reference, so
// the statement must then be bound again.
func (b *binder) withTable(at offset, w *withQuery) query {
	if w.isSelf {
		refuse(at, "write the iteration as a Go step", "a recursive query")
	}
	use := b.withUses[w.CommonTable]
	if use == nil {
		use = &withUse{}
		b.withUses[w.CommonTable] = use
	}
	if use.result == nil {
		q := renamed(w.Pos(), b.query(w.Query, w.scope, w.earlier), w.Columns)
		if use.count++; !b.repeated[w.CommonTable] && use.count < 2 || len(freeColumns(q.rel)) > 0 || !worthSharing(q.rel) {
			return q
		}
		columns := setOf()
		for _, o := range q.outputs {
			columns.add(o.column)
		}
		use.query, use.result = q, &sharedResult{rel: q.rel, columns: columns.list}
		b.repeated[w.CommonTable] = true
	}
	r, _ := use.result.reader()
	q := query{rel: r, outputs: slices.Clone(use.query.outputs)}
	for i, o := range q.outputs {
		q.outputs[i].column = r.columns[slices.Index(r.of.columns, o.column)]
	}
	return q
}

// restrictGroups makes an aggregate on one side of a join compute only the groups that the other side has keys for, if
// those are few. This is the usual shape of a correlated subquery. It returns the two sides.
func (o *optimizer) restrictGroups(selective, grouped relation, conditions []*scalar) (_, _ relation) {
	const minRows, maxShare = 50_000, 0.25
	switch r := grouped.(type) {
	case *filter:
		selective, in := o.restrictGroups(selective, r.in, conditions)
		return selective, &filter{in, r.conditions}
	case *derive:
		selective, in := o.restrictGroups(selective, r.in, conditions)
		return selective, &derive{in, r.columns, r.values}
	case *aggregate:
		available := setOf(outputs(selective))
		keys, _ := partition(conditions, func(c *scalar) bool {
			_, other, isKey := sidesOf(c, setOf(r.keys))
			return isKey && !c.canFail && available.covers(other)
		})
		if len(keys) == 0 || o.rows(r.in) < max(minRows, o.rows(selective)/maxShare) || o.fanOut(&join{semiJoin, r.in, selective, keys, r.at}) > maxShare {
			break
		}
		s := &sharedResult{selective, available.list, true}
		copied, toCopy := s.reader()
		restricted := *r
		restricted.in = o.semiJoinEarly(&join{semiJoin, r.in, copied, rewriteAll(keys, toCopy), r.at})
		return &reuse{s, s.columns}, &restricted
	}
	return selective, grouped
}

// semiJoinEarly optimizes a semi join, after moving it below the computed columns that it does not read.
func (o *optimizer) semiJoinEarly(j *join) relation {
	if d, ok := j.left.(*derive); ok {
		if conditions := rewriteAll(j.conditions, d.original); !setOf(d.columns).touches(conditions...) {
			return &derive{o.semiJoinEarly(&join{j.kind, d.in, j.right, conditions, j.at}), d.columns, d.values}
		}
	}
	return o.pushDown(j, nil)
}
