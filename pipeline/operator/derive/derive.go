// Package derive implements the derive step.
package derive

import (
	"slices"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
)

func bind(s *operator.Setup) (operator.Operator, error) {
	in, out := s.In(0), s.Out()
	op := &operator.Compute{Projection: operator.Project(in, out)}
	for _, e := range s.Block.Step.Exprs {
		n, err := s.Value(e.Name, e.Expr, in)
		if err != nil {
			return nil, err
		}
		outputColumns, err := operator.Columns(out, e.Name)
		if err != nil {
			return nil, err
		}
		reads, err := operator.Columns(in, n.Fields()...)
		if err != nil {
			return nil, err
		}
		f := &out[outputColumns[0]]
		if n.Op == expr.OpField && n.Type == f.Type && !n.CanFail(f.Nullable) {
			op.From[outputColumns[0]] = reads[0] // a plain copy need not be loaded
			continue
		}
		written, err := s.Parse(e.Name, e.Expr, in)
		if err != nil {
			return nil, err
		}
		passesNull := f.Nullable && (written.Nullable || s.Plan.UsesSQLNulls(s.Block))
		n.KeepExact()
		op.Columns = append(op.Columns, operator.Computed{
			Column: outputColumns[0], Reads: reads, Expr: written, CanFail: n.CanFail(f.Nullable),
			Value: func() eval.Value {
				c := s.Compiler(in)
				return c.DeferredMember(written, passesNull, c.DeferredByDictionary(n, eval.Fit(c.Value(n, f.Nullable), n, f.Type)))
			},
		})
	}
	slices.SortStableFunc(op.Columns, func(a, b operator.Computed) int { return a.Column - b.Column })
	return op, nil
}
