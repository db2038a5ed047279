package join

import (
	"math/bits"

	"github.com/runink/runink/pipeline/vector"
)

// index looks up the rows of the right side by key.
type index struct {
	// Integer keys in a narrow range are stored in a bitmap, and a key's number is the count of set bits before it.
	// That lookup needs no hashing or comparison, and usually stays in the CPU cache. All other keys are stored in a
	// hash table. For a multi-column key, a bitmap of the first column filters out most non-matching rows before the
	// table lookup.
	low   int64
	words []denseWord
	table vector.KeyTable

	rowLists
}

// denseWord holds the bits for 32 consecutive key values, and the number of keys in all earlier words.
type denseWord struct {
	bits       uint32
	keysBefore int32
}

// rowLists maps each key number to its right rows.
type rowLists struct {
	starts []int32 // each number's offset in rows; nil if every number has exactly one row
	rows   []int32 // nil if each number is its own row index
}

// matches holds the matching right rows for each row of a batch.
type matches struct {
	numbers []int32 // key number per row; negative if there is no match
	rowLists
}

// appendTo appends the right rows for a key number to dst.
func (p *rowLists) appendTo(dst []int32, number int32) []int32 {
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

// searchBuffers is one worker's scratch memory for index lookups.
type searchBuffers struct {
	probe     vector.Probe
	keys      []*vector.Vector
	numbers   []int32
	matchable []int32
	rowBuf    []int32
	chunk     vector.Batch
}

// indexBytes is the approximate memory that an index needs per row, excluding its copy of the keys.
const indexBytes = 32

// findDense looks up the keys from row first on.
func (x *index) findDense(numbers []int32, keys *vector.Vector, first int) {
	words, low, last := x.words, x.low, uint64(len(x.words)-1)
	for i, key := range keys.N[first : first+len(numbers)] {
		at := uint64(key - low)
		w, bit := words[min(at/32, last)], at%32
		numbers[i] = (w.keysBefore + int32(bits.OnesCount32(w.bits&(1<<bit-1)))) | (int32(w.bits>>bit&1) - 1)
	}
	for i, hi := range keys.Hi[min(first, len(keys.Hi)):min(first+len(numbers), len(keys.Hi))] {
		if hi != 0 {
			numbers[i] = -1
		}
	}
}

// filterDense returns the rows whose key is in the bitmap and not null. It ignores the high words of wide keys.
func (x *index) filterDense(dst []int32, keys *vector.Vector) []int32 {
	dst = vector.Sized(dst, keys.Len())
	words, low, last, n := x.words, x.low, uint64(len(x.words)-1), 0
	for i, key := range keys.N {
		at := uint64(key - low)
		dst[n] = int32(i)
		n += int(words[min(at/32, last)].bits >> (at % 32) & 1)
	}
	return keys.NonNull(dst, dst[:n])
}

// canFilterDense reports whether the bitmap alone determines which rows of b have a match.
func (x *index) canFilterDense(b *vector.Batch, side *side) bool {
	return x.words != nil && len(side.keys) == 1 && len(b.Cols[side.keys[0]].Hi) == 0
}

// matchingRows returns the rows of b that have a match.
func (x *index) matchingRows(s *searchBuffers, b *vector.Batch, side *side) []int32 {
	if x.canFilterDense(b, side) {
		s.matchable = x.filterDense(s.matchable, b.Cols[side.keys[0]])
		return s.matchable
	}
	numbers := x.find(s, b, side).numbers
	s.matchable = vector.Sized(s.matchable, len(numbers))
	n := 0
	for row, number := range numbers {
		s.matchable[n] = int32(row)
		n += vector.Bit(number >= 0)
	}
	return s.matchable[:n]
}

// findPrefiltered looks up multi-column keys in the hash table, skipping the rows whose first column is not in the
// bitmap.
func (x *index) findPrefiltered(s *searchBuffers, numbers []int32) {
	s.rowBuf = x.filterDense(s.rowBuf, s.keys[0])
	for i := range numbers {
		numbers[i] = -1
	}
	s.chunk.Pick(&vector.Batch{Cols: s.keys}, s.rowBuf, nil)
	for k, number := range x.table.Find(&s.probe, s.chunk.Cols, len(s.rowBuf)) {
		numbers[s.rowBuf[k]] = number
	}
}

// find looks up the keys of a batch. Workers may call it concurrently.
func (x *index) find(s *searchBuffers, b *vector.Batch, side *side) matches {
	s.keys = b.Columns(s.keys[:0], side.keys)
	var numbers []int32
	if x.words != nil {
		s.numbers = vector.Sized(s.numbers, b.Len)
		numbers = s.numbers
		if len(s.keys) > 1 {
			x.findPrefiltered(s, numbers)
		} else {
			x.findDense(numbers, s.keys[0], 0)
		}
	} else {
		numbers = x.table.Find(&s.probe, s.keys, b.Len)
	}
	side.unmatchMissing(numbers, b)
	return matches{numbers, x.rowLists}
}
