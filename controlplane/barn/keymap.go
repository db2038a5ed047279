package barn

import "github.com/runink/runink/internal/sorted"

// keymap is the map of keys to values, in two layers. While there is little, all of it is in memory and
// stored is nil. Beyond memoryLimit, memory has what changed since stored, a version of the tables, and hides
// what stored has of the same keys.
//
// Like the tree in it, it has one writer at a time, and its copies are versions of their own that cost nothing.
type keymap struct {
	memory sorted.Map[string, Value]
	bytes  int // of keys and values in memory
	stored *stored
	marks  int // keys in memory that are removed
	keys   int // of both layers
}

// memoryLimit is how many bytes of keys and values stay in memory. Their tree takes about as much again.
const memoryLimit = 48 << 20

// marksLimit is how many removed keys are hidden before the tables, which lack them soon, are looked at anew: who looks
// for the first key of many that were removed passes them all.
const marksLimit = 1000

func newMap() *keymap { return layered(nil) }

// layered is a map with the content of s.
func layered(s *stored) *keymap {
	m := &keymap{memory: sorted.NewMap[string, Value](), stored: s}
	if s != nil {
		m.keys = s.keys
	}
	return m
}

// removed marks a key in memory that stored has and the map has not. The revisions of a value begin at 1.
var removed = Value{}

func (v Value) isRemoved() bool { return v.Created == 0 }

// Copy returns a version of the map that later writes to m do not change.
func (m *keymap) Copy() *keymap {
	c := *m
	c.memory = m.memory.Copy()
	return &c
}

// Len is the number of keys.
func (m *keymap) Len() int { return m.keys }

// Get returns the value of a key.
func (m *keymap) Get(key string) (Value, bool) {
	v, ok := m.memory.Get(key)
	switch {
	case m.stored == nil:
		return v, ok
	case ok:
		return v, !v.isRemoved()
	}
	return m.stored.get(key)
}

// Set sets the value of a key, and returns the value that it had.
func (m *keymap) Set(key string, v Value) (old Value, had bool) {
	old, had = m.set(key, v)
	switch {
	case m.stored == nil:
	case had:
		had = !old.isRemoved()
	default:
		old, had = m.stored.get(key)
	}
	if !had {
		m.keys++
	}
	return old, had
}

func (m *keymap) set(key string, v Value) (old Value, had bool) {
	if old, had = m.memory.Set(key, v); had {
		m.bytes += len(v.Data) - len(old.Data)
		m.mark(old, -1)
	} else {
		m.bytes += len(key) + len(v.Data)
	}
	m.mark(v, 1)
	return old, had
}

func (m *keymap) mark(v Value, n int) {
	if m.stored != nil && v.isRemoved() {
		m.marks += n
	}
}

// Delete removes a key, and returns the value that it had.
func (m *keymap) Delete(key string) (Value, bool) {
	old, had := m.Get(key)
	if !had {
		return Value{}, false
	}
	m.keys--
	if m.stored != nil && m.stored.has(key) {
		m.set(key, removed)
	} else if v, ok := m.memory.Delete(key); ok {
		m.bytes -= len(key) + len(v.Data)
	}
	return old, true
}

// Scan calls fn for all keys, ascending, until it returns false.
func (m *keymap) Scan(fn func(key string, v Value) bool) { m.Ascend("", fn) }

// Ascend calls fn for the keys from start on, ascending, until it returns false. fn may write to the map only if it
// returns false then.
func (m *keymap) Ascend(start string, fn func(key string, v Value) bool) {
	if m.stored == nil {
		m.memory.Ascend(start, fn)
		return
	}
	disk, more := m.stored.from(start), true
	m.memory.Ascend(start, func(key string, v Value) bool {
		for other, stored, ok := disk.entry(); ok && other <= key; other, stored, ok = disk.entry() {
			disk.next()
			if more = other == key || fn(other, stored); !more {
				return false
			}
		}
		more = v.isRemoved() || fn(key, v)
		return more
	})
	for more {
		key, v, ok := disk.entry()
		if !ok {
			return
		}
		disk.next()
		more = fn(key, v)
	}
}

// over returns the same map with what is in s left out of memory; changed are the keys whose values s lacks.
func (m *keymap) over(s *stored, changed map[string]struct{}) *keymap {
	n := layered(s)
	for k := range changed {
		if v, ok := m.Get(k); ok {
			n.set(k, v)
		} else if s.has(k) {
			n.set(k, removed)
		}
	}
	n.keys = m.keys
	return n
}
