package gostep

import (
	"cmp"
	"errors"
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/join"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// step is an operator whose code reads every column.
type step struct {
	*operator.Setup
	owner
	use    []bool
	worker func() operator.Push
}

// Use implements operator.Operator.
func (s *step) Use(out []bool) [][]bool {
	s.use = out
	return [][]bool{operator.Every(s.In(0))}
}

// Worker implements operator.Operator.
func (s *step) Worker(int, int) operator.Push { return s.worker() }

// results are the rows that one worker's calls have made of a batch.
type results[Out any] struct {
	layout layout[Out]
	rows   []Out
	of     []int32 // the row of the input for each
	failed []failure
	batch  vector.Batch
}

type failure struct {
	row int
	err error
}

func (r *results[Out]) begin() { r.rows, r.of, r.failed = r.rows[:0], r.of[:0], r.failed[:0] }

// add returns a zero row that is made of a row of the input.
func (r *results[Out]) add(row int) *Out {
	var zero Out
	r.rows, r.of = append(r.rows, zero), append(r.of, int32(row))
	return &r.rows[len(r.rows)-1]
}

// fail rejects a row of the input, and takes back all results but the first ones.
func (r *results[Out]) fail(row, keep int, err error) {
	r.rows, r.of, r.failed = r.rows[:keep], r.of[:keep], append(r.failed, failure{row, err})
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
	r.batch.LikeRows(in, r.of, len(use))
	r.layout.columns(&r.batch, r.rows, use)
	return out.Emit(&r.batch)
}

// each binds a step that is called for each row and adds its results itself.
func each[In, Out any](call func(ctx *sdk.Context, row *In, at int, r *results[Out]) error) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		from, err := layoutOf[In](s.In(0))
		to, other := layoutOf[Out](s.Out())
		op := &step{Setup: s}
		op.worker = func() operator.Push {
			var (
				rows []In
				at   operator.Progress
			)
			r, notes := &results[Out]{layout: to}, newAnnotations(s, &at)
			return func(in *vector.Batch, out operator.Output) error {
				rows, at.Batch, notes.remarks = from.structs(rows, in), in, notes.remarks[:0]
				r.begin()
				out.Track(&at)
				for i := range rows {
					at.Row = i
					made, said := len(r.rows), len(notes.remarks)
					var err error
					if s.Block.Step.Retry == nil {
						err = call(notes.ctx, &rows[i], i, r)
					} else {
						err = retried(s, out, func() error {
							r.rows, r.of, notes.remarks = r.rows[:made], r.of[:made], notes.remarks[:said]
							row := rows[i]
							return call(notes.ctx, &row, i, r)
						})
					}
					if err != nil {
						r.fail(i, made, err)
						notes.remarks = notes.remarks[:said]
					}
				}
				out.Track(nil)
				if s.Block.Annotates != nil {
					if err := out.Annotate(in.From, notes.remarks); err != nil {
						return err
					}
				}
				return r.emit(in, op.use, out)
			}
		}
		return op, errors.Join(err, other)
	}
}

// Map binds a step that makes one row of each. fn gets a zero Out, and its error rejects the row.
func Map[In, Out any](fn func(*sdk.Context, *In, *Out) error) operator.Bind {
	return each(func(ctx *sdk.Context, row *In, at int, r *results[Out]) error { return fn(ctx, row, r.add(at)) })
}

// FlatMap binds a step that makes any number of rows of each. An error takes back those of its row.
func FlatMap[In, Out any](fn func(*sdk.Context, *In, func(Out)) error) operator.Bind {
	return each(func(ctx *sdk.Context, row *In, at int, r *results[Out]) error {
		return fn(ctx, row, func(made Out) { *r.add(at) = made })
	})
}

// Filter binds a step that keeps the rows for which fn is true.
func Filter[T any](fn func(*sdk.Context, *T) bool) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		fields := s.Plan.Schemas[cmp.Or(s.Block.Step.Row, s.Block.In[0])].Fields
		from, err := layoutOf[T](fields)
		named := operator.Project(s.In(0), fields)
		op := &step{Setup: s}
		op.worker = func() operator.Push {
			var (
				rows       []T
				at         operator.Progress
				keep       []int32
				read, kept vector.Batch
			)
			return func(in *vector.Batch, out operator.Output) error {
				named.Apply(&read, in)
				rows, keep, at.Batch = from.structs(rows, &read), keep[:0], in
				out.Track(&at)
				for i := range rows {
					if at.Row = i; fn(s.Ctx, &rows[i]) {
						keep = append(keep, int32(i))
					}
				}
				out.Track(nil)
				return out.Emit(kept.Keep(in, keep, op.use))
			}
		}
		return op, err
	}
}

// joining is a join whose output a function makes.
type joining struct {
	*join.Join
	owner
	use []bool
}

// Use implements operator.Operator.
func (j *joining) Use(out []bool) [][]bool {
	j.use = out
	return j.Join.Use(out)
}

// Join binds a step that makes a row of each pair. The right row is nil where there is no partner.
func Join[Left, Right, Out any](fn func(*sdk.Context, *Left, *Right, *Out) error) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		j, err := join.New(s)
		if err != nil {
			return nil, err
		}
		left, e1 := layoutOf[Left](s.In(0))
		right, e2 := layoutOf[Right](s.In(1))
		to, e3 := layoutOf[Out](s.Out())
		op := &joining{Join: j}
		j.Combine = func() join.Combine {
			var (
				picked, whole vector.Batch
				found         []int32
				lefts         []Left
				rights        []Right
			)
			r := &results[Out]{layout: to}
			return func(at *operator.Progress, rows []int32, side *vector.Batch, partners []int32, out operator.Output) error {
				picked.Pick(at.Batch, rows, nil)
				lefts = left.structs(lefts, &picked)
				found = slices.DeleteFunc(append(found[:0], partners...), func(row int32) bool { return row < 0 })
				whole.Pick(side, found, nil)
				rights = right.structs(rights, &whole)
				r.begin()
				out.Track(at)
				for i, next := 0, rights; i < len(lefts); i++ {
					var partner *Right
					if partners[i] >= 0 {
						partner, next = &next[0], next[1:]
					}
					at.Row = int(rows[i])
					made := r.add(at.Row)
					if err := retried(s, out, func() error { return fn(s.Ctx, &lefts[i], partner, made) }); err != nil {
						r.fail(at.Row, len(r.rows)-1, err)
					}
				}
				out.Track(nil)
				return r.emit(at.Batch, op.use, out)
			}
		}
		return op, errors.Join(e1, e2, e3)
	}
}

// OrZero returns the partner of a join, or a zero row if there is none.
func OrZero[T any](partner *T) (row T) {
	if partner != nil {
		return *partner
	}
	return row
}
