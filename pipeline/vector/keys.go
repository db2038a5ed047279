package vector

import (
	"math/bits"
	"slices"
	"sync/atomic"
)

// KeyTable is a hash table that assigns consecutive numbers to distinct keys. A key is one row of a set of columns.
// Two nulls are the same key, and so are two equal floats or two NaNs.
//
// It processes a batch in several passes, so that cache misses overlap. It first finds a candidate number for each
// row from its hash alone, and then verifies the keys one column at a time.
type KeyTable struct {
	Keys   Batch    // indexed by key number
	Hashes []uint64 // indexed by key number
	slots  []uint64 // each slot has the low 32 bits of the hash in its high half and the key number plus one in its low half; 0 is a free slot
	shift  uint
}

// Probe holds the scratch space that one worker needs to use a KeyTable.
type Probe struct {
	// Keys holds the key columns of the last call, with canonical floats.
	Keys        Batch
	hashes      []uint64
	numbers     []int32
	newRows     []int32
	spans       []int64
	prefetchSum uint64
}

// Hash sets the probe's keys and returns their hashes.
func (p *Probe) Hash(keys []*Vector, n int) []uint64 {
	p.Keys.setCanonical(keys, n)
	p.hashes, p.numbers = Hash(p.hashes, p.Keys.Cols, n), Sized(p.numbers, n)
	return p.hashes
}

// setCanonical sets the batch to the given columns, with canonical floats.
func (b *Batch) setCanonical(keys []*Vector, n int) {
	b.Reset(len(keys), n)
	for i, v := range keys {
		b.Cols[i] = v
		if v.Kind == Float {
			b.Own(i).Canonical(v)
		}
	}
}

// Len returns the number of keys.
func (t *KeyTable) Len() int { return t.Keys.Len }

// Size returns the size of the table in bytes.
func (t *KeyTable) Size() int64 { return t.Keys.Size() + 8*int64(len(t.Hashes)+len(t.slots)) }

// Clear removes all keys but keeps the memory. The table restarts with few slots, because a small table stays in the
// CPU cache.
func (t *KeyTable) Clear() {
	t.Keys.Clear()
	t.Hashes, t.slots = t.Hashes[:0], t.slots[:0]
}

// Reserve ensures capacity for n keys.
func (t *KeyTable) Reserve(n int) {
	if n+n/2 < len(t.slots) {
		return
	}
	size := bits.Len(uint(n + n/2 + 8))
	if size < 18 { // Small tables grow in larger steps, which avoids rehashing and wastes little memory.
		size += size & 1
	}
	t.slots, t.shift = Zeros(t.slots, 1<<size), uint(64-size)
	for number, h := range t.Hashes {
		s := h >> t.shift
		for t.slots[s] != 0 {
			s = (s + 1) & (1<<size - 1)
		}
		t.slots[s] = h<<32 | uint64(number+1)
	}
}

// cachedSlots is the number of slots that fit in the cache of one core.
const cachedSlots = 1 << 15

// prefetch loads the slots for a batch into the cache. The loop has no branches, so the CPU can overlap many loads.
func (t *KeyTable) prefetch(p *Probe) {
	if len(t.slots) <= cachedSlots {
		return
	}
	sum, slots, shift := uint64(0), t.slots, t.shift&63
	for _, h := range p.hashes {
		sum += slots[h>>shift]
	}
	p.prefetchSum = sum
}

// Add inserts the keys and returns the key number of each row. It also returns the rows that introduced new keys, in
// the order of their key numbers.
func (t *KeyTable) Add(p *Probe, keys []*Vector, n int) (numbers, newRows []int32) {
	p.Hash(keys, n)
	t.Reserve(t.Len() + n)
	t.prefetch(p)
	numbers, newRows = p.numbers, Sized(p.newRows, n)[:0]
	slots, shift, mask, keyCount := t.slots, t.shift&63, uint64(len(t.slots)-1), uint64(t.Len())
	for i, h := range p.hashes {
		s := h >> shift
		e := slots[s]
		for e != 0 && uint32(e>>32) != uint32(h) {
			s = (s + 1) & mask
			e = slots[s]
		}
		if e == 0 {
			keyCount++
			e = h<<32 | keyCount
			slots[s], newRows = e, append(newRows, int32(i))
		}
		numbers[i] = int32(e) - 1
	}
	if len(newRows) > 0 {
		t.Keys.Append(&p.Keys, newRows)
		t.Hashes = appendRows(t.Hashes, p.hashes, newRows)
	}
	if len(newRows) < n && !t.allSame(p) {
		for i := range numbers {
			if t.same(p, i, numbers[i]) {
				continue
			}
			var s uint64
			if numbers[i], s = t.search(p, i); numbers[i] < 0 {
				numbers[i], newRows = int32(t.Len()), append(newRows, int32(i))
				t.Keys.Append(&p.Keys, newRows[len(newRows)-1:])
				t.Hashes = append(t.Hashes, p.hashes[i])
				slots[s] = p.hashes[i]<<32 | uint64(t.Len())
			}
		}
	}
	p.newRows = newRows
	return numbers, newRows
}

// Adopt initialises an empty table with the rows of keys, without copying them. The table retains the columns and
// accepts no further keys.
//
// Several workers may then call insert concurrently, each for a different range of rows. insert sets each row's
// number to the index of a row with the same key. All rows with equal keys get the same number.
func (t *KeyTable) Adopt(keys *Batch) (insert func(p *Probe, from int, numbers []int32)) {
	t.Reserve(keys.Len)
	t.Keys.setCanonical(keys.Cols, keys.Len)
	slots, shift, mask := t.slots, t.shift&63, uint64(len(t.slots)-1)
	return func(p *Probe, from int, numbers []int32) {
		p.Keys.Reset(len(t.Keys.Cols), len(numbers))
		p.Keys.sliceColumns(&t.Keys, from, from+len(numbers))
		p.hashes = Hash(p.hashes, p.Keys.Cols, len(numbers))
		for _, h := range p.hashes { // prefetch the slots
			p.prefetchSum += atomic.LoadUint64(&slots[h>>shift])
		}
		for i, h := range p.hashes {
			for s := h >> shift; ; s = (s + 1) & mask {
				if atomic.LoadUint64(&slots[s]) == 0 && atomic.CompareAndSwapUint64(&slots[s], 0, h<<32|uint64(from+i+1)) {
					numbers[i] = int32(from + i)
					break
				}
				if e := atomic.LoadUint64(&slots[s]); uint32(e>>32) == uint32(h) && t.same(p, i, int32(e)-1) {
					numbers[i] = int32(e) - 1
					break
				}
			}
		}
	}
}

// Find returns the key number of each row, or -1 for a key that is not in the table. It is safe for concurrent use
// by workers with separate probes.
func (t *KeyTable) Find(p *Probe, keys []*Vector, n int) []int32 {
	p.Hash(keys, n)
	if t.Len() == 0 {
		return fill(p.numbers, -1)
	}
	t.prefetch(p)
	numbers, slots, shift, mask := p.numbers, t.slots, t.shift&63, uint64(len(t.slots)-1)
	for i, h := range p.hashes {
		s := h >> shift
		e := slots[s]
		for e != 0 && uint32(e>>32) != uint32(h) {
			s = (s + 1) & mask
			e = slots[s]
		}
		numbers[i] = int32(e) - 1
	}
	if !t.allSame(p) {
		for i, k := range numbers {
			if k >= 0 && !t.same(p, i, k) {
				numbers[i], _ = t.search(p, i)
			}
		}
	}
	return numbers
}

// prefetchTexts is like prefetch, but loads the stored strings that the batch will be compared with.
func (p *Probe) prefetchTexts(v *Vector) {
	p.spans = Sized(p.spans, len(p.numbers))
	for i, k := range p.numbers {
		p.spans[i] = v.N[max(k, 0)]
	}
	sum, last := byte(0), int64(len(v.Data)-1)
	for _, w := range p.spans {
		sum += v.Data[min(w>>lengthBits, last)]
	}
	p.prefetchSum = uint64(sum)
}

func (t *KeyTable) allSame(p *Probe) bool {
	for c, v := range p.Keys.Cols {
		if stored := t.Keys.Cols[c]; len(stored.Data) > 4*cachedSlots {
			p.prefetchTexts(stored)
		}
		if !AllSame(v, t.Keys.Cols[c], p.numbers) {
			return false
		}
	}
	return true
}

func (t *KeyTable) same(p *Probe, row int, number int32) bool {
	c := -1
	return !slices.ContainsFunc(p.Keys.Cols, func(v *Vector) bool {
		c++
		return !Same(v, row, t.Keys.Cols[c], int(number))
	})
}

// search looks up a row by comparing full keys. If the key is not in the table, it returns -1 and a free slot.
func (t *KeyTable) search(p *Probe, row int) (number int32, slot uint64) {
	for slot = p.hashes[row] >> t.shift; t.slots[slot] != 0; slot = (slot + 1) & uint64(len(t.slots)-1) {
		if number = int32(t.slots[slot]) - 1; t.same(p, row, number) {
			return number, slot
		}
	}
	return -1, slot
}
