// Package state keeps what the steps of an endless run remember: a value and a timer for each key.
//
// A table is a log of records, a hash index, and a heap of timers. All three are in pages that go to disk when memory is
// short. A checkpoint writes the records that have changed to a segment, and a restore reads the segments in order.
// Nothing here is safe for concurrent use.
package state

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"math"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

// Never is the timer of a key that has none.
const Never = math.MaxInt64

// MaxValue is the most bytes that one key can have.
const MaxValue = 256 << 20

// Table has a cursor: Find and NextDue choose a key, and the other methods are about that key.
type Table struct {
	pool pool
	seed maphash.Seed

	log     *space
	end     int64 // of the log
	garbage int64 // bytes of dead records in it

	index *space // a word for each slot: the top of the hash above the record's offset in words; 0 is free
	bits  uint   // of the number of slots
	keys  int64

	timers timers

	changed  *space // offsets of the records that the next segment needs; nil without checkpoints
	nChanged int64

	key    []byte
	hash   uint64
	slot   int64
	at     int64 // of the key's record; 0: it has none
	record record
	buf    []byte
}

// record is the head of a key and its value in the log.
type record struct {
	timer            int64
	key, value, room int
	group            int
	flags            uint16
}

const headSize = 24

// The flags of a record.
const (
	dead    = 1 << iota
	moved   // it is dead because its value has outgrown it
	listed  // it is among the changed ones
	written // a segment has its key
)

const (
	offsetBits = 36
	offsetMask = 1<<offsetBits - 1
	leastBits  = 9
)

// New returns a table that keeps about so many bytes in memory, and the rest on a disk unless that is nil. tracks says
// that it will be asked for its changes.
func New(disk scratch.Space, memory int64, tracks bool) *Table {
	t := &Table{pool: pool{disk: disk, most: int(max(memory/pageSize, leastPages))}, seed: maphash.MakeSeed(), bits: leastBits, end: 8}
	t.log, t.index, t.timers = t.newSpace(), t.newSpace(), timers{heap: t.newSpace(), first: Never}
	if tracks {
		t.changed = t.newSpace()
	}
	return t
}

func (t *Table) newSpace() *space { return &space{pool: &t.pool} }

// Close gives the disk back.
func (t *Table) Close() error {
	file := t.pool.file
	if t.pool.file = nil; file == nil {
		return nil
	}
	return file.Close()
}

// Len returns the number of keys.
func (t *Table) Len() int64 { return t.keys }

// Size returns the bytes of the keys and values, with their heads.
func (t *Table) Size() int64 { return t.end - t.garbage - 8 }

// Usage returns the bytes that the table has in memory and on disk.
func (t *Table) Usage() (memory, disk int64) {
	return int64(len(t.pool.frames)) * pageSize, t.pool.slots * pageSize
}

// Changed reports whether the next segment would have a record.
func (t *Table) Changed() bool { return t.nChanged > 0 }

func (t *Table) head(at int64) record {
	b := t.log.at(at, false)
	if len(b) < headSize {
		b = t.log.read(make([]byte, 0, headSize), at, headSize)
	}
	le := binary.LittleEndian
	return record{int64(le.Uint64(b)), int(le.Uint32(b[8:])), int(le.Uint32(b[12:])), int(le.Uint32(b[16:])), int(le.Uint16(b[20:])), le.Uint16(b[22:])}
}

func (t *Table) setHead(at int64, r record) {
	var b [headSize]byte
	le := binary.LittleEndian
	le.PutUint64(b[:], uint64(r.timer))
	le.PutUint32(b[8:], uint32(r.key))
	le.PutUint32(b[12:], uint32(r.value))
	le.PutUint32(b[16:], uint32(r.room))
	le.PutUint16(b[20:], uint16(r.group))
	le.PutUint16(b[22:], r.flags)
	t.log.write(at, b[:])
}

func (r *record) size() int64 { return int64(headSize + r.key + r.room) }

// Find chooses a key, and reports whether it has a value.
func (t *Table) Find(key []byte) bool {
	t.key = append(t.key[:0], key...)
	return t.find()
}

func (t *Table) find() bool {
	t.hash = maphash.Bytes(t.seed, t.key) &^ offsetMask
	for t.slot = t.home(t.hash); ; t.slot = t.after(t.slot) {
		entry := t.index.word(t.slot)
		if entry == 0 {
			t.at, t.record = 0, record{timer: Never}
			return false
		}
		if entry&^offsetMask != t.hash {
			continue
		}
		t.at = int64(entry&offsetMask) * 8
		t.record = t.head(t.at)
		if t.buf = t.log.read(t.buf[:0], t.at+headSize, t.record.key); bytes.Equal(t.buf, t.key) {
			return true
		}
	}
}

func (t *Table) home(entry uint64) int64 { return int64(entry >> (64 - t.bits)) }

func (t *Table) after(slot int64) int64 { return (slot + 1) & (1<<t.bits - 1) }

// Key returns the chosen key. It is valid until another one is chosen.
func (t *Table) Key() []byte { return t.key }

// Group returns the key group that the key was given.
func (t *Table) Group() int { return t.record.group }

// Timer returns that of the key.
func (t *Table) Timer() int64 { return t.record.timer }

// ValueLen returns the bytes of the key's value.
func (t *Table) ValueLen() int { return t.record.value }

// Value appends that of the key.
func (t *Table) Value(dst []byte) []byte {
	return t.log.read(dst, t.at+headSize+int64(t.record.key), t.record.value)
}

// Set replaces the value and the timer of the key.
func (t *Table) Set(group int, value []byte, timer int64) { t.put(group, 0, value, timer) }

// Append adds to the value of the key, and replaces its timer.
func (t *Table) Append(group int, more []byte, timer int64) {
	t.put(group, t.record.value, more, timer)
}

// put writes behind the first bytes of the value.
func (t *Table) put(group, keep int, more []byte, timer int64) {
	r, size := &t.record, keep+len(more)
	if size > MaxValue {
		panic(failure{errs.E(errs.Exhausted, "", "the state of one key has more than %d MiB", MaxValue>>20).WithHint("add a column to key=, or choose a shorter time")})
	}
	fresh, queued := t.at == 0, r.timer
	if fresh || size > r.room || keep == 0 && size > 0 && size < r.room/8 {
		t.relocate(keep, size)
		queued = Never
	}
	t.log.write(t.at+headSize+int64(r.key+keep), more)
	r.value, r.timer, r.group = size, timer, group
	t.touch()
	if timer < queued { // A timer that became later is queued again when its old time comes.
		t.timers.push(timer, t.at)
	}
	if fresh {
		t.keys++
		t.grow()
	}
}

// relocate gives the key a new record for a value of some size, with the first bytes of the old value.
func (t *Table) relocate(keep, size int) {
	r := &t.record
	t.buf = append(t.buf[:0], t.key...)
	if t.at != 0 {
		t.buf = t.log.read(t.buf, t.at+headSize+int64(r.key), keep)
		old := *r
		old.flags |= dead | moved
		t.setHead(t.at, old)
		t.garbage += old.size()
		size += size / 2
	}
	r.key, r.room, r.flags = len(t.key), (len(t.key)+size+7)&^7-len(t.key), r.flags&written
	t.at, t.end = t.end, t.end+r.size()
	t.log.write(t.at+headSize, t.buf)
	t.index.setWord(t.slot, t.hash|uint64(t.at/8))
}

// touch writes the head of the key's record, and lists it for the next segment.
func (t *Table) touch() {
	if t.changed != nil && t.record.flags&listed == 0 {
		t.record.flags |= listed
		t.changed.setWord(t.nChanged, uint64(t.at))
		t.nChanged++
	}
	t.setHead(t.at, t.record)
}

// grow doubles the index when it is two thirds full.
func (t *Table) grow() {
	if 3*t.keys < 2<<t.bits {
		return
	}
	if t.bits == 64-offsetBits {
		panic(failure{errs.E(errs.Exhausted, "", "the state has more than %d keys", t.keys).WithHint("spread the step by @parallel, or choose a shorter time")})
	}
	old, slots := t.index, int64(1)<<t.bits
	t.index, t.bits = t.newSpace(), t.bits+1
	for slot := range slots {
		if entry := old.word(slot); entry != 0 {
			t.enter(entry)
		}
	}
	old.release()
	t.find()
}

func (t *Table) enter(entry uint64) {
	slot := t.home(entry)
	for t.index.word(slot) != 0 {
		slot = t.after(slot)
	}
	t.index.setWord(slot, entry)
}

// Remove takes the value and the timer of the key away. A key must be chosen again afterwards.
func (t *Table) Remove() {
	if t.at == 0 {
		return
	}
	t.record.flags |= dead
	t.touch()
	t.keys, t.garbage, t.at = t.keys-1, t.garbage+t.record.size(), 0
	hole, mask := t.slot, int64(1)<<t.bits-1
	for slot := t.after(hole); ; slot = t.after(slot) { // Later entries move up, so that no search ends too early.
		entry := t.index.word(slot)
		if entry == 0 {
			break
		}
		if (slot-t.home(entry))&mask >= (slot-hole)&mask {
			t.index.setWord(hole, entry)
			hole = slot
		}
	}
	t.index.setWord(hole, 0)
}

// Due returns a time before which no timer fires.
func (t *Table) Due() int64 { return t.timers.first }

// NextDue chooses the key with the earliest timer, if that is not after a time, and returns the timer. The key then has none,
// and the caller must set or remove it.
func (t *Table) NextDue(now int64) (timer int64, ok bool) {
	for t.timers.len > 0 && t.timers.first <= now {
		timer, at := t.timers.pop()
		switch r := t.head(at); {
		case r.flags&dead != 0 || r.timer == Never:
		case r.timer > timer:
			t.timers.push(r.timer, at)
		default:
			t.key = t.log.read(t.key[:0], at+headSize, r.key)
			t.find()
			t.record.timer = Never
			return r.timer, true
		}
	}
	return 0, false
}

// each calls f with the live records in the order of the log.
func each(log *Table, f func(at int64, r record)) {
	for at := int64(8); at < log.end; {
		r := log.head(at)
		if r.flags&dead == 0 {
			f(at, r)
		}
		at += r.size()
	}
}

// Tidy gives the room of dead records back once they are most of the log. It does nothing while there are changes for a segment.
func (t *Table) Tidy() {
	if t.nChanged > 0 || t.garbage < max(t.end/2, 64*pageSize) {
		return
	}
	old := &Table{log: t.log, end: t.end}
	t.index.release()
	t.timers.clear()
	t.log, t.end, t.garbage, t.at, t.bits = t.newSpace(), 8, 0, 0, leastBits
	for 3*t.keys >= 1<<t.bits && t.bits < 64-offsetBits {
		t.bits++
	}
	each(old, func(at int64, r record) {
		t.buf = old.log.read(t.buf[:0], at, headSize+r.key+r.value)
		t.log.write(t.end, t.buf)
		t.enter(maphash.Bytes(t.seed, t.buf[headSize:][:r.key])&^offsetMask | uint64(t.end/8))
		if r.timer != Never {
			t.timers.push(r.timer, t.end)
		}
		t.end += r.size()
	})
	old.log.release()
}
