package barn

import (
	"strings"
)

// Value is the value of a key, with its revisions. Data is shared by all readers and must not be modified.
type Value struct {
	Data    []byte
	Rev     uint64 // log index of the command that last wrote the key
	Created uint64 // log index of the command that most recently created the key
}

// ReadMode specifies how up to date a View must be.
type ReadMode uint8

const (
	// Linearizable reads see every write that was acknowledged before the call. Only the leader serves them, after a
	// leadership check that starts after the call.
	Linearizable ReadMode = iota
	// Stale reads see this replica's complete state at some earlier index, without contacting other replicas. On a
	// partitioned replica, that state may be arbitrarily old.
	Stale
)

// View is the map at one log index. It is immutable, safe for concurrent use and cheap to obtain. A caller may
// retain it, but the memory that it references cannot be freed in the meantime.
type View struct{ s *state }

// state is a published, immutable version of the map.
type state struct {
	kv    *keymap
	index uint64 // log index of the last command included
	// offset is added to Raft's indexes wherever they leave this package or become revisions. Indexes must only grow, but
	// a restored backup can come from a longer log than this cluster's. It is the value of offsetKey.
	offset uint64
}

// Index returns the log index of the last command that the View includes.
func (v View) Index() uint64 { return v.s.index + v.s.offset }

// Cursor returns the position from which a Watch sees every change made after this View.
func (v View) Cursor() Cursor { return Cursor{Index: v.Index(), Seq: endOfEntry} }

// Get returns the value of a key.
func (v View) Get(key string) (Value, bool) {
	if isInternal(key) {
		return Value{}, false
	}
	return v.s.kv.Get(key)
}

// Range calls fn for each key that starts with prefix, in ascending byte order, until fn returns false.
func (v View) Range(prefix string, fn func(key string, val Value) bool) {
	v.RangeFrom(prefix, prefixEnd(prefix), fn)
}

// RangeFrom calls fn for each key in [start, end) in ascending order, until fn returns false. An empty end means no
// upper bound.
func (v View) RangeFrom(start, end string, fn func(key string, val Value) bool) {
	v.s.kv.AscendRange(skipInternal(start), end, fn)
}

// Key prefixes reserved by Barn. Internal keys sort before all other keys, and are hidden from View, Tx and watches.
// In all other respects they are ordinary keys, so tables and snapshots need no special handling for them.
const (
	internalPrefix = "\x00"
	auditPrefix    = "/audit/"
	maxKeyBytes    = 4096 // bbolt's limit is 32768
)

func isInternal(key string) bool { return strings.HasPrefix(key, internalPrefix) }

func skipInternal(start string) string {
	if start < "\x01" {
		return "\x01"
	}
	return start
}

// prefixEnd returns the smallest key that sorts after all keys with the given prefix, or "" if there is none.
func prefixEnd(prefix string) string {
	b := []byte(prefix)
	for i := len(b) - 1; i >= 0; i-- {
		if b[i] < 0xff {
			b[i]++
			return string(b[:i+1])
		}
	}
	return ""
}
