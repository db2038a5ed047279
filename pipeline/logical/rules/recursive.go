package rules

import (
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// The rewrites in this file cannot be disabled. Without them, a recursive query may not end, or may take quadratic time.

// workingRows is the assumed size of a working table.
const workingRows = 100

// optimizeRecursive optimizes both inputs. No condition moves into them, because a row that it drops may lead to others.
func (o *Optimizer) optimizeRecursive(r *logical.Recursive) logical.Relation {
	out := *r
	out.Inputs = []logical.Relation{o.pushDown(r.Inputs[0], nil), o.pushDown(r.Inputs[1], nil)}
	return &out
}

// limitRecursion returns r with a limit on the recursion that each of its rows comes from, or r itself if there is none.
func limitRecursion(r logical.Relation, limit int64) logical.Relation {
	switch r := r.(type) {
	case *logical.Recursive:
		out := *r
		out.Limit = limit
		return &out
	case *logical.Derive:
		in := limitRecursion(r.In, limit)
		if in != r.In && !slices.ContainsFunc(r.Values, func(v *logical.Expr) bool { return v.CanFail }) {
			return &logical.Derive{In: in, Columns: r.Columns, Values: r.Values}
		}
	}
	return r
}

// withConstantRight puts the side of an inner join that is the same in each iteration on the right, where it is indexed
// only once.
func withConstantRight(j *logical.Join) *logical.Join {
	if j.Kind != logical.InnerJoin || logical.Iterates(j.Left) {
		return j
	}
	swapped := *j
	swapped.Left, swapped.Right = j.Right, j.Left
	return &swapped
}
