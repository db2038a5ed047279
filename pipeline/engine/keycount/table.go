package keycount

import (
	"errors"
	"math/bits"
	"sync"
	"sync/atomic"
)

// count fills a table with each share of each bucket, and adds up what measure says of them.
func (s *store) count(room Room, measure func(t *table, bucket int) (int64, error)) (int64, error) {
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

// countShare halves a share that has more different hashes than the table takes.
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

// sample returns a table of at most memory bytes with hashes that the store has so far. Workers may go on adding.
func (s *store) sample(memory int64) (*table, error) {
	for i := range s.shards {
		s.shards[i].mu.Lock()
		defer s.shards[i].mu.Unlock()
	}
	t, hashes := newTable(memory), 0
	for b := range buckets {
		hashes += s.size(b)
	}
	t.reset(share{}, hashes)
	for b := range buckets {
		if fits, err := s.read(b, t.buf, t.add); !fits {
			return t, err
		}
	}
	return t, nil
}

// share is the part of a bucket whose hashes end in some bits.
type share struct{ mask, value uint64 }

const (
	// slotsPerKey keeps collisions rare, because each one is a mispredicted branch.
	slotsPerKey = 4
	bytesPerKey = hashSize + 2*slotsPerKey*4
)

// table is a set of hashes with open addressing.
type table struct {
	limit    int // of different hashes
	of       share
	slots    []uint32 // places in hashes, counted from 1; 0: free
	shift    int
	hashes   []Hash
	repeated int64
	buf      []Hash // for reading a store
}

func newTable(memory int64) *table {
	return &table{buf: make([]Hash, transferKeys), limit: int(min(max(memory/bytesPerKey, 1024), 1<<28))}
}

// reset empties the table, for at most so many hashes.
func (t *table) reset(of share, hashes int) {
	hashes = min(hashes, t.limit)
	width := bits.Len(uint(hashes * slotsPerKey))
	if cap(t.slots) < 1<<width {
		t.slots = make([]uint32, 1<<width)
	}
	if cap(t.hashes) < hashes {
		t.hashes = make([]Hash, 0, min(hashes+hashes/8, t.limit))
	}
	t.of, t.slots, t.shift, t.hashes, t.repeated = of, t.slots[:1<<width], 64-width, t.hashes[:0], 0
	clear(t.slots)
}

// add reports whether the table had room for the page.
func (t *table) add(page []Hash) bool {
	of, slots, shift, hashes, repeated := t.of, t.slots, t.shift&63, t.hashes, t.repeated
	mask := uint64(len(slots) - 1)
	for _, h := range page {
		if h.hi&of.mask != of.value {
			continue
		}
		at := h.hi << bucketBits >> shift & mask
		for slots[at] != 0 && hashes[slots[at]-1] != h {
			at = (at + 1) & mask
		}
		if slots[at] != 0 {
			repeated++
			continue
		}
		if len(hashes) == cap(hashes) {
			t.hashes = hashes
			return false
		}
		hashes = append(hashes, h)
		slots[at] = uint32(len(hashes))
	}
	t.hashes, t.repeated = hashes, repeated
	return true
}

// lacks returns the hashes of the table's share that it does not have, in the memory of page.
func (t *table) lacks(page []Hash) []Hash {
	lacking := page[:0]
	of, slots, shift, hashes := t.of, t.slots, t.shift&63, t.hashes
	mask := uint64(len(slots) - 1)
	for _, h := range page {
		if h.hi&of.mask != of.value {
			continue
		}
		at := h.hi << bucketBits >> shift & mask
		for slots[at] != 0 && hashes[slots[at]-1] != h {
			at = (at + 1) & mask
		}
		if slots[at] == 0 {
			lacking = append(lacking, h)
		}
	}
	return lacking
}
