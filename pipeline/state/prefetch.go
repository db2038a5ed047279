package state

import (
	"encoding/binary"
	"hash/maphash"
)

// MaxPrefetch is the number of keys that Prefetch accepts.
const MaxPrefetch = 32

const cacheLine = 64

// Prefetch loads the records of keys into the CPU's cache. In a large table, Find waits for one cache miss after
// another; here the misses of different keys overlap. It neither moves the cursor nor reads from disk.
func (t *Table) Prefetch(keys [][]byte) {
	var hashes, entries [MaxPrefetch]uint64
	for i, key := range keys {
		hashes[i] = maphash.Bytes(t.seed, key) &^ offsetMask
	}
	for i := range keys {
		entries[i] = t.index.peek(t.homeSlot(hashes[i]))
	}
	for i := range keys {
		for slot := t.homeSlot(hashes[i]); entries[i] != 0 && entries[i]&^offsetMask != hashes[i]; entries[i] = t.index.peek(slot) {
			slot = t.nextSlot(slot)
		}
	}
	for i := range keys {
		t.prefetchRecord(int64(entries[i]&offsetMask) * 8)
	}
}

func (t *Table) prefetchRecord(offset int64) {
	t.prefetched += t.log.peek(offset/8) + t.log.peek((offset+cacheLine)/8)
}

// peek is like word, but returns 0 if the page is not in memory.
func (s *pagedBuffer) peek(i int64) uint64 {
	n := int(8 * i / pageSize)
	if n >= len(s.pages) || s.pages[n].data == nil {
		return 0
	}
	return binary.LittleEndian.Uint64(s.pages[n].data[8*i%pageSize:])
}
