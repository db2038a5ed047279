package parquet

import (
	"bytes"
	"hash/maphash"
	"sync"
	"weak"
)

// recent remembers what some bytes were decoded to, until the garbage collector finds the result unused. The results
// are shared, and must not be modified.
type recent[T any] struct {
	mu    sync.Mutex
	slots [64]weak.Pointer[decoded[T]] // by hash
}

type decoded[T any] struct {
	value   T
	encoded []byte
}

var recentSeed = maphash.MakeSeed()

// decode returns the value for some bytes, which it retains. It calls fill unless it still has that value.
func (r *recent[T]) decode(encoded []byte, fill func(*T) error) (*T, error) {
	slot := &r.slots[maphash.Bytes(recentSeed, encoded)%uint64(len(r.slots))]
	r.mu.Lock()
	d := slot.Value()
	r.mu.Unlock()
	if d != nil && bytes.Equal(d.encoded, encoded) {
		return &d.value, nil
	}
	d = &decoded[T]{encoded: encoded}
	if err := fill(&d.value); err != nil {
		return nil, err
	}
	pointer := weak.Make(d)
	r.mu.Lock()
	*slot = pointer
	r.mu.Unlock()
	return &d.value, nil
}
