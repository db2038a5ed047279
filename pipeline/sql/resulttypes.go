package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
)

// settle gives an expression that has just been bound the type that the query sees.
func settle(s *logical.Expr) *logical.Expr { return asWritten(asUnsigned(s)) }

// asUnsigned restores the type of a nested value's UBIGINT, which the engine reads as a decimal.
func asUnsigned(s *logical.Expr) *logical.Expr {
	if s.Function() == registry.Part && s.Args[1].Literal == stored.Shape(types.Uint(64)).Type {
		return castByKernel(s.At, s, types.Uint(64))
	}
	return s
}

// withDeclaredTypes gives the results of aggregates, windows and unions their full types.
func withDeclaredTypes(q query) query {
	derived := logical.SetOf()
	logical.Walk(q.rel, func(r logical.Relation) {
		if d, ok := r.(*logical.Derive); ok {
			for i, c := range d.Columns {
				if d.Values[i].Op != logical.OpColumn {
					derived.Add(c)
				}
			}
		}
	})
	declared := &logical.Derive{In: q.rel}
	outputs := slices.Clone(q.outputs)
	for i, o := range outputs {
		t := o.column.Type
		isImplied := t == types.Boolean || t == types.Int64 || t == types.Float64 || t == types.Text || logical.IsSampled(t)
		if o.column.Origin.Table != nil || derived.Has[o.column] || isImplied {
			continue
		}
		value := retyped(logical.ColumnRef(o.column, 0), t)
		outputs[i].column = new(*o.column)
		declared.Columns = append(declared.Columns, outputs[i].column)
		declared.Values = append(declared.Values, value)
	}
	if declared.Columns == nil {
		return q
	}
	return query{rel: declared, outputs: outputs}
}
