package parquet

import (
	"bytes"
	"hash/maphash"
	"sync"
	"weak"
)

// decodeCache remembers what some bytes were decoded to, until the garbage collector finds the result unused. The results
// are shared, and must not be modified.
type decodeCache[T any] struct {
	mu    sync.Mutex
	slots [64]weak.Pointer[decoded[T]] // by hash
}

type decoded[T any] struct {
	value   T
	encoded []byte
}

var cacheSeed = maphash.MakeSeed()

// decode returns the value for some bytes, which it retains. It calls fill unless it still has that value.
func (c *decodeCache[T]) decode(encoded []byte, fill func(*T) error) (*T, error) {
	slot := &c.slots[maphash.Bytes(cacheSeed, encoded)%uint64(len(c.slots))]
	c.mu.Lock()
	d := slot.Value()
	c.mu.Unlock()
	if d != nil && bytes.Equal(d.encoded, encoded) {
		return &d.value, nil
	}
	d = &decoded[T]{encoded: encoded}
	if err := fill(&d.value); err != nil {
		return nil, err
	}
	pointer := weak.Make(d)
	c.mu.Lock()
	*slot = pointer
	c.mu.Unlock()
	return &d.value, nil
}
