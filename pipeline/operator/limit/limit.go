// Package limit implements the limit step.
package limit

import (
	"context"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

type limit struct {
	operator.Ordering
	skip int64 // the number of sorted rows that are still to be dropped
}

func bind(s *operator.Setup) (operator.Operator, error) {
	st := s.Block.Step
	if st.N < 0 || st.Offset < 0 {
		return nil, errs.E(errs.Invalid, "read limit", "n and offset must not be negative, got %d and %d", st.N, st.Offset)
	}
	l := &limit{operator.Ordering{Fields: s.In(0), MaxRows: rowsNeeded(st)}, st.Offset}
	if st.N == 0 {
		l.skip = l.MaxRows
	}
	return l, nil
}

// RowLimit implements operator.Limiter.
func (l *limit) RowLimit() int64 { return l.MaxRows }

// Trace implements operator.Tracer.
func (l *limit) Trace(_, column int) operator.Trace { return l.TraceOrdering(column) }

// Defers implements operator.Deferrer.
func (l *limit) Defers(int) bool { return true }

// Worker implements operator.Operator. Each worker receives its rows in stream order, so it only needs to keep its
// own first rows.
func (l *limit) Worker(number, input int) operator.Push {
	var first, loaded vector.Batch
	push, wanted := l.Ordering.Worker(number, input), l.MaxRows
	return func(in *vector.Batch, out operator.Output) error {
		n := min(wanted, int64(in.Len))
		if n == 0 {
			return nil
		}
		wanted -= n
		return push(loaded.Load(first.Keep(in, vector.Rows(int(n)), nil), nil), out)
	}
}

// Drain implements operator.Holder.
func (l *limit) Drain(ctx context.Context, _ bool) (operator.Results, error) {
	if !l.BeginDrain() {
		return nil, nil
	}
	var emit operator.Push
	if l.skip > 0 {
		emit = l.emitAfterOffset
	}
	return operator.Sorted(ctx, l.Sorter, len(l.Fields), emit)
}

func (l *limit) emitAfterOffset(rows *vector.Batch, out operator.Output) error {
	if err := out.InOrder(); err != nil {
		return err
	}
	n := min(l.skip, int64(rows.Len))
	l.skip -= n
	return out.Emit(new(vector.Batch).Keep(rows, vector.Rows(rows.Len)[n:], nil))
}
