package barn

import "github.com/runink/runink/internal/sorted"

// keymap is an ordered key-value map with two layers. A small map is entirely in memory, and stored is nil. Once the
// map exceeds memoryLimit, stored is a read-only version of the tables, and memory holds only the changes since that
// version. A key in memory shadows the same key in stored.
//
// Like the underlying tree, a keymap allows one writer at a time, and Copy creates an independent version in
// constant time.
type keymap struct {
	memory     sorted.Map[string, Value]
	bytes      int // total size of the keys and values in memory
	stored     *tablesVersion
	tombstones int // number of tombstones in memory
	keys       int // number of live keys across both layers
}

// memoryLimit is the number of bytes of keys and values to keep in memory. The tree's overhead roughly doubles that.
const memoryLimit = 48 << 20

// tombstoneLimit is the number of tombstones at which the map switches to a newer version of the tables. The deleted
// keys are absent from that version, so their tombstones can be dropped. Too many tombstones would slow down range
// scans, because a scan must skip every tombstone before the first key that it returns.
const tombstoneLimit = 1000

func newMap() *keymap { return newLayeredMap(nil) }

// newLayeredMap returns a map with s as its on-disk layer.
func newLayeredMap(s *tablesVersion) *keymap {
	m := &keymap{memory: sorted.NewMap[string, Value](), stored: s}
	if s != nil {
		m.keys = s.keys
	}
	return m
}

// tombstone marks a key that exists in stored but has been deleted from the map. It cannot be confused with a real
// value, because revisions start at 1.
var tombstone = Value{}

func (v Value) isTombstone() bool { return v.Created == 0 }

// Copy returns a copy of the map that is not affected by later writes to m.
func (m *keymap) Copy() *keymap {
	c := *m
	c.memory = m.memory.Copy()
	return &c
}

// Len returns the number of keys.
func (m *keymap) Len() int { return m.keys }

// Get returns the value of a key.
func (m *keymap) Get(key string) (Value, bool) {
	v, ok := m.memory.Get(key)
	switch {
	case m.stored == nil:
		return v, ok
	case ok:
		return v, !v.isTombstone()
	}
	return m.stored.get(key)
}

// Set sets the value of a key and returns its previous value.
func (m *keymap) Set(key string, v Value) (old Value, existed bool) {
	old, existed = m.set(key, v)
	switch {
	case m.stored == nil:
	case existed:
		existed = !old.isTombstone()
	default:
		old, existed = m.stored.get(key)
	}
	if !existed {
		m.keys++
	}
	return old, existed
}

func (m *keymap) set(key string, v Value) (old Value, existed bool) {
	if old, existed = m.memory.Set(key, v); existed {
		m.bytes += len(v.Data) - len(old.Data)
		m.countTombstone(old, -1)
	} else {
		m.bytes += len(key) + len(v.Data)
	}
	m.countTombstone(v, 1)
	return old, existed
}

func (m *keymap) countTombstone(v Value, n int) {
	if m.stored != nil && v.isTombstone() {
		m.tombstones += n
	}
}

// Delete removes a key and returns its previous value.
func (m *keymap) Delete(key string) (Value, bool) {
	old, existed := m.Get(key)
	if !existed {
		return Value{}, false
	}
	m.keys--
	if _, inMemory := m.memory.Get(key); !inMemory || m.stored != nil && m.stored.has(key) {
		m.set(key, tombstone)
	} else if v, ok := m.memory.Delete(key); ok {
		m.bytes -= len(key) + len(v.Data)
	}
	return old, true
}

// Scan calls fn for every key in ascending order, until fn returns false.
func (m *keymap) Scan(fn func(key string, v Value) bool) { m.Ascend("", fn) }

// Ascend calls fn for every key greater than or equal to start in ascending order, until fn returns false. If fn
// writes to the map, it must return false.
func (m *keymap) Ascend(start string, fn func(key string, v Value) bool) {
	m.AscendRange(start, "", fn)
}

// AscendRange is like Ascend, but stops before end, unless end is empty. It neither reads nor skips the tombstones of
// later keys, so a range without keys is cheap.
func (m *keymap) AscendRange(start, end string, fn func(key string, v Value) bool) {
	if m.stored == nil {
		m.memory.Ascend(start, func(key string, v Value) bool { return isBefore(key, end) && fn(key, v) })
		return
	}
	disk, more := m.stored.iterate(start, end), true
	m.memory.Ascend(start, func(key string, v Value) bool {
		if !isBefore(key, end) {
			return false
		}
		for diskKey, diskValue, ok := disk.entry(); ok && diskKey <= key; diskKey, diskValue, ok = disk.entry() {
			disk.next()
			more = diskKey == key || fn(diskKey, diskValue)
			if !more {
				return false
			}
		}
		more = v.isTombstone() || fn(key, v)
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

func isBefore(key, end string) bool { return end == "" || key < end }

// rebase returns a map that has the same content as m and uses s as its on-disk layer. changed lists the keys whose
// values in s are out of date. Only these keys stay in memory.
func (m *keymap) rebase(s *tablesVersion, changed map[string]struct{}) *keymap {
	n := newLayeredMap(s)
	for k := range changed {
		if v, ok := m.Get(k); ok {
			n.set(k, v)
		} else if s.has(k) {
			n.set(k, tombstone)
		}
	}
	n.keys = m.keys
	return n
}
