// Package sieve is the step that the compiler puts before a join in other slices. It drops most rows of the stream that
// have no partner, so that they need not travel.
package sieve

import (
	"context"
	"sync/atomic"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// Def is the step.
var Def = operator.Def{Name: string(plan.StepSieve), Bind: bind}

// The keys of the right side are in a Bloom filter, which has the three bits of a key in one word.
const (
	mostWords = 1 << 19
	keysEach  = 4 // in a word, unless the filter has mostWords
	// With more keys, more than half of the rows without a partner would pass.
	mostKeys = 32 * mostWords
)

type sieve struct {
	keys    [2][]int // by input
	columns int      // of the right side
	// direct says that the key is one number, which has one bit without a hash. Keys that are close share a word.
	direct bool
	words  []uint64
	count  atomic.Int64
}

func bind(s *operator.Setup) (_ operator.Operator, err error) {
	v := &sieve{columns: len(s.In(1))}
	for input := range v.keys {
		if v.keys[input], err = operator.Columns(s.In(input), s.Plan.SpreadBy(s.Block, input)...); err != nil {
			return nil, err
		}
	}
	kind := vector.TypeOf(s.In(0)[v.keys[0][0]].Type).Kind
	v.direct = len(v.keys[0]) == 1 && (kind == vector.Int || kind == vector.Time)
	return v, nil
}

// Use implements operator.Operator.
func (s *sieve) Use(out []bool) [][]bool {
	return [][]bool{operator.With(out, s.keys[0]...), operator.With(make([]bool, s.columns), s.keys[1]...)}
}

// Defers implements operator.Deferrer.
func (s *sieve) Defers(int) bool { return true }

// Open implements operator.Holder.
func (s *sieve) Open(a *spill.Account) {
	s.words = make([]uint64, mostWords)
	a.Note(8 * mostWords)
}

// place returns a number whose low bits say which word has a key, and the bits of the key there.
func place(key uint64, direct bool) (word, bits uint64) {
	if direct {
		key ^= key>>25 ^ key>>50
		return key >> 6, 1 << (key & 63)
	}
	h := key * 0x9e3779b97f4a7c15
	return h >> 45, 1<<(h>>39&63) | 1<<(h>>33&63) | 1<<(h>>27&63)
}

// Worker implements operator.Operator.
func (s *sieve) Worker(_, input int) operator.Push {
	var (
		loaded, kept vector.Batch
		probe        vector.Probe
		keys         []*vector.Vector
		rows         []int32
	)
	hashes := func(in *vector.Batch) []uint64 {
		keys = loaded.Load(in, s.keys[input]).Columns(keys[:0], s.keys[input])
		if s.direct {
			return vector.Cast[uint64](keys[0].N)
		}
		return probe.Hash(keys, in.Len)
	}
	if input == 1 {
		return func(in *vector.Batch, _ operator.Output) error {
			if s.count.Add(int64(in.Len)) > mostKeys {
				return nil
			}
			for _, hash := range hashes(in) {
				word, bits := place(hash, s.direct)
				atomic.OrUint64(&s.words[word%mostWords], bits)
			}
			return nil
		}
	}
	return func(in *vector.Batch, out operator.Output) error {
		if s.count.Load() > mostKeys {
			return out.Emit(in)
		}
		rows = vector.Sized(rows, in.Len)
		n, direct, words, mask := 0, s.direct, s.words, uint64(len(s.words)-1)
		for i, hash := range hashes(in) {
			word, bits := place(hash, direct)
			rows[n] = int32(i)
			n += vector.Bit(words[word&mask]&bits == bits)
		}
		if n < in.Len {
			out.Drops(in.Len - n) // They count as unmatched where the join would count them so.
		}
		return out.Emit(kept.Keep(&loaded, rows[:n], nil))
	}
}

// Seal implements operator.Holder. It folds the filter to the size that its keys need, so that it stays in the cache.
func (s *sieve) Seal(context.Context) error {
	for half := len(s.words) / 2; !s.direct && half > 0 && int64(half)*keysEach >= s.count.Load(); half /= 2 {
		for i, bits := range s.words[half:] {
			s.words[i] |= bits
		}
		s.words = s.words[:half]
	}
	return nil
}

// Drain implements operator.Holder.
func (s *sieve) Drain(context.Context, bool) (operator.Results, error) { return nil, nil }

// Close implements operator.Holder.
func (s *sieve) Close() error {
	s.words = nil
	return nil
}
