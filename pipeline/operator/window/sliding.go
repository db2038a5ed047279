package window

import (
	"math/bits"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator/aggregate"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// The aggregates in this file keep the values of the current frame, and update them for the rows that enter or leave it.

// overlap reports whether the distinct frames together have more rows than the batch.
func (t *task) overlap(f frames) bool {
	remaining := t.len
	for row := 0; row < t.len && remaining >= 0; row++ {
		if f.sameAsPrevious(row) {
			continue
		}
		for _, s := range f {
			remaining -= int(s.to.get(row) - s.from.get(row))
		}
	}
	return remaining < 0
}

// slidingAggregate sets out to the result of each frame, whose spans refer to values.
type slidingAggregate func(call *expr.Aggregate, f localFrames, values, out *vector.Vector)

// slidingBytes is about what a slidingAggregate needs for each value, beyond the value.
const slidingBytes = 24

// inSegments computes a slidingAggregate. These use their values in no order, so paged rows are divided into segments,
// and the values that the frames of a segment cover are loaded into memory.
func (t *task) inSegments(f *function, frames frames, out *results, compute slidingAggregate) error {
	in := t.value(f.aggregate.Arg)
	if t.store == nil {
		compute(f.aggregate, frames.in(nil, page{0, t.len}), in.page, out.page)
		return nil
	}
	var values, computed vector.Vector
	limit := max(t.Account.MaxReserved(), 4<<20)
	for first := 0; first < t.len; {
		local, covered := t.segmentAt(frames, first, int(limit/slidingBytes))
		values.Reset(in.pager.kind, 0)
		for row := covered.first; row < covered.end; row += spill.PageRows {
			values.Append(in.in(page{first: row}), nil)
			if size := values.Size() + slidingBytes*int64(values.Len()); size > limit {
				return errs.E(errs.Exhausted, "", "%s: the values of its frames need more than %d bytes of memory", f.field.Name, limit).
					WithHint("use a smaller frame, or raise memory in @requires")
			}
		}
		computed.Reset(vector.TypeOf(f.field.Type).Kind, len(local[0].from))
		compute(f.aggregate, local, &values, &computed)
		for k := range computed.N {
			v, i := out.at(first + k)
			v.Set(i, &computed, k)
		}
		first += computed.Len()
	}
	return nil
}

// segmentAt returns the frames of whole pages from first on, and the pages that they cover. The frames are relative to
// those pages. A segment has at least half as many rows as it covers, so that loading the values takes linear time,
// unless it covers more than maxCovered rows.
func (t *task) segmentAt(f frames, first, maxCovered int) (segment localFrames, covered page) {
	const minRows = 8 * spill.PageRows
	segment, covered = make(localFrames, len(f)), page{first, first}
	for end := first; end < t.len && covered.end-covered.first <= maxCovered && end-first < max(minRows, (covered.end-covered.first)/2); {
		p := page{end, min(end+spill.PageRows, t.len)}
		for k, s := range f.in(nil, p) {
			segment[k] = localSpans{append(segment[k].from, s.from...), append(segment[k].to, s.to...)}
			covered = page{min(covered.first, int(slices.Min(s.from))), max(covered.end, p.end, int(slices.Max(s.to)))}
		}
		end = p.end
	}
	covered.first -= covered.first % spill.PageRows
	for _, s := range segment {
		for i := range s.from {
			s.from[i] -= int32(covered.first)
			s.to[i] -= int32(covered.first)
		}
	}
	return segment, covered
}

// slide calls change with 1 for each value that enters the frame and -1 for each that leaves it, and then calls visit.
func slide(f localFrames, values *vector.Vector, change func(row, delta int32), visit func(row int)) {
	apply := func(from, to, delta int32) {
		for row := from; row < to; row++ {
			if !values.IsNull(int(row)) {
				change(row, delta)
			}
		}
	}
	for row := range f[0].from {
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

func countDistinct(_ *expr.Aggregate, f localFrames, values, out *vector.Vector) {
	numbers, firstRows := new(vector.KeyTable).Add(&vector.Probe{}, []*vector.Vector{values}, values.Len())
	counts, distinct := make([]int32, len(firstRows)), 0
	slide(f, values, func(row, delta int32) {
		count := &counts[numbers[row]]
		distinct += vector.Bit(*count == 0) - vector.Bit(*count == -delta)
		*count += delta
	}, func(row int) { out.N[row] = int64(distinct) })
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

// ranking is the memory that percentiles reuses.
type ranking struct {
	sorter        vector.Sorter
	sorted, ranks []int32
}

func (t *task) percentiles(call *expr.Aggregate, f localFrames, values, out *vector.Vector) {
	r := &t.ranking
	r.sorted = r.sorter.Sort(r.sorted, &vector.Batch{Cols: []*vector.Vector{values}, Len: values.Len()}, []vector.SortKey{{}})
	r.ranks = vector.Sized(r.ranks, values.Len())
	sorted, ranks := r.sorted, r.ranks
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
