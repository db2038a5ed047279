package window

import (
	"math"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/vector"
)

// aggregate computes an aggregate over each row's frame.
func (t *task) aggregate(f *function, out *vector.Vector) error {
	call, frames := f.aggregate, t.frames(f.frame)
	switch name := call.Func; {
	case call.Distinct || call.Tuple != nil:
	case name == "count":
		t.count(frames, t.value(call.Arg), out.N)
		return nil
	case name == "sum" || name == "mean":
		return t.sum(f, frames, out)
	case name == "min" || name == "max" || call.PicksRow():
		t.pick(call, frames, out)
		return nil
	case call.IsMoment():
		t.moments(call, frames, out)
		return nil
	case call.By != nil || !overlap(frames):
	case name == "percentile" || name == "percentile_disc":
		t.percentiles(call, frames, out)
		return nil
	case name == "count_distinct":
		countDistinct(frames, t.value(call.Arg), out.N)
		return nil
	}
	return t.reduceEach(f, frames, out)
}

// count counts the values in each frame, or the rows if values is nil.
func (t *task) count(f frames, values *vector.Vector, out []int64) {
	before := vector.Rows(len(out) + 1)
	if values != nil && len(values.Null) > 0 {
		before = append(t.indexes()[:0], 0)
		for i, null := range values.Null {
			before = append(before, before[i]+int32(vector.Bit(!null)))
		}
	}
	clear(out)
	for _, s := range f {
		for i := range out {
			out[i] += int64(before[s.to[i]] - before[s.from[i]])
		}
	}
}

// sum computes a sum or a mean.
func (t *task) sum(f *function, frames frames, out *vector.Vector) error {
	arg, mean := f.reducer.Args()[0], f.name == "mean"
	in, overflow, unit := t.value(arg), false, math.Pow10(arg.Scale)
	t.count(frames, in, out.N) // Each result replaces its count.
	if in.Kind == vector.Float {
		zero := math.Copysign(0, -1) // Adding it changes no float, not even -0.
		monoid[float64]{zero, func(row int32) float64 {
			if in.IsNull(int(row)) {
				return zero
			}
			return in.Float(int(row))
		}, func(x, y float64) float64 { return x + y }}.fold(t, frames, func(row int, sum float64) {
			switch n := out.N[row]; {
			case n == 0:
				out.SetNull(row)
			case mean:
				out.N[row] = vector.FloatWord(sum / float64(n))
			default:
				out.N[row] = vector.FloatWord(sum)
			}
		})
		return nil
	}
	monoid[plan.Wide]{plan.Wide{}, func(row int32) plan.Wide { return in.Wide(int(row)) }, func(x, y plan.Wide) plan.Wide {
		low := x.Low + y.Low
		if (x.Low^low)&(y.Low^low) < 0 {
			y.High += y.Low>>63 | 1
		}
		high := x.High + y.High
		overflow = overflow || (x.High^high)&(y.High^high) < 0
		return plan.Wide{Low: low, High: high}
	}}.fold(t, frames, func(row int, sum plan.Wide) {
		switch n := out.N[row]; {
		case n == 0:
			out.SetNull(row)
		case mean:
			out.N[row] = vector.FloatWord((float64(sum.High)*(1<<64) + float64(sum.Low)) / (float64(n) * unit))
		default:
			out.SetWide(row, sum)
		}
	})
	if overflow || !mean && !eval.Fits(out, f.field.Type) {
		return errs.E(errs.Invalid, "", "%s: the sum does not fit in 64 bits or in the decimal's precision", f.field.Name).WithHint("cast the column to float64 first")
	}
	return nil
}

// pick computes the functions that return the value of the first or last row in some order.
func (t *task) pick(call *expr.Aggregate, frames frames, out *vector.Vector) {
	in, selected, picked := t.value(call.Arg), t.value(call.Rows), t.indexes()
	by, keys := call.By, &vector.Batch{}
	if !call.PicksRow() {
		by = []expr.Order{{Value: call.Arg}}
	}
	var order []vector.SortKey
	for i, o := range by {
		keys.Cols, order = append(keys.Cols, t.value(o.Value)), append(order, vector.SortKey{Column: i, Descending: o.Descending})
	}
	last := call.Func == "last"
	greatest := last || strings.HasPrefix(call.Func, "max")
	monoid[int32]{-1, func(row int32) int32 {
		if selected == nil && in.IsNull(int(row)) || selected != nil && selected.N[row] == 0 {
			return -1
		}
		return row
	}, func(x, y int32) int32 {
		if x < 0 || y < 0 {
			return max(x, y)
		}
		if c := vector.Compare(order, keys, int(y), keys, int(x)); c == 0 && last || c != 0 && c > 0 == greatest {
			return y
		}
		return x
	}}.fold(t, frames, func(row int, best int32) { picked[row] = best })
	out.PickOrNull(in, picked)
}

// moments holds the means of n pairs, and the sums of the products of their deviations from those means.
type moments struct{ n, x, y, xx, yy, xy float64 }

// combine is the pairwise update of Chan, Golub and LeVeque, which subtracts no large sums. The conversions prevent
// fused operations, which would give other results on other processors.
func (a moments) combine(b moments) moments {
	if a.n == 0 {
		return b
	}
	if b.n == 0 {
		return a
	}
	dx, dy, share := b.x-a.x, b.y-a.y, b.n/(a.n+b.n)
	weight := a.n * share
	return moments{
		a.n + b.n, a.x + float64(dx*share), a.y + float64(dy*share),
		a.xx + b.xx + float64(dx*dx*weight), a.yy + b.yy + float64(dy*dy*weight), a.xy + b.xy + float64(dx*dy*weight),
	}
}

func (t *task) moments(call *expr.Aggregate, frames frames, out *vector.Vector) {
	xs, ys := t.value(call.Arg), t.value(call.SecondArg)
	if ys == nil {
		ys = xs
	}
	minValues, root, correlation := float64(call.MinValues()), strings.HasPrefix(call.Func, "stddev"), call.Func == "corr"
	monoid[moments]{moments{}, func(row int32) moments {
		x, y := xs.Float(int(row)), ys.Float(int(row))
		return moments{n: float64(vector.Bit(!xs.IsNull(int(row)))), x: x, y: y, xy: math.Abs(0 * x * y)} // NaN unless both are finite
	}, moments.combine}.fold(t, frames, func(row int, m moments) {
		result := m.xy / (m.n + 1 - minValues)
		if root {
			result = math.Sqrt(result)
		} else if correlation {
			result = min(max(m.xy/(math.Sqrt(m.xx)*math.Sqrt(m.yy)), -1), 1)
		}
		if out.N[row] = vector.FloatWord(result); m.n < minValues || correlation && math.IsNaN(result) {
			out.SetNull(row)
		}
	})
}

// reduceEach aggregates each distinct frame from its rows, as the aggregate step would.
func (t *task) reduceEach(f *function, frames frames, out *vector.Vector) error {
	const chunkRows = 1 << 14
	var (
		args, picked vector.Batch
		results      vector.Vector
		rows, groups []int32
		pending      int
	)
	for _, n := range f.reducer.Args() {
		args.Cols = append(args.Cols, t.value(n))
	}
	resultOf := t.indexes()
	for i := range resultOf {
		if !frames.sameAsPrevious(i) {
			for _, s := range frames {
				for row := s.from[i]; row < s.to[i]; row++ {
					rows, groups = append(rows, row), append(groups, int32(pending))
				}
			}
			pending++
		}
		resultOf[i] = int32(results.Len() + pending - 1)
		if pending == 0 || len(rows) < chunkRows && i < len(resultOf)-1 {
			continue
		}
		picked.Pick(&args, rows, nil)
		v, err := f.reducer.Reduce(pending, groups, picked.Cols)
		if err != nil {
			return err
		}
		results.Append(v, nil)
		rows, groups, pending = rows[:0], groups[:0], 0
		if results.Size() > t.maxResultBytes() {
			return errs.E(errs.Exhausted, "", "%s: the results need more than %d bytes of memory", f.field.Name, results.Size()).WithHint("use a smaller frame; in a batch, you can also raise memory in @requires")
		}
		if err := t.ctx.Err(); err != nil {
			return err
		}
	}
	out.Pick(&results, resultOf)
	return nil
}

func (w *window) maxResultBytes() int64 {
	const least = 64 << 20
	if w.Account == nil { // On a stream, the account belongs to the step that holds the state.
		return least
	}
	return max(w.Account.MaxReserved(), least)
}
