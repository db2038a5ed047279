package gostep

import (
	"errors"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Slices binds a step that makes some rows of some rows. Nothing says which of which, so its rows have no record.
func Slices[In, Out any](fn func(*sdk.Context, []In) ([]Out, error)) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		from, err := layoutOf[In](s.In(0))
		to, other := layoutOf[Out](s.Out())
		op, all := &step{Setup: s}, operator.Every(s.Out())
		op.worker = func() operator.Push {
			var (
				rows []In
				made []Out
				at   operator.Progress
				b    vector.Batch
			)
			return func(in *vector.Batch, out operator.Output) error {
				at.Batch = in
				out.Track(&at)
				err := retried(s, out, func() (err error) {
					rows = from.structs(rows, in)
					made, err = fn(s.Ctx, rows)
					return err
				})
				if out.Track(nil); err != nil || len(made) == 0 {
					return failed(err)
				}
				b.Reset(len(all), len(made))
				to.columns(&b, made, all)
				out.Made(&b, out.Position(in.Len))
				return out.Emit(&b)
			}
		}
		return op, errors.Join(err, other)
	}
}

// Batches binds a step that says of each row that it makes which row it comes from.
func Batches[In, Out any](fn func(*sdk.Context, *sdk.Batch[In], *sdk.Batch[Out]) error) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		from, err := layoutOf[In](s.In(0))
		to, other := layoutOf[Out](s.Out())
		op := &step{Setup: s}
		op.worker = func() operator.Push {
			var (
				given sdk.Batch[In]
				made  sdk.Batch[Out]
				at    operator.Progress
			)
			r := &results[Out]{layout: to}
			return func(in *vector.Batch, out operator.Output) error {
				at.Batch = in
				out.Track(&at)
				err := retried(s, out, func() error {
					given.Reset()
					made.Reset()
					given.Source, given.Rows = in.From.Source, from.structs(given.Rows, in)
					for row := range in.Len { // without Len, Pos is free to name the row
						given.Origins = append(given.Origins, sdk.Origin{Offset: in.Origin(row).Offset, Pos: uint32(row)})
					}
					return fn(s.Ctx, &given, &made)
				})
				if out.Track(nil); err != nil {
					return failed(err)
				}
				if err := r.take(in.Len, &made, slices.Concat(given.Rejects, made.Rejects)); err != nil {
					return err
				}
				return r.emit(in, op.use, out)
			}
		}
		return op, errors.Join(err, other)
	}
}

// take makes the results of what a step has made of n rows. A row that it has rejected gives none.
func (r *results[Out]) take(n int, made *sdk.Batch[Out], rejects []sdk.Reject) error {
	foreign := func(o sdk.Origin) bool { return int(o.Pos) >= n }
	if len(made.Origins) != len(made.Rows) || slices.ContainsFunc(made.Origins, foreign) ||
		slices.ContainsFunc(rejects, func(x sdk.Reject) bool { return foreign(x.Origin) }) {
		return errs.E(errs.Invalid, "", "a row of the output does not come from a row of the input").WithHint("add each row with out.Append(in.Origins[i])")
	}
	r.begin()
	rejected := make([]bool, n)
	for _, x := range rejects {
		if row := int(x.Origin.Pos); !rejected[row] {
			rejected[row], r.failed = true, append(r.failed, failure{row, &sdk.RowError{Rule: x.Rule, Field: x.Field, Err: x.Err}})
			if _, names := errors.AsType[*sdk.RowError](x.Err); names || x.Rule+x.Field == "" && x.Err != nil {
				r.failed[len(r.failed)-1].err = x.Err
			}
		}
	}
	for i, o := range made.Origins {
		if !rejected[o.Pos] {
			*r.add(int(o.Pos)) = made.Rows[i]
		}
	}
	return nil
}

// failed is the end of a run for an error that is about no single row.
func failed(err error) error {
	if err == nil {
		return nil
	}
	return errs.E(errs.Invalid, "", "%w", err)
}
