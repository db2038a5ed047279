package window

import (
	"math/bits"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator/aggregate"
	"github.com/runink/runink/pipeline/vector"
)

// The aggregates in this file keep the values of the current frame, and update them for the rows that enter or leave it.

// overlap reports whether the distinct frames together have more rows than the batch.
func overlap(f frames) bool {
	remaining := len(f[0].from)
	for row := 0; row < len(f[0].from) && remaining >= 0; row++ {
		if f.sameAsPrevious(row) {
			continue
		}
		for _, s := range f {
			remaining -= int(s.to[row] - s.from[row])
		}
	}
	return remaining < 0
}

// slide calls change with 1 for each value that enters the frame and -1 for each that leaves it, and then calls visit.
func slide(f frames, values *vector.Vector, change func(row, delta int32), visit func(row int)) {
	apply := func(from, to, delta int32) {
		for row := from; row < to; row++ {
			if !values.IsNull(int(row)) {
				change(row, delta)
			}
		}
	}
	for row := range values.N {
		for _, s := range f {
			var oldFrom, oldTo int32
			if row > 0 {
				oldFrom, oldTo = s.from[row-1], s.to[row-1]
			}
			from, to := s.from[row], s.to[row]
			apply(oldFrom, min(oldTo, from), -1)
			apply(max(oldFrom, to), oldTo, -1)
			apply(from, min(to, oldFrom), 1)
			apply(max(from, oldTo), to, 1)
		}
		visit(row)
	}
}

func countDistinct(f frames, values *vector.Vector, out []int64) {
	numbers, firstRows := new(vector.KeyTable).Add(&vector.Probe{}, []*vector.Vector{values}, values.Len())
	counts, distinct := make([]int32, len(firstRows)), 0
	slide(f, values, func(row, delta int32) {
		count := &counts[numbers[row]]
		distinct += vector.Bit(*count == 0) - vector.Bit(*count == -delta)
		*count += delta
	}, func(row int) { out[row] = int64(distinct) })
}

// rankCounts is a Fenwick tree that counts the values of each rank. Its length is a power of two.
type rankCounts []int32

func (c rankCounts) add(rank, delta int32) {
	for i := int(rank) + 1; i < len(c); i += i & -i {
		c[i] += delta
	}
}

// nth returns the rank of the value that has n smaller ones.
func (c rankCounts) nth(n int) (rank int) {
	for step := len(c) / 2; step > 0; step /= 2 {
		count := int(c[rank+step])
		skip := -vector.Bit(count <= n)
		rank, n = rank+step&skip, n-count&skip
	}
	return rank
}

func (t *task) percentiles(call *expr.Aggregate, f frames, out *vector.Vector) {
	values, ranks := t.value(call.Arg), t.indexes()
	sorted := t.sorter.Sort(t.indexes(), &vector.Batch{Cols: []*vector.Vector{values}, Len: values.Len()}, []vector.SortKey{{}})
	for rank, row := range sorted {
		ranks[row] = int32(rank)
	}
	counts, n, discrete := make(rankCounts, 1<<bits.Len(uint(len(ranks)))), 0, !call.Float()
	nth := func(i int) int { return int(sorted[counts.nth(i)]) }
	slide(f, values, func(row, delta int32) {
		counts.add(ranks[row], delta)
		n += int(delta)
	}, func(row int) {
		switch {
		case n == 0:
			out.SetNull(row)
		case discrete:
			out.Set(row, values, nth(aggregate.DiscreteIndex(call.Fraction, n)))
		default:
			out.N[row] = vector.FloatWord(aggregate.Interpolate(call.Fraction, n, func(i int) float64 { return values.Float(nth(i)) + 0 }))
		}
	})
}
