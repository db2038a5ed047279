// Package sample is the step sample.
package sample

import (
	"context"
	"errors"
	"hash/fnv"
	"io"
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
		return &some{Ordering: operator.Ordering{Fields: fields, Keys: keys, Extra: 1, Most: st.N}, seed: uint64(st.Seed)}, nil
	case st.Fraction > 0 && st.Fraction <= 1:
		return &fraction{part: st.Fraction, seed: uint64(st.Seed)}, nil
	}
	return nil, errs.E(errs.Invalid, "read sample", "n is %d and fraction %v", st.N, st.Fraction)
}

// draw gives each row a number that depends only on the seed and on the place of the row: where its record begins in the
// source or, behind a step that made new rows, its place in that step's output. The numbers are spread evenly over 64 bits.
func draw(dst []uint64, b *vector.Batch, seed uint64) []uint64 {
	name := fnv.New64a()
	_, _ = name.Write([]byte(b.From.Source)) // a hash takes everything
	base := mix(mix(seed)^name.Sum64()) | 1
	dst = vector.Sized(dst, b.Len)
	again, before := uint64(0), int64(-1) // again counts the rows that were made of the same record
	for i := range dst {
		offset := b.Origin(i).Offset
		at := uint64(offset)
		switch {
		case offset < 0:
			at, again = b.From.Seq, uint64(i)+1
		case offset == before:
			again++
		default:
			again = 0
		}
		dst[i], before = mix(mix(base^at)+again), offset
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

// fraction keeps about a part of the rows.
type fraction struct {
	part float64
	seed uint64
}

// Use implements operator.Operator.
func (f *fraction) Use(out []bool) [][]bool { return [][]bool{out} }

// Worker implements operator.Operator.
func (f *fraction) Worker(int, int) operator.Push {
	var (
		numbers []uint64
		rows    []int32
		kept    vector.Batch
	)
	return func(in *vector.Batch, out operator.Output) error {
		numbers, rows = draw(numbers, in, f.seed), rows[:0]
		for i, n := range numbers {
			if float64(n>>11)/(1<<53) < f.part {
				rows = append(rows, int32(i))
			}
		}
		return out.Emit(kept.Keep(in, rows, nil))
	}
}

// some keeps the rows with the least numbers, and then sorts them back into the order of the stream.
type some struct {
	operator.Ordering
	seed uint64
}

// Worker implements operator.Operator.
func (s *some) Worker(number, input int) operator.Push {
	var (
		numbers []uint64
		rows    vector.Batch
	)
	keep := s.Ordering.Worker(number, input)
	return func(in *vector.Batch, out operator.Output) error {
		rows.Like(in, len(in.Cols)+1)
		v := rows.Own(copy(rows.Cols, in.Cols))
		v.Reset(vector.Int, in.Len)
		numbers = draw(numbers, in, s.seed)
		for i, n := range numbers {
			v.N[i] = int64(n) ^ math.MinInt64
		}
		return keep(&rows, out)
	}
}

// Seal implements operator.Holder.
func (s *some) Seal(ctx context.Context) (err error) {
	drawn := s.Sorter
	defer func() { err = errors.Join(err, drawn.Close()) }()
	s.Sorter = spill.NewSorter(s.Account, "sample on disk", []vector.SortKey{{Column: len(s.Fields) + 1}})
	r, err := drawn.Read(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	const rows = 1024
	var b vector.Batch
	for w := s.Sorter.Writer(); err == nil; {
		var piece *spill.Piece
		if piece, err = r.Next(rows); err == nil {
			err = piece.Each(&b, rows, w.Add)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
