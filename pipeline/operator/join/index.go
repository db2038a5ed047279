package join

import (
	"cmp"
	"context"
	"math/bits"
	"slices"

	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// index finds the rows of a right side by their keys.
type index struct {
	// Keys that are integers close to each other have a bit each, and are numbered by counting bits. That needs no hash
	// and no comparison, and mostly stays in the cache. Other keys are in a table. For a key of several columns, the bits
	// of the first one keep most rows without a partner away from the table.
	low   int64
	words []denseWord
	table vector.KeyTable

	partners
}

// denseWord has the bits of 32 keys, and the number of keys before them.
type denseWord struct {
	bits   uint32
	before int32
}

// partners has the right rows for each number of a key.
type partners struct {
	starts []int32 // of each number in rows; nil if each has one row
	rows   []int32 // nil if the rows are the numbers
}

// matches are the partners of a batch.
type matches struct {
	numbers []int32 // by row; negative for none
	partners
}

// appendTo appends the rows of a number.
func (p *partners) appendTo(dst []int32, number int32) []int32 {
	switch {
	case number < 0:
		return dst
	case p.starts != nil:
		return append(dst, p.rows[p.starts[number]:p.starts[number+1]]...)
	case p.rows != nil:
		return append(dst, p.rows[number])
	}
	return append(dst, number)
}

// search is what one worker needs to use an index.
type search struct {
	probe   vector.Probe
	keys    []*vector.Vector
	numbers []int32
	keyed   []int32
	keyless []int32
	piece   vector.Batch
}

// indexBytes is about the memory that an index takes for a row, beside a copy of the keys.
const indexBytes = 32

// keysAtOnce is how many keys enter a table in one piece.
const keysAtOnce = 2048

// build indexes some rows, which it may keep. Without withRows it only tells whether a key is there. The workers of a
// budget share the work; it may be nil.
func (x *index) build(ctx context.Context, workers *spill.Budget, s *search, b *vector.Batch, side *side, withRows bool) error {
	x.words, x.partners = nil, partners{}
	if x.table.Clear(); b.Len == 0 {
		return nil
	}
	rows := side.keyed(&s.keyed, b)
	keys := &vector.Batch{Cols: b.Columns(nil, side.keys), Len: b.Len}
	keys = new(vector.Batch).Keep(keys, rows, nil)
	count := 0
	if len(keys.Cols) > 0 {
		count = x.buildDense(keys.Cols[0])
	}
	if len(keys.Cols) > 1 {
		if count > 16*len(x.words) { // the bits would stop few rows
			x.words = nil
		}
		count = 0
	}
	if !withRows {
		for from := 0; count == 0 && from < keys.Len; from += keysAtOnce {
			s.piece.Slice(keys, from, min(from+keysAtOnce, keys.Len))
			x.table.Add(&s.probe, s.piece.Cols, s.piece.Len)
		}
		return nil
	}
	numbers := make([]int32, keys.Len)
	if count > 0 {
		x.findDense(numbers, keys.Cols[0])
		x.partners = group(numbers, rows, count)
		return nil
	}
	enter := x.table.Adopt(keys)
	err := cmp.Or(workers, &spill.Budget{}).Parallel(ctx, (keys.Len+keysAtOnce-1)/keysAtOnce, func() func(int) error {
		var p vector.Probe
		return func(i int) error {
			enter(&p, i*keysAtOnce, numbers[i*keysAtOnce:min((i+1)*keysAtOnce, keys.Len)])
			return nil
		}
	})
	// Where keys repeat, some numbers have no row.
	x.partners = group(numbers, rows, keys.Len+vector.Bit(!slices.Equal(numbers, vector.Rows(keys.Len))))
	return err
}

// group sorts rows by their numbers, of which there are count.
func group(numbers, rows []int32, count int) (p partners) {
	if count == len(rows) && slices.Equal(numbers, rows) {
		return p
	}
	p.rows = make([]int32, len(rows))
	if count == len(rows) {
		for i, number := range numbers {
			p.rows[number] = rows[i]
		}
		return p
	}
	p.starts = make([]int32, count+2)
	for _, number := range numbers {
		p.starts[number+2]++
	}
	for i := range count {
		p.starts[i+2] += p.starts[i+1]
	}
	for i, number := range numbers {
		p.rows[p.starts[number+1]] = rows[i]
		p.starts[number+1]++
	}
	return p
}

// buildDense gives each value of a column a bit, and returns their number. That is 0 if they are no dense integers.
func (x *index) buildDense(v *vector.Vector) (count int) {
	if v.Len() == 0 || v.Kind == vector.Text || v.Kind == vector.Float || len(v.Hi) > 0 {
		return 0
	}
	x.low = slices.Min(v.N)
	words := uint64(slices.Max(v.N)-x.low)/32 + 1
	if words > uint64(max(v.Len()*indexBytes/8, min(v.Len()*64, 1<<18))) {
		return 0
	}
	x.words = make([]denseWord, words+1) // the last has no bits, and stands for all keys outside
	for _, key := range v.N {
		at := uint64(key - x.low)
		x.words[at/32].bits |= 1 << (at % 32)
	}
	for i := range x.words {
		x.words[i].before = int32(count)
		count += bits.OnesCount32(x.words[i].bits)
	}
	return count
}

func (x *index) findDense(numbers []int32, keys *vector.Vector) {
	words, low, last := x.words, x.low, uint64(len(x.words)-1)
	for i, key := range keys.N[:len(numbers)] {
		at := uint64(key - low)
		w, bit := words[min(at/32, last)], at%32
		numbers[i] = (w.before + int32(bits.OnesCount32(w.bits&(1<<bit-1)))) | (int32(w.bits>>bit&1) - 1)
	}
	for i, hi := range keys.Hi {
		if hi != 0 {
			numbers[i] = -1
		}
	}
}

// siftDense returns the rows whose key has a bit. It does not look at second words.
func (x *index) siftDense(dst []int32, keys *vector.Vector) []int32 {
	dst = vector.Sized(dst, keys.Len())
	words, low, last, n := x.words, x.low, uint64(len(x.words)-1), 0
	for i, key := range keys.N {
		at := uint64(key - low)
		dst[n] = int32(i)
		n += int(words[min(at/32, last)].bits >> (at % 32) & 1)
	}
	return dst[:n]
}

// sifts reports whether the bits alone tell which rows of a batch have a partner.
func (x *index) sifts(b *vector.Batch, side *side) bool {
	return x.words != nil && len(side.keys) == 1 && len(b.Cols[side.keys[0]].Null)+len(b.Cols[side.keys[0]].Hi) == 0
}

// sift returns the rows of a batch that have a partner.
func (x *index) sift(s *search, b *vector.Batch, side *side) []int32 {
	if x.sifts(b, side) {
		s.keyed = x.siftDense(s.keyed, b.Cols[side.keys[0]])
		return s.keyed
	}
	numbers := x.find(s, b, side).numbers
	s.keyed = s.keyed[:0]
	for row, number := range numbers {
		if number >= 0 {
			s.keyed = append(s.keyed, int32(row))
		}
	}
	return s.keyed
}

// findLikely looks up the whole keys of the rows whose first column has a bit.
func (x *index) findLikely(s *search, numbers []int32) {
	s.keyless = x.siftDense(s.keyless, s.keys[0])
	for i := range numbers {
		numbers[i] = -1
	}
	s.piece.Pick(&vector.Batch{Cols: s.keys}, s.keyless, nil)
	for k, number := range x.table.Find(&s.probe, s.piece.Cols, len(s.keyless)) {
		numbers[s.keyless[k]] = number
	}
}

// find looks up the keys of a batch. Several workers may call it at once.
func (x *index) find(s *search, b *vector.Batch, side *side) matches {
	s.keys = b.Columns(s.keys[:0], side.keys)
	var numbers []int32
	if x.words != nil {
		s.numbers = vector.Sized(s.numbers, b.Len)
		numbers = s.numbers
		if len(s.keys) > 1 {
			x.findLikely(s, numbers)
		} else {
			x.findDense(numbers, s.keys[0])
		}
	} else {
		numbers = x.table.Find(&s.probe, s.keys, b.Len)
	}
	if keyed := side.keyed(&s.keyed, b); len(keyed) < b.Len {
		s.keyless = vector.Without(s.keyless, vector.Rows(b.Len), keyed)
		for _, row := range s.keyless {
			numbers[row] = -1
		}
	}
	return matches{numbers, x.partners}
}
