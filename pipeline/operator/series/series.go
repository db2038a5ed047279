// Package series implements the step that provides the rows of a SQL query without a table. It has no input, and emits
// the numbers from 0 to Step.N-1.
package series

import (
	"context"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// Def defines the series step, which only the compiler can add.
var Def = operator.Def{Name: "series", Bind: bind}

// Step returns a step with n rows.
func Step(n int64) *plan.Step {
	return &plan.Step{Kind: plan.StepKind(Def.Name), N: n, Blocking: true, SQL: true}
}

const batchRows = 2048

// series is a blocking step whose input is always empty, so it has no state to hold or to pass between tasks.
type series struct {
	rows, next int64
	drained    bool
}

var _ operator.Splitter = (*series)(nil)

func bind(s *operator.Setup) (operator.Operator, error) {
	if out := s.Out(); len(s.In(0)) != 1 || len(out) != 1 || out[0].Type != "int64" {
		return nil, errs.E(errs.Invalid, "read series", "expected one column of type int64")
	}
	return &series{rows: s.Block.Step.N}, nil
}

func refuseInput(*vector.Batch) error {
	return errs.E(errs.Invalid, "run series", "the step cannot have an input")
}

func (*series) Use([]bool) [][]bool        { return [][]bool{{false}} }
func (*series) Open(*spill.Account)        {}
func (*series) Seal(context.Context) error { return nil }
func (*series) Close() error               { return nil }
func (*series) Export(operator.Sink)       {}
func (*series) Import(int) operator.Sink   { return refuseInput }
func (*series) Ranges() []vector.SortKey   { return nil }

func (*series) Worker(int, int) operator.Push {
	return func(in *vector.Batch, _ operator.Output) error { return refuseInput(in) }
}

// Drain implements operator.Holder.
func (s *series) Drain(context.Context, bool) (operator.Results, error) {
	if s.drained {
		return nil, nil
	}
	s.drained = true
	return s, nil
}

// Next implements operator.Results.
func (s *series) Next() (operator.Task, error) {
	first, n := s.next, min(s.rows-s.next, batchRows)
	if n <= 0 {
		return nil, io.EOF
	}
	s.next += n
	return func(out operator.Output) error {
		var b vector.Batch
		b.Reset(1, int(n))
		b.Own(0).Count(uint64(first), b.Len)
		out.SetOrigins(&b, uint64(first/batchRows))
		return out.Emit(&b)
	}, nil
}
