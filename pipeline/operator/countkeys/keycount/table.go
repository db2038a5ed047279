package keycount

import (
	"errors"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
)

// count fills a table with each share of each bucket, and adds up what measure says of them.
func (s *store) count(room Room, measure func(t *table, bucket int) (int64, error)) (int64, error) {
	s.sort()
	var (
		wg        sync.WaitGroup
		next, sum atomic.Int64
		failures  = make([]error, room.Workers)
	)
	for w := range room.Workers {
		wg.Go(func() {
			t := newTable(room.Tables / int64(room.Workers))
			for b := next.Add(1) - 1; b < buckets && failures[w] == nil; b = next.Add(1) - 1 {
				var n int64
				n, failures[w] = s.countShare(t, int(b), share{}, measure)
				sum.Add(n)
			}
		})
	}
	wg.Wait()
	return sum.Load(), errors.Join(failures...)
}

// countShare halves a share that has more different keys than the table takes.
func (s *store) countShare(t *table, b int, of share, measure func(*table, int) (int64, error)) (int64, error) {
	t.reset(of, s.size(b))
	fits, err := s.read(b, t.buf, t.add)
	if err != nil {
		return 0, err
	}
	if fits {
		return measure(t, b)
	}
	bit := of.mask + 1
	first, err := s.countShare(t, b, share{of.mask | bit, of.value}, measure)
	if err != nil {
		return 0, err
	}
	second, err := s.countShare(t, b, share{of.mask | bit, of.value | bit}, measure)
	return first + second, err
}

// share is the part of a bucket whose mixed values have some bits.
type share struct{ mask, value uint64 }

// keep deletes the keys of other shares.
func (s share) keep(keys []Key) []Key {
	if s.mask == 0 {
		return keys
	}
	return slices.DeleteFunc(keys, func(k Key) bool { return k.mixed()&s.mask != s.value })
}

const (
	// slotsPerKey keeps collisions rare, because each one is a mispredicted branch.
	slotsPerKey = 4
	bytesPerKey = keySize + 2*slotsPerKey*4
)

// table is a set of the keys of one bucket, with open addressing.
type table struct {
	limit    int // of different keys
	of       share
	slots    []uint32 // places in keys, counted from 1; 0: free
	shift    int
	keys     []Key
	repeated int64
	buf      []Key // for reading a store
}

func newTable(memory int64) *table {
	return &table{buf: make([]Key, transferKeys), limit: int(min(max(memory/bytesPerKey, 1024), 1<<28))}
}

// reset empties the table, for at most so many keys.
func (t *table) reset(of share, keys int) {
	keys = min(keys, t.limit)
	width := max(bits.Len(uint(keys*slotsPerKey)), 1)
	if cap(t.slots) < 1<<width {
		t.slots = make([]uint32, 1<<width)
	}
	if cap(t.keys) < keys {
		t.keys = make([]Key, 0, min(keys+keys/8, t.limit))
	}
	t.of, t.slots, t.shift, t.keys, t.repeated = of, t.slots[:1<<width], 64-width, t.keys[:0], 0
	clear(t.slots)
}

// add reports whether the table had room for the page, which it may change.
func (t *table) add(page []Key) bool {
	page = t.of.keep(page)
	slots, keys, shift := t.slots, t.keys, t.shift&63
	for i := range page {
		k := &page[i]
		at := k.mixed() >> shift
		for slots[at] != 0 && keys[slots[at]-1] != *k {
			at = (at + 1) & uint64(len(slots)-1)
		}
		if slots[at] != 0 {
			continue
		}
		n := len(keys)
		if n == cap(keys) {
			return false
		}
		keys = keys[:n+1]
		keys[n], slots[at] = *k, uint32(n+1)
	}
	t.repeated += int64(len(page) - (len(keys) - len(t.keys)))
	t.keys = keys
	return true
}

// lacks counts the keys of the table's share that it does not have. It may change the page.
func (t *table) lacks(page []Key) (n int64) {
	page = t.of.keep(page)
	for i := range page {
		k := &page[i]
		at := k.mixed() >> (t.shift & 63)
		for t.slots[at] != 0 && t.keys[t.slots[at]-1] != *k {
			at = (at + 1) & uint64(len(t.slots)-1)
		}
		if t.slots[at] == 0 {
			n++
		}
	}
	return n
}
