package eval

import (
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// sharedValue computes a value at most once for each row, and only for the rows in which it is needed.
type sharedValue struct {
	compute Value
	kind    vector.Kind

	scope   Scope // keeps the errors, because one use may ignore them while another does not
	isDone  []bool
	missing []int32
	results merger
}

func (c *Compiler) let(n *expr.Node) Value {
	inner := &Compiler{Fields: c.Fields, Param: c.Param, variables: c.variables}
	last := len(n.Args) - 1
	for _, arg := range n.Args[:last] {
		inner.shared = append(inner.shared, &sharedValue{compute: inner.Value(arg, true), kind: kindOf(arg)})
	}
	result := inner.Value(n.Args[last], true)
	return func(s *Scope, rows []int32) *vector.Vector {
		for _, v := range inner.shared {
			v.begin(s.batch)
		}
		return result(s, rows)
	}
}

func (v *sharedValue) begin(b *vector.Batch) {
	v.scope.Begin(b)
	v.isDone = vector.Grown(v.isDone[:0], b.Len)
	v.results.out.Reset(v.kind, b.Len)
	clear(v.results.out.N)
}

func (v *sharedValue) value(s *Scope, rows []int32) *vector.Vector {
	v.missing = v.missing[:0]
	for _, row := range rows {
		if !v.isDone[row] {
			v.isDone[row] = true
			v.missing = append(v.missing, row)
		}
	}
	if len(v.missing) > 0 {
		v.results.take(v.compute(&v.scope, v.missing), v.missing)
	}
	for _, row := range rows {
		if v.scope.hasFailed(row) {
			s.Fail(row, v.scope.errs[row])
		}
	}
	return &v.results.out
}
