package vector

import (
	"math/bits"
	"slices"
	"sync/atomic"
)

// KeyTable numbers keys, which are rows of some columns. Two nulls are the same key, and so are equal floats and two NaNs.
//
// It works in passes over a batch, so that cache misses overlap: it finds a number for each row by its hash alone, and
// then compares the keys a column at a time.
type KeyTable struct {
	Keys   Batch    // by number
	Hashes []uint64 // by number
	slots  []uint64 // the lower half of a hash above the number plus one; 0 is free
	shift  uint
}

// Probe is what one worker needs to use KeyTables.
type Probe struct {
	// Keys are the columns of the last call, with canonical floats.
	Keys    Batch
	hashes  []uint64
	numbers []int32
	fresh   []int32
	spans   []int64
	touched uint64
}

// Hash takes the next keys, and returns their hashes.
func (p *Probe) Hash(keys []*Vector, n int) []uint64 {
	p.Keys.canonical(keys, n)
	p.hashes, p.numbers = Hash(p.hashes, p.Keys.Cols, n), Sized(p.numbers, n)
	return p.hashes
}

// canonical makes the batch some columns, with canonical floats.
func (b *Batch) canonical(keys []*Vector, n int) {
	b.Reset(len(keys), n)
	for i, v := range keys {
		if b.Cols[i] = v; v.Kind == Float {
			b.Own(i).Canonical(v)
		}
	}
}

// Len returns the number of keys.
func (t *KeyTable) Len() int { return t.Keys.Len }

// Size returns the bytes that the table takes.
func (t *KeyTable) Size() int64 { return t.Keys.Size() + 8*int64(len(t.Hashes)+len(t.slots)) }

// Clear forgets the keys and keeps the memory. It begins again with few slots, since those stay in the cache.
func (t *KeyTable) Clear() {
	t.Keys.Clear()
	t.Hashes, t.slots = t.Hashes[:0], t.slots[:0]
}

// Reserve makes room for n keys.
func (t *KeyTable) Reserve(n int) {
	if n+n/2 < len(t.slots) {
		return
	}
	size := bits.Len(uint(n + n/2 + 8))
	if size < 18 { // A greater step saves moving the keys, and wastes little.
		size += size & 1
	}
	t.slots, t.shift = Grown(t.slots[:0], 1<<size), uint(64-size)
	for number, h := range t.Hashes {
		s := h >> t.shift
		for t.slots[s] != 0 {
			s = (s + 1) & (1<<size - 1)
		}
		t.slots[s] = h<<32 | uint64(number+1)
	}
}

// cachedSlots is how many slots stay in the cache of a core.
const cachedSlots = 1 << 15

// touch loads the slots of a batch. The loop has no branch, so the processor waits for many at once.
func (t *KeyTable) touch(p *Probe) {
	if len(t.slots) <= cachedSlots {
		return
	}
	sum, slots, shift := uint64(0), t.slots, t.shift&63
	for _, h := range p.hashes {
		sum += slots[h>>shift]
	}
	p.touched = sum
}

// Add returns the number of each row's key, and the rows that brought new keys, in the order of their numbers.
func (t *KeyTable) Add(p *Probe, keys []*Vector, n int) (numbers, fresh []int32) {
	p.Hash(keys, n)
	t.Reserve(t.Len() + n)
	t.touch(p)
	numbers, fresh = p.numbers, Sized(p.fresh, n)[:0]
	slots, shift, mask, next := t.slots, t.shift&63, uint64(len(t.slots)-1), uint64(t.Len())
	for i, h := range p.hashes {
		s := h >> shift
		e := slots[s]
		for e != 0 && uint32(e>>32) != uint32(h) {
			s = (s + 1) & mask
			e = slots[s]
		}
		if e == 0 {
			next++
			e = h<<32 | next
			slots[s], fresh = e, append(fresh, int32(i))
		}
		numbers[i] = int32(e) - 1
	}
	if len(fresh) > 0 {
		t.Keys.Append(&p.Keys, fresh)
		t.Hashes = appendRows(t.Hashes, p.hashes, fresh)
	}
	if len(fresh) < n && !t.allSame(p) {
		for i := range numbers {
			if t.same(p, i, numbers[i]) {
				continue
			}
			var s uint64
			if numbers[i], s = t.search(p, i); numbers[i] < 0 {
				numbers[i], fresh = int32(t.Len()), append(fresh, int32(i))
				t.Keys.Append(&p.Keys, fresh[len(fresh)-1:])
				t.Hashes = append(t.Hashes, p.hashes[i])
				slots[s] = p.hashes[i]<<32 | uint64(t.Len())
			}
		}
	}
	p.fresh = fresh
	return numbers, fresh
}

// Adopt makes the rows of some columns the keys of an empty table, without a copy. The table keeps them, and takes no more.
// Several workers may then call enter at once, each for other rows. It sets the number of each: that of a row with the same
// key, which is the same for all such rows.
func (t *KeyTable) Adopt(keys *Batch) (enter func(p *Probe, from int, numbers []int32)) {
	t.Reserve(keys.Len)
	t.Keys.canonical(keys.Cols, keys.Len)
	slots, shift, mask := t.slots, t.shift&63, uint64(len(t.slots)-1)
	return func(p *Probe, from int, numbers []int32) {
		p.Keys.Slice(&t.Keys, from, from+len(numbers))
		p.hashes = Hash(p.hashes, p.Keys.Cols, len(numbers))
		for _, h := range p.hashes { // as touch does
			p.touched += atomic.LoadUint64(&slots[h>>shift])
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

// Find returns the number of each row's key, -1 for one that the table lacks. Several workers may call it at once.
func (t *KeyTable) Find(p *Probe, keys []*Vector, n int) []int32 {
	p.Hash(keys, n)
	if t.Len() == 0 {
		return fill(p.numbers, -1)
	}
	t.touch(p)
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

// touchTexts loads the texts that a batch is compared with, as touch does.
func (p *Probe) touchTexts(v *Vector) {
	p.spans = Sized(p.spans, len(p.numbers))
	for i, k := range p.numbers {
		p.spans[i] = v.N[max(k, 0)]
	}
	sum, last := byte(0), int64(len(v.Data)-1)
	for _, w := range p.spans {
		sum += v.Data[min(w>>lengthBits, last)]
	}
	p.touched = uint64(sum)
}

func (t *KeyTable) allSame(p *Probe) bool {
	for c, v := range p.Keys.Cols {
		if own := t.Keys.Cols[c]; len(own.Data) > 4*cachedSlots {
			p.touchTexts(own)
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

// search compares whole keys. It returns -1 and a free slot for a key that the table lacks.
func (t *KeyTable) search(p *Probe, row int) (number int32, slot uint64) {
	for slot = p.hashes[row] >> t.shift; t.slots[slot] != 0; slot = (slot + 1) & uint64(len(t.slots)-1) {
		if number = int32(t.slots[slot]) - 1; t.same(p, row, number) {
			return number, slot
		}
	}
	return -1, slot
}
