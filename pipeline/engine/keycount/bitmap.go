package keycount

import (
	"errors"
	"math"
	"math/bits"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// bitmap has one bit for each integer near the first one. Ids are mostly that close, and then need no hashes and no disk.
type bitmap struct {
	begin  sync.Once
	first  uint64 // the integer of bit 0
	words  uint64
	shards []bitmapShard
}

type bitmapShard struct {
	mu     sync.Mutex
	memory []byte
	added  int64
	// The words from..to (exclusive) have all bits that are set.
	from, to uint64
}

func newBitmap(workers int, memory int64) *bitmap {
	shards := shardsFor(workers, memory)
	return &bitmap{words: uint64(max(memory/shards/8, 1)), shards: make([]bitmapShard, shards)}
}

func (s *bitmapShard) bits() []uint64 {
	return unsafe.Slice((*uint64)(unsafe.Pointer(unsafe.SliceData(s.memory))), len(s.memory)/8)
}

// add takes the integers that it has a bit for, and returns the others.
func (b *bitmap) add(worker int, hashes []Hash) (others []Hash, err error) {
	if len(hashes) == 0 {
		return nil, nil
	}
	b.begin.Do(func() { b.first = hashes[0].lo - b.words*64/2 })
	s := &b.shards[worker%len(b.shards)]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.memory == nil {
		if s.memory, err = mapMemory(int64(b.words) * 8); err != nil {
			return nil, err
		}
		s.from = b.words
	}
	words, first, from, to, others := s.bits(), b.first, s.from, s.to, hashes[:0]
	for _, h := range hashes {
		if at := (h.lo - first) / 64; at < uint64(len(words)) {
			words[at] |= 1 << ((h.lo - first) % 64)
			from, to = min(from, at), max(to, at+1)
		} else {
			others = append(others, h)
		}
	}
	s.from, s.to, s.added = from, to, s.added+int64(len(hashes)-len(others))
	return others, nil
}

// repeated returns how many of the integers equal an earlier one.
func (b *bitmap) repeated() (n int64) {
	for i := range b.shards {
		s := &b.shards[i]
		n += s.added
		for at := s.from; at < s.to; at++ {
			word := s.bits()[at]
			for k := range i {
				if earlier := &b.shards[k]; earlier.from <= at && at < earlier.to {
					word &^= earlier.bits()[at]
				}
			}
			n -= int64(bits.OnesCount64(word))
		}
	}
	return n
}

func (b *bitmap) close() (err error) {
	for i := range b.shards {
		if memory := b.shards[i].memory; memory != nil {
			err = errors.Join(err, unix.Munmap(memory))
		}
	}
	b.shards = nil
	return err
}

// denseSet has integers that lie close together. It is much smaller than their table, and so stays in a processor's cache.
type denseSet struct {
	first uint64
	words []uint64
}

// denseSetOf returns nil if the set would be larger than the hashes.
func denseSetOf(hashes []Hash) *denseSet {
	low, high := int64(math.MaxInt64), int64(math.MinInt64)
	for _, h := range hashes {
		low, high = min(low, int64(h.lo)), max(high, int64(h.lo))
	}
	span := uint64(high) - uint64(low)
	if span/8 >= uint64(int64(len(hashes))*hashSize) {
		return nil
	}
	s := &denseSet{uint64(low), make([]uint64, span/64+1)}
	for _, h := range hashes {
		at := h.lo - s.first
		s.words[at/64] |= 1 << (at % 64)
	}
	return s
}

func (s *denseSet) lacks(hashes []Hash) []Hash {
	lacking := hashes[:0]
	for _, h := range hashes {
		if at := h.lo - s.first; at/64 >= uint64(len(s.words)) || s.words[at/64]&(1<<(at%64)) == 0 {
			lacking = append(lacking, h)
		}
	}
	return lacking
}
