package rules

import "github.com/runink/runink/pipeline/logical"

// RestrictGroups computes only the groups that a join will use.
//
//	few JOIN (SELECT k, avg(x) FROM many GROUP BY k) USING (k)
//	→ few JOIN (SELECT k, avg(x) FROM many SEMI JOIN few USING (k) GROUP BY k) USING (k)
const RestrictGroups Rule = "restrict groups"

// restrictGroups makes an aggregate on one side of a join compute only the groups that the other side has keys for, if
// those are few. This is the usual shape of a correlated subquery. It returns the two sides.
func (o *Optimizer) restrictGroups(selective, grouped logical.Relation, conditions []*logical.Expr) (_, _ logical.Relation) {
	const minRows, maxShare = 50_000, 0.25
	switch r := grouped.(type) {
	case *logical.Filter:
		selective, in := o.restrictGroups(selective, r.In, conditions)
		return selective, &logical.Filter{In: in, Conditions: r.Conditions}
	case *logical.Derive:
		selective, in := o.restrictGroups(selective, r.In, conditions)
		return selective, &logical.Derive{In: in, Columns: r.Columns, Values: r.Values}
	case *logical.Aggregate:
		if logical.Iterates(selective) { // The groups would be computed again in each iteration.
			break
		}
		available := logical.SetOf(logical.Outputs(selective))
		keys, _ := partition(conditions, func(c *logical.Expr) bool {
			_, other, isKey := logical.SidesOf(c, logical.SetOf(r.Keys))
			return isKey && !c.CanFail && available.Covers(other)
		})
		if len(keys) == 0 || o.Rows(r.In) < max(minRows, o.Rows(selective)/maxShare) || o.fanOut(&logical.Join{Kind: logical.SemiJoin, Left: r.In, Right: selective, Conditions: keys, At: r.At}) > maxShare {
			break
		}
		s := &logical.SharedResult{Rel: selective, Columns: available.List, Optimized: true}
		copied, toCopy := s.Reader()
		restricted := *r
		restricted.In = o.semiJoinEarly(&logical.Join{Kind: logical.SemiJoin, Left: r.In, Right: copied, Conditions: logical.RewriteAll(keys, toCopy), At: r.At})
		return &logical.Reuse{Of: s, Columns: s.Columns}, &restricted
	}
	return selective, grouped
}

// semiJoinEarly optimizes a semi join, after moving it below the computed columns that it does not read.
func (o *Optimizer) semiJoinEarly(j *logical.Join) logical.Relation {
	if d, ok := j.Left.(*logical.Derive); ok {
		if conditions := logical.RewriteAll(j.Conditions, d.Original); !logical.SetOf(d.Columns).Touches(conditions...) {
			return &logical.Derive{In: o.semiJoinEarly(&logical.Join{Kind: j.Kind, Left: d.In, Right: j.Right, Conditions: conditions, At: j.At}), Columns: d.Columns, Values: d.Values}
		}
	}
	return o.pushDown(j, nil)
}
