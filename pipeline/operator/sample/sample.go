// Package sample implements the sample step.
package sample

import (
	"context"
	"errors"
	"hash/fnv"
	"math"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

func bind(s *operator.Setup) (operator.Operator, error) {
	st, fields := s.Block.Step, s.In(0)
	switch {
	case st.N > 0:
		keys := []vector.SortKey{{Column: len(fields)}}
		return &fixedSample{Fields: fields, Keys: keys, Extra: 1, MaxRows: st.N, seed: uint64(st.Seed)}, nil
	case st.Fraction > 0 && st.Fraction <= 1:
		return &fractionSample{fraction: st.Fraction, seed: uint64(st.Seed)}, nil
	}
	return nil, errs.E(errs.Invalid, "read sample", "invalid n=%d and fraction=%v", st.N, st.Fraction)
}

// hashRows assigns each row a uniformly distributed 64-bit number that depends only on the seed and the row's
// position. The position is normally the offset of the row's record in the source. Downstream of a step that
// generates new rows, it is the row's position in that step's output.
func hashRows(dst []uint64, b *vector.Batch, seed uint64) []uint64 {
	name := fnv.New64a()
	_, _ = name.Write([]byte(b.From.Source)) // hash.Hash.Write never fails
	base := mix(mix(seed)^name.Sum64()) | 1
	dst = vector.Sized(dst, b.Len)
	occurrence, prevOffset := uint64(0), int64(-1) // occurrence distinguishes rows that come from the same record
	for i := range dst {
		offset := b.Origin(i).Offset
		position := uint64(offset)
		switch {
		case offset < 0:
			position, occurrence = b.From.Seq, uint64(i)+1
		case offset == prevOffset:
			occurrence++
		default:
			occurrence = 0
		}
		dst[i], prevOffset = mix(mix(base^position)+occurrence), offset
	}
	return dst
}

// mix is the finalizer of SplitMix64 (Steele, Lea and Flood, Fast Splittable Pseudorandom Number Generators, 2014).
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// fractionSample keeps approximately the given fraction of the rows.
type fractionSample struct {
	fraction float64
	seed     uint64
}

// Use implements operator.Operator.
func (f *fractionSample) Use(out []bool) [][]bool { return [][]bool{out} }

// Worker implements operator.Operator.
func (f *fractionSample) Worker(int, int) operator.Push {
	var (
		hashes   []uint64
		rows     []int32
		filtered vector.Batch
	)
	return func(in *vector.Batch, out operator.Output) error {
		hashes, rows = hashRows(hashes, in, f.seed), rows[:0]
		for i, n := range hashes {
			if float64(n>>11)/(1<<53) < f.fraction {
				rows = append(rows, int32(i))
			}
		}
		return out.Emit(filtered.Keep(in, rows, nil))
	}
}

// fixedSample keeps the n rows with the smallest hashes, and then sorts them back into stream order.
type fixedSample struct {
	operator.Ordering
	seed uint64
}

// Worker implements operator.Operator.
func (s *fixedSample) Worker(number, input int) operator.Push {
	var (
		hashes []uint64
		rows   vector.Batch
	)
	push := s.Ordering.Worker(number, input)
	return func(in *vector.Batch, out operator.Output) error {
		rows.ResetFrom(in, len(in.Cols)+1)
		v := rows.Own(copy(rows.Cols, in.Cols))
		v.Reset(vector.Int, in.Len)
		hashes = hashRows(hashes, in, s.seed)
		for i, n := range hashes {
			v.N[i] = int64(n) ^ math.MinInt64
		}
		return push(&rows, out)
	}
}

// Seal implements operator.Holder.
func (s *fixedSample) Seal(ctx context.Context) (err error) {
	if s.Exports() {
		return s.Ordering.Seal(ctx)
	}
	selected := s.Sorter
	defer func() { err = errors.Join(err, selected.Close()) }()
	s.Sorter = spill.NewSorter(s.Account, "sample on disk", []vector.SortKey{{Column: len(s.Fields) + 1}})
	return selected.Each(ctx, s.Sorter.Writer().Add)
}
