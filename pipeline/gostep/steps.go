package gostep

import (
	"cmp"
	"errors"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/join"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// step is an operator that calls user code. It needs every input column, because the code may read any of them.
type step struct {
	*operator.Setup
	receiver
	use    []bool
	worker func() operator.Push
	// received holds the fields that the code gets, if that is only a part of the input.
	received []plan.Field
}

// Use implements operator.Operator.
func (s *step) Use(out []bool) [][]bool {
	s.use = out
	return [][]bool{operator.AllColumns(s.In(0))}
}

// Worker implements operator.Operator.
func (s *step) Worker(int, int) operator.Push {
	received := s.received
	if received == nil {
		received = s.In(0)
	}
	return withoutInfinities(infinitiesAmong(s.In(0), received), s.worker())
}

// results holds the rows that one worker's calls produced from a batch.
type results[Out any] struct {
	layout    layout[Out]
	rows      []Out
	inputRows []int32 // index of the input row for each output row
	failed    []rowFailure
	batch     vector.Batch
}

type rowFailure struct {
	row int
	err error
}

func (r *results[Out]) begin() {
	r.rows, r.inputRows, r.failed = r.rows[:0], r.inputRows[:0], r.failed[:0]
}

// add appends a zero output row that originates from the given input row, and returns a pointer to it.
func (r *results[Out]) add(row int) *Out {
	var zero Out
	r.rows, r.inputRows = append(r.rows, zero), append(r.inputRows, int32(row))
	return &r.rows[len(r.rows)-1]
}

// fail rejects an input row and truncates the output to keep rows.
func (r *results[Out]) fail(row, keep int, err error) {
	r.rows, r.inputRows, r.failed = r.rows[:keep], r.inputRows[:keep], append(r.failed, rowFailure{row, err})
}

func (r *results[Out]) emit(in *vector.Batch, use []bool, out operator.Output) error {
	for _, f := range r.failed {
		if err := out.Reject(in, f.row, f.err); err != nil {
			return err
		}
	}
	if len(r.rows) == 0 {
		return nil
	}
	r.batch.ResetFromRows(in, r.inputRows, len(use))
	r.layout.columns(&r.batch, r.rows, use)
	return out.Emit(&r.batch)
}

// bindPerRow binds a step that is called once per row and appends its own results.
func bindPerRow[In, Out any](call func(ctx *sdk.Context, row *In, at int, r *results[Out]) error) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		inLayout, err := layoutOf[In](s.In(0))
		outLayout, outErr := layoutOf[Out](s.Out())
		op := &step{Setup: s}
		op.worker = func() operator.Push {
			var (
				rows []In
				at   operator.Progress
			)
			r, collector := &results[Out]{layout: outLayout}, newAnnotationCollector(s, &at)
			return func(in *vector.Batch, out operator.Output) error {
				rows, at.Batch, collector.pending = inLayout.structs(rows, in), in, collector.pending[:0]
				r.begin()
				out.Track(&at)
				for i := range rows {
					at.Begin(i)
					rowCount, annotationCount := len(r.rows), len(collector.pending)
					var err error
					if s.Block.Step.Retry == nil {
						err = call(collector.ctx, &rows[i], i, r)
					} else {
						err = withRetry(s, out, func() error {
							r.rows, r.inputRows, collector.pending = r.rows[:rowCount], r.inputRows[:rowCount], collector.pending[:annotationCount]
							row := rows[i]
							return call(collector.ctx, &row, i, r)
						})
					}
					if err != nil {
						r.fail(i, rowCount, err)
						collector.pending = collector.pending[:annotationCount]
					}
				}
				out.Track(nil)
				if s.Block.Annotates != nil {
					if err := out.Annotate(in.From, collector.pending); err != nil {
						return err
					}
				}
				return r.emit(in, op.use, out)
			}
		}
		return op, errors.Join(err, outErr)
	}
}

// Map binds a step that produces one output row per input row. fn receives a zero Out. If fn returns an error, the
// row is rejected.
func Map[In, Out any](fn func(*sdk.Context, *In, *Out) error) operator.Bind {
	return bindPerRow(func(ctx *sdk.Context, row *In, rowIndex int, r *results[Out]) error {
		return fn(ctx, row, r.add(rowIndex))
	})
}

// FlatMap binds a step that produces any number of output rows per input row. If fn returns an error, the rows that
// it emitted for that input row are discarded.
func FlatMap[In, Out any](fn func(*sdk.Context, *In, func(Out)) error) operator.Bind {
	return bindPerRow(func(ctx *sdk.Context, row *In, rowIndex int, r *results[Out]) error {
		return fn(ctx, row, func(outRow Out) { *r.add(rowIndex) = outRow })
	})
}

// Filter binds a step that keeps the rows for which fn returns true.
func Filter[T any](fn func(*sdk.Context, *T) bool) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		fields := s.Plan.Schemas[cmp.Or(s.Block.Step.Row, s.Block.In[0])].Fields
		inLayout, err := layoutOf[T](fields)
		projection := operator.Project(s.In(0), fields)
		op := &step{Setup: s, received: fields}
		op.worker = func() operator.Push {
			var (
				rows                []T
				progress            operator.Progress
				keep                []int32
				projected, filtered vector.Batch
			)
			return func(in *vector.Batch, out operator.Output) error {
				projection.Apply(&projected, in)
				rows, keep, progress.Batch = inLayout.structs(rows, &projected), keep[:0], in
				out.Track(&progress)
				for i := range rows {
					progress.Begin(i)
					if fn(s.Ctx, &rows[i]) {
						keep = append(keep, int32(i))
					}
				}
				out.Track(nil)
				return out.Emit(filtered.Keep(in, keep, op.use))
			}
		}
		return op, err
	}
}

// joinStep is a join whose output rows are built by a Go function.
type joinStep struct {
	*join.Join
	receiver
	use []bool
}

// Use implements operator.Operator.
func (j *joinStep) Use(out []bool) [][]bool {
	j.use = out
	return j.Join.Use(out)
}

// Join binds a step that builds one row from each joined pair. The right row is nil if the left row has no match.
func Join[Left, Right, Out any](fn func(*sdk.Context, *Left, *Right, *Out) error) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		j, err := join.New(s)
		if err != nil {
			return nil, err
		}
		left, e1 := layoutOf[Left](s.In(0))
		right, e2 := layoutOf[Right](s.In(1))
		outLayout, e3 := layoutOf[Out](s.Out())
		leftInfinities, rightInfinities := infinitiesAmong(s.In(0), s.In(0)), infinitiesAmong(s.In(1), s.In(1))
		op := &joinStep{Join: j}
		j.Combine = func() join.Combine {
			var (
				leftBatch, rightBatch vector.Batch
				matchedRows           []int32
				lefts                 []Left
				rights                []Right
			)
			r := &results[Out]{layout: outLayout}
			return func(progress *operator.Progress, rows []int32, side *vector.Batch, partners []int32, out operator.Output) error {
				leftBatch.Pick(progress.Batch, rows, nil)
				lefts = left.structs(lefts, &leftBatch)
				matchedRows = slices.DeleteFunc(append(matchedRows[:0], partners...), func(row int32) bool { return row < 0 })
				rightBatch.Pick(side, matchedRows, nil)
				rights = right.structs(rights, &rightBatch)
				leftFailures, rightFailures := leftInfinities.Find(&leftBatch), rightInfinities.Find(&rightBatch)
				r.begin()
				out.Track(progress)
				for i, unusedRights := 0, rights; i < len(lefts); i++ {
					var partner *Right
					err := failureOf(leftFailures, i)
					if partners[i] >= 0 {
						err = cmp.Or(err, failureOf(rightFailures, len(rights)-len(unusedRights)))
						partner, unusedRights = &unusedRights[0], unusedRights[1:]
					}
					progress.Row = int(rows[i])
					outRow := r.add(progress.Row)
					if err == nil {
						err = withRetry(s, out, func() error { return fn(s.Ctx, &lefts[i], partner, outRow) })
					}
					if err != nil {
						r.fail(progress.Row, len(r.rows)-1, err)
					}
				}
				out.Track(nil)
				return r.emit(progress.Batch, op.use, out)
			}
		}
		return op, errors.Join(e1, e2, e3)
	}
}

// OrZero returns the matching row of a join, or a zero row if there is no match.
func OrZero[T any](partner *T) (row T) {
	if partner != nil {
		return *partner
	}
	return row
}
