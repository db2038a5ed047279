package aggregate

import (
	"math"
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
)

func (b *bag) counts(out *vector.Vector) {
	out.Reset(vector.Int, b.groups)
	clear(out.N)
	copy(out.N, b.counted)
	if b.set.Len() > 0 {
		for _, g := range b.set.Keys.Cols[groupColumn].N {
			out.N[g]++
		}
	}
}

// orderedResults holds the functions that are computed from an ordered bag.
var orderedResults = map[string]func(*bag, *vector.Vector, expr.Aggregate){
	"list": (*bag).lists, "string_agg": (*bag).joinedTexts, "mode": (*bag).modes, "percentile_disc": (*bag).discretePercentiles,
}

// eachSorted calls f for each group that has values, with their rows in the given order and then in stream order. The
// results of the other groups are null.
func (b *bag) eachSorted(out *vector.Vector, order []vector.SortKey, distinct bool, f func(group int, values *vector.Vector, rows []int32)) {
	rows := new(vector.Sorter).Sort(nil, &b.log, slices.Concat([]vector.SortKey{{Column: groupColumn}}, order, []vector.SortKey{{Column: positionColumn}}))
	if distinct {
		numbers, seen := b.valueNumbers(), make([]bool, len(rows))
		rows = slices.DeleteFunc(rows, func(row int32) (repeated bool) {
			repeated, seen[numbers[row]] = seen[numbers[row]], true
			return repeated
		})
	}
	for group := range b.groups {
		n := 0
		for n < len(rows) && b.log.Cols[groupColumn].N[rows[n]] == int64(group) {
			n++
		}
		if n == 0 {
			out.SetNull(group)
		} else {
			f(group, b.log.Cols[valueColumn], rows[:n])
		}
		rows = rows[n:]
	}
}

// valueNumbers gives equal numbers to the rows of the log that have the same group and value.
func (b *bag) valueNumbers() (numbers []int32) {
	if b.log.Len > 0 {
		numbers, _ = new(vector.KeyTable).Add(&b.probe, b.log.Cols[:positionColumn], b.log.Len)
	}
	return numbers
}

func (b *bag) lists(out *vector.Vector, call expr.Aggregate) {
	out.Reset(vector.Text, b.groups)
	b.eachSorted(out, b.order, call.Distinct, func(group int, values *vector.Vector, rows []int32) {
		from := len(out.Data)
		for _, row := range rows {
			element := "null"
			if !values.IsNull(int(row)) {
				element = ops.Element(elementOf(values, int(row), call.Arg.Kind))
			}
			out.Data = append(append(out.Data, ','), element...)
		}
		out.Data[from] = '['
		out.Data = append(out.Data, ']')
		out.EndText(group, from)
	})
	if !call.NeverNull() {
		return
	}
	for group, empty := range out.Null {
		if empty {
			out.SetString(group, "[]")
		}
	}
	out.Null = out.Null[:0]
}

func (b *bag) joinedTexts(out *vector.Vector, call expr.Aggregate) {
	out.Reset(vector.Text, b.groups)
	b.eachSorted(out, b.order, call.Distinct, func(group int, values *vector.Vector, rows []int32) {
		from := len(out.Data)
		for k, row := range rows {
			if k > 0 {
				out.Data = append(out.Data, call.Separator...)
			}
			out.Data = append(out.Data, values.Bytes(int(row))...)
		}
		out.EndText(group, from)
	})
}

// modes finds each group's most frequent value. A tie goes to the value that comes first.
func (b *bag) modes(out *vector.Vector, _ expr.Aggregate) {
	out.Reset(b.kind, b.groups)
	numbers, counts := b.valueNumbers(), make([]int32, b.log.Len)
	for _, number := range numbers {
		counts[number]++
	}
	best, order := slices.Repeat([]int32{-1}, b.groups), append(slices.Clip(b.order), vector.SortKey{Column: positionColumn})
	for row, number := range numbers {
		other := &best[b.log.Cols[groupColumn].N[row]]
		if *other < 0 || counts[number] > counts[numbers[*other]] || counts[number] == counts[numbers[*other]] && vector.Compare(order, &b.log, row, &b.log, int(*other)) < 0 {
			*other = int32(row)
		}
	}
	for group, row := range best {
		if row < 0 {
			out.SetNull(group)
		} else {
			out.Set(group, b.log.Cols[valueColumn], int(row))
		}
	}
}

func (b *bag) discretePercentiles(out *vector.Vector, call expr.Aggregate) {
	out.Reset(b.kind, b.groups)
	b.eachSorted(out, append(slices.Clip(b.order), vector.SortKey{Column: valueColumn}), false, func(group int, values *vector.Vector, rows []int32) {
		out.Set(group, values, int(rows[DiscreteIndex(call.Fraction, len(rows))]))
	})
}

// wordPercentiles is like discretePercentiles for integers of one word, which need neither positions nor a sort.
func (b *bag) wordPercentiles(out *vector.Vector, fraction float64) {
	out.Reset(vector.Int, b.groups)
	var words []int64
	b.eachGroup(func(group int, log *vector.Batch, rows []int32) {
		if len(rows) == 0 {
			out.SetNull(group)
			return
		}
		words = vector.Gather(words, log.Cols[valueColumn].N, rows)
		out.N[group] = nth(words, DiscreteIndex(fraction, len(words)))
	})
}

// DiscreteIndex returns the index of the first of n sorted values at which their share reaches fraction.
func DiscreteIndex(fraction float64, n int) int {
	count := math.Ceil(fraction * float64(n))
	if (count-1)/float64(n) >= fraction { // The product was rounded up, as 0.07 * 100 is.
		count--
	}
	return max(int(count)-1, 0)
}

func elementOf(v *vector.Vector, i int, kind types.Kind) any {
	switch kind {
	case expr.String:
		return v.String(i)
	case expr.Float:
		return v.Float(i)
	case expr.Bool:
		return v.N[i] != 0
	}
	if v.High(i) != 0 {
		return uint64(v.N[i])
	}
	return v.N[i]
}

// percentiles computes each group's percentile at fraction (0 to 1), interpolating between the two nearest values.
// NaN sorts after every number.
func (b *bag) percentiles(out *vector.Vector, fraction float64) {
	out.Reset(vector.Float, b.groups)
	var numbers []float64
	b.eachGroup(func(group int, log *vector.Batch, rows []int32) {
		if len(rows) == 0 {
			out.SetNull(group)
			return
		}
		numbers = numbers[:0]
		for _, row := range rows {
			if f := log.Cols[valueColumn].Float(int(row)); !math.IsNaN(f) {
				numbers = append(numbers, f+0) // adding 0 turns -0 into 0
			}
		}
		selected := false
		out.N[group] = vector.FloatWord(Interpolate(fraction, len(rows), func(i int) float64 {
			switch {
			case i >= len(numbers):
				return math.NaN()
			case selected:
				return slices.Min(numbers[i:])
			}
			selected = true
			return nth(numbers, i)
		}))
	})
}

// Interpolate returns the percentile of n values. It asks for the value at one index of their sorted order, and then
// perhaps for the next.
func Interpolate(fraction float64, n int, value func(i int) float64) float64 {
	rank := fraction * float64(n-1)
	i := int(rank)
	result := value(i)
	if rank == float64(i) {
		return result
	}
	if next := value(i + 1); next != result {
		result += float64((rank - float64(i)) * (next - result))
	}
	return result
}

// nth returns the value that would be at index i if v were sorted, and reorders v so that no smaller value follows
// index i (Hoare's quickselect).
func nth[T int64 | float64](v []T, i int) T {
	for rounds := 64; len(v) > 16 && rounds > 0; rounds-- {
		a, b, c := v[0], v[len(v)/2], v[len(v)-1]
		pivot := max(min(a, b), min(max(a, b), c))
		lessEnd := 0
		for k, x := range v {
			v[k], v[lessEnd] = v[lessEnd], x
			lessEnd += vector.Bit(x < pivot)
		}
		if i < lessEnd {
			v = v[:lessEnd]
			continue
		}
		equalEnd := lessEnd
		for k := lessEnd; k < len(v); k++ {
			x := v[k]
			v[k], v[equalEnd] = v[equalEnd], x
			equalEnd += vector.Bit(x == pivot)
		}
		if i < equalEnd {
			return pivot
		}
		v, i = v[equalEnd:], i-equalEnd
	}
	slices.Sort(v)
	return v[i]
}
