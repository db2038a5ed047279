// Package filter implements the filter step.
package filter

import (
	"slices"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

type filter struct {
	*operator.Setup
	where       *expr.Node
	usedColumns []bool
}

func bind(s *operator.Setup) (operator.Operator, error) {
	where, err := s.Condition("where", s.Block.Step.Where, s.In(0))
	return &filter{Setup: s, where: where}, err
}

// Use implements operator.Operator.
func (f *filter) Use(out []bool) [][]bool {
	f.usedColumns = out
	in := slices.Clone(out)
	operator.MarkReads(in, f.In(0), f.where)
	return [][]bool{in}
}

// Condition implements operator.Filter.
func (f *filter) Condition() *expr.Node { return f.where }

// IsRowWise implements operator.RowWise.
func (f *filter) IsRowWise() bool { return true }

// Trace implements operator.Tracer.
func (f *filter) Trace(_, column int) operator.Trace {
	return operator.Trace{Outputs: []operator.Copy{{Column: column}}, Exprs: []*expr.Node{f.where}}
}

// Defers implements operator.Deferrer.
func (f *filter) Defers(int) bool { return true }

// Worker implements operator.Operator.
func (f *filter) Worker(int, int) operator.Push {
	var (
		scope    eval.Scope
		filtered vector.Batch
		rows     []int32
	)
	condition := f.Compiler(f.In(0)).Test(f.where)
	evaluate := func(in *vector.Batch) { rows = scope.ValidRows(condition(&scope, scope.Begin(in))) }
	return func(in *vector.Batch, out operator.Output) error {
		return in.InPieces(evaluate, func(in *vector.Batch) error {
			if err := operator.RejectEach(out, in, scope.Errors()); err != nil {
				return err
			}
			return out.Emit(filtered.Keep(in, rows, f.usedColumns))
		})
	}
}
