package window

import (
	"math"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// aggregate computes an aggregate over each row's frame.
func (t *task) aggregate(f *function, out *results) error {
	call, frames := f.aggregate, t.frames(f.frame)
	switch name := call.Func; {
	case call.Distinct || call.Tuple != nil:
	case name == "count":
		counts := t.count(frames, t.value(call.Arg))
		for p := range t.pages {
			words := out.in(p).N
			for i, n := range counts.in(p) {
				words[i] = int64(n)
			}
		}
		return nil
	case name == "sum" || name == "mean":
		return t.sum(f, frames, out)
	case name == "min" || name == "max" || call.PicksRow():
		t.pick(call, frames, out)
		return nil
	case call.IsMoment():
		t.moments(call, frames, out)
		return nil
	case call.By != nil || !t.overlap(frames):
	case name == "percentile" || name == "percentile_disc":
		return t.inSegments(f, frames, out, t.percentiles)
	case name == "count_distinct":
		return t.inSegments(f, frames, out, countDistinct)
	}
	return t.reduceEach(f, frames, out)
}

// count counts the values in each frame, or the rows if values is nil.
func (t *task) count(f frames, values *column) *numbers {
	var before *numbers // the number of values before each row; nil if there are no nulls
	if values != nil && (values.pager != nil || len(values.page.Null) > 0) {
		before = t.indexes()
		n := int32(0)
		for p := range t.pages {
			v, counts := values.in(p), before.in(p)
			for i := range counts {
				counts[i] = n
				n += int32(vector.Bit(!v.IsNull(i)))
			}
		}
		before.set(t.len, n)
	}
	result := t.indexes()
	for p := range t.pages {
		counts := result.in(p)
		clear(counts)
		for _, s := range f {
			to := s.to.in(p)
			for i, from := range s.from.in(p) {
				if before == nil {
					counts[i] += to[i] - from
				} else {
					counts[i] += before.get(int(to[i])) - before.get(int(from))
				}
			}
		}
	}
	return result
}

// sum computes a sum or a mean.
func (t *task) sum(f *function, frames frames, out *results) error {
	arg, mean := f.reducer.Args()[0], f.name == "mean"
	in, overflow, unit := t.value(arg), false, math.Pow10(arg.Scale)
	counts := t.count(frames, in)
	if first, _ := in.at(0); first.Kind == vector.Float {
		zero := math.Copysign(0, -1) // Adding it changes no float, not even -0.
		monoid[float64]{zero, func(row int) float64 {
			v, i := in.at(row)
			if v.IsNull(i) {
				return zero
			}
			return v.Float(i)
		}, func(x, y float64) float64 { return x + y }}.fold(t, frames, func(row int, sum float64) {
			v, i := out.at(row)
			switch n := counts.get(row); {
			case n == 0:
				v.SetNull(i)
			case mean:
				v.N[i] = vector.FloatWord(sum / float64(n))
			default:
				v.N[i] = vector.FloatWord(sum)
			}
		})
		return nil
	}
	monoid[plan.Wide]{plan.Wide{}, func(row int) plan.Wide {
		v, i := in.at(row)
		return v.Wide(i)
	}, func(x, y plan.Wide) plan.Wide {
		low := x.Low + y.Low
		if (x.Low^low)&(y.Low^low) < 0 {
			y.High += y.Low>>63 | 1
		}
		high := x.High + y.High
		overflow = overflow || (x.High^high)&(y.High^high) < 0
		return plan.Wide{Low: low, High: high}
	}}.fold(t, frames, func(row int, sum plan.Wide) {
		v, i := out.at(row)
		switch n := counts.get(row); {
		case n == 0:
			v.SetNull(i)
		case mean:
			v.N[i] = vector.FloatWord((float64(sum.High)*(1<<64) + float64(sum.Low)) / (float64(n) * unit))
		default:
			v.SetWide(i, sum)
		}
	})
	if overflow {
		return f.sumTooLarge()
	}
	return nil
}

func (f *function) sumTooLarge() error {
	return errs.E(errs.Invalid, "", "%s: the sum does not fit in 64 bits or in the decimal's precision", f.field.Name).WithHint("cast the column to float64 first")
}

// pick computes the functions that return the value of the first or last row in some order.
func (t *task) pick(call *expr.Aggregate, frames frames, out *results) {
	in, selected, picked := t.value(call.Arg), t.value(call.Rows), t.indexes()
	by := call.By
	if !call.PicksRow() {
		by = []expr.Order{{Value: call.Arg}}
	}
	var keys []*column
	for _, o := range by {
		keys = append(keys, t.value(o.Value))
	}
	last := call.Func == "last"
	greatest := last || strings.HasPrefix(call.Func, "max")
	monoid[int32]{-1, func(row int) int32 {
		var counts bool
		if selected == nil {
			counts = !in.isNull(row)
		} else {
			v, i := selected.at(row)
			counts = v.N[i] != 0
		}
		if !counts {
			return -1
		}
		return int32(row)
	}, func(x, y int32) int32 {
		if x < 0 || y < 0 {
			return max(x, y)
		}
		c := 0
		for k := 0; k < len(keys) && c == 0; k++ {
			c = keys[k].compare(int(y), int(x), by[k].Descending)
		}
		if c == 0 && last || c != 0 && c > 0 == greatest {
			return y
		}
		return x
	}}.fold(t, frames, picked.set)
	t.gather(out, in, picked)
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

func (t *task) moments(call *expr.Aggregate, frames frames, out *results) {
	xs, ys := t.value(call.Arg), t.value(call.SecondArg)
	if ys == nil {
		ys = xs
	}
	minValues, root, correlation := float64(call.MinValues()), strings.HasPrefix(call.Func, "stddev"), call.Func == "corr"
	monoid[moments]{moments{}, func(row int) moments {
		xPage, i := xs.at(row)
		yPage, _ := ys.at(row)
		x, y := xPage.Float(i), yPage.Float(i)
		return moments{n: float64(vector.Bit(!xPage.IsNull(i))), x: x, y: y, xy: math.Abs(0 * x * y)} // NaN unless both are finite
	}, moments.combine}.fold(t, frames, func(row int, m moments) {
		result := m.xy / (m.n + 1 - minValues)
		if root {
			result = math.Sqrt(result)
		} else if correlation {
			result = min(max(m.xy/(math.Sqrt(m.xx)*math.Sqrt(m.yy)), -1), 1)
		}
		v, i := out.at(row)
		if v.N[i] = vector.FloatWord(result); m.n < minValues || correlation && math.IsNaN(result) {
			v.SetNull(i)
		}
	})
}

// reduceEach aggregates each distinct frame from its rows, as the aggregate step would.
func (t *task) reduceEach(f *function, frames frames, out *results) error {
	const chunkRows = 1 << 14
	var (
		picked        vector.Batch
		rows, groups  []int32
		done, pending int // the frames that have a result, and those in reduction
		added         int // the rows in reduction
	)
	args, reduction := f.reducer.Args(), f.reducer.Begin()
	add := func() {
		picked.Reset(len(args), len(rows))
		for k, n := range args {
			t.value(n).gather(picked.Own(k), rows)
		}
		reduction.Add(pending, groups, picked.Cols)
		rows, groups, added = rows[:0], groups[:0], added+len(rows)
	}
	reduced, resultOf := newColumn(t.ctx, t.store), t.indexes()
	for i := range t.len {
		if !frames.sameAsPrevious(i) {
			pending++
			for _, s := range frames {
				for row, to := s.from.get(i), s.to.get(i); row < to; row++ {
					if rows, groups = append(rows, row), append(groups, int32(pending-1)); len(rows) == chunkRows {
						add()
					}
				}
			}
		}
		resultOf.set(i, int32(done+pending-1))
		if pending == 0 || max(added+len(rows), pending) < chunkRows && i < t.len-1 {
			continue
		}
		add()
		v, err := reduction.Results()
		if err != nil {
			return err
		}
		reduced.append(v)
		reduction, done, pending, added = f.reducer.Begin(), done+pending, 0, 0
		if size := reduced.page.Size(); size > t.maxResultBytes() {
			return errs.E(errs.Exhausted, "", "%s: the results need more than %d bytes of memory", f.field.Name, size).WithHint("use a smaller frame; in a batch, you can also raise memory in @requires")
		}
		if err := t.ctx.Err(); err != nil {
			return err
		}
	}
	reduced.seal()
	t.gather(out, reduced, resultOf)
	return nil
}

func (w *window) maxResultBytes() int64 {
	const least = 64 << 20
	if w.Account == nil { // On a stream, the account belongs to the step that holds the state.
		return least
	}
	return max(w.Account.MaxReserved(), least)
}
