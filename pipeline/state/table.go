// Package state stores the keyed state of the steps in a streaming run: a value and a timer for each key.
//
// A table consists of a record log, a hash index and a timer heap. All three live in pages that are spilled to disk
// when memory is short, so the state can be larger than memory.
//
// Checkpoints are incremental. A checkpoint writes the records that changed since the previous one to a segment, and
// a restore applies the segments in order. For this to work, two rules must hold:
//
//   - A deletion must be written if an earlier segment contains the key, or a restore would bring the key back.
//     Remove therefore leaves a dead record on the change list, and the inSegment flag records whether a segment has
//     the key.
//   - The change list refers to records by log offset, so the log must not be compacted while any change is waiting
//     for a segment.
//
// Incremental steps need their rows in order, and use a Tree instead. Its segments have the same format.
//
// Tables and trees are not safe for concurrent use.
package state

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"math"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

// Never is the timer value of a key that has no timer.
const Never = math.MaxInt64

// MaxValue is the maximum size in bytes of one key's value.
const MaxValue = 256 << 20

// Table maps keys to values and timers. It has a cursor: Find and NextDue select the current key, and methods such
// as Value, Set and Remove operate on that key.
type Table struct {
	pool pool
	seed maphash.Seed

	log     *pagedBuffer
	end     int64 // end offset of the log
	garbage int64 // bytes of dead records in the log

	index     *pagedBuffer // one word per slot: the top hash bits, then the record's offset in words; 0 marks a free slot
	indexBits uint         // log2 of the number of slots
	keyCount  int64

	timers timers

	changeList *pagedBuffer // offsets of the records to write to the next segment; nil if changes are not tracked
	nChanged   int64

	key          []byte
	hash         uint64
	slot         int64
	recordOffset int64 // offset of the current key's record; 0 if it has none
	record       recordHeader
	buf          []byte
	prefetched   uint64 // keeps the compiler from removing the loads of Prefetch
}

// recordHeader precedes a key and its value in the log. capacity is the space reserved for the value.
type recordHeader struct {
	timer                      int64
	keyLen, valueLen, capacity int
	group                      int
	flags                      uint16
}

const headerSize = 24

// Record flags.
const (
	dead         = 1 << iota
	moved        // the record is dead because its value was relocated
	inChangeList // the record is on the change list
	inSegment    // a segment contains the record's key
)

const (
	offsetBits   = 36
	offsetMask   = 1<<offsetBits - 1
	minIndexBits = 9
)

// New returns a table that keeps about memory bytes in memory and spills the rest to disk. If disk is nil,
// everything stays in memory. Set trackChanges if the table will be checkpointed.
func New(disk scratch.Space, memory int64, trackChanges bool) *Table {
	t := &Table{pool: pool{disk: disk, maxFrames: int(max(memory/pageSize, minPages))}, seed: maphash.MakeSeed(), indexBits: minIndexBits, end: 8}
	t.log, t.index, t.timers = t.newBuffer(), t.newBuffer(), timers{heap: t.newBuffer(), first: Never}
	if trackChanges {
		t.changeList = t.newBuffer()
	}
	return t
}

func (t *Table) newBuffer() *pagedBuffer { return &pagedBuffer{pool: &t.pool} }

// Close releases the table's disk space and borrowed memory.
func (t *Table) Close() error {
	t.pool.loan.repay()
	file := t.pool.file
	t.pool.file = nil
	if file == nil {
		return nil
	}
	return file.Close()
}

// Len returns the number of keys.
func (t *Table) Len() int64 { return t.keyCount }

// Size returns the size in bytes of the live records, including their headers.
func (t *Table) Size() int64 { return t.end - t.garbage - 8 }

// Usage returns the number of bytes that the table uses in memory and on disk.
func (t *Table) Usage() (memory, disk int64) {
	return int64(len(t.pool.frames)) * pageSize, t.pool.slots * pageSize
}

// Changed reports whether any record has changed since the last segment.
func (t *Table) Changed() bool { return t.nChanged > 0 }

func (t *Table) readHeader(offset int64) recordHeader {
	b := t.log.bytesAt(offset, false)
	if len(b) < headerSize {
		b = t.log.read(make([]byte, 0, headerSize), offset, headerSize)
	}
	le := binary.LittleEndian
	return recordHeader{int64(le.Uint64(b)), int(le.Uint32(b[8:])), int(le.Uint32(b[12:])), int(le.Uint32(b[16:])), int(le.Uint16(b[20:])), le.Uint16(b[22:])}
}

func (t *Table) writeHeader(offset int64, r recordHeader) {
	var b [headerSize]byte
	le := binary.LittleEndian
	le.PutUint64(b[:], uint64(r.timer))
	le.PutUint32(b[8:], uint32(r.keyLen))
	le.PutUint32(b[12:], uint32(r.valueLen))
	le.PutUint32(b[16:], uint32(r.capacity))
	le.PutUint16(b[20:], uint16(r.group))
	le.PutUint16(b[22:], r.flags)
	t.log.write(offset, b[:])
}

func (r *recordHeader) size() int64 { return int64(headerSize + r.keyLen + r.capacity) }

// Find makes key the current key, and reports whether it exists.
func (t *Table) Find(key []byte) bool {
	t.key = append(t.key[:0], key...)
	return t.find()
}

func (t *Table) find() bool {
	t.hash = maphash.Bytes(t.seed, t.key) &^ offsetMask
	for t.slot = t.homeSlot(t.hash); ; t.slot = t.nextSlot(t.slot) {
		entry := t.index.word(t.slot)
		if entry == 0 {
			t.recordOffset, t.record = 0, recordHeader{timer: Never}
			return false
		}
		if entry&^offsetMask != t.hash {
			continue
		}
		t.recordOffset = int64(entry&offsetMask) * 8
		t.record = t.readHeader(t.recordOffset)
		t.buf = t.log.read(t.buf[:0], t.recordOffset+headerSize, t.record.keyLen)
		if bytes.Equal(t.buf, t.key) {
			return true
		}
	}
}

func (t *Table) homeSlot(entry uint64) int64 { return int64(entry >> (64 - t.indexBits)) }

func (t *Table) nextSlot(slot int64) int64 { return (slot + 1) & (1<<t.indexBits - 1) }

// Key returns the current key. The result is valid until the cursor moves.
func (t *Table) Key() []byte { return t.key }

// Group returns the key group stored with the current key.
func (t *Table) Group() int { return t.record.group }

// Timer returns the current key's timer.
func (t *Table) Timer() int64 { return t.record.timer }

// ValueLen returns the length in bytes of the current key's value.
func (t *Table) ValueLen() int { return t.record.valueLen }

// Value appends the current key's value to dst.
func (t *Table) Value(dst []byte) []byte {
	return t.log.read(dst, t.recordOffset+headerSize+int64(t.record.keyLen), t.record.valueLen)
}

// Set replaces the current key's value and timer.
func (t *Table) Set(group int, value []byte, timer int64) { t.put(group, 0, value, timer) }

// Append appends to the current key's value and replaces its timer.
func (t *Table) Append(group int, suffix []byte, timer int64) {
	t.put(group, t.record.valueLen, suffix, timer)
}

// put keeps the first keepBytes bytes of the current key's value and writes suffix after them.
func (t *Table) put(group, keepBytes int, suffix []byte, timer int64) {
	r, size := &t.record, keepBytes+len(suffix)
	if size > MaxValue {
		panic(tablePanic{errs.E(errs.Exhausted, "", "the state of a single key exceeds %d MiB", MaxValue>>20).WithHint("add a column to key=, or keep state for a shorter time")})
	}
	isNew, queuedTimer := t.recordOffset == 0, r.timer
	if isNew || size > r.capacity || keepBytes == 0 && size > 0 && size < r.capacity/8 {
		t.relocate(keepBytes, size)
		queuedTimer = Never
	}
	t.log.write(t.recordOffset+headerSize+int64(r.keyLen+keepBytes), suffix)
	r.valueLen, r.timer, r.group = size, timer, group
	t.markChanged()
	if timer < queuedTimer { // Only an earlier timer is pushed. A postponed timer stays in the heap at its old time, and NextDue requeues it when that time is reached.
		t.timers.push(timer, t.recordOffset)
	}
	if isNew {
		t.keyCount++
		t.growIndex()
	}
}

// relocate moves the current key to a new record with capacity for size bytes, and copies the first keepBytes bytes
// of the old value.
func (t *Table) relocate(keepBytes, size int) {
	r := &t.record
	t.buf = append(t.buf[:0], t.key...)
	if t.recordOffset != 0 {
		t.buf = t.log.read(t.buf, t.recordOffset+headerSize+int64(r.keyLen), keepBytes)
		old := *r
		old.flags |= dead | moved
		t.writeHeader(t.recordOffset, old)
		t.garbage += old.size()
		size += size / 2
	}
	r.keyLen, r.capacity, r.flags = len(t.key), (len(t.key)+size+7)&^7-len(t.key), r.flags&inSegment
	t.recordOffset, t.end = t.end, t.end+r.size()
	t.log.write(t.recordOffset+headerSize, t.buf)
	t.index.setWord(t.slot, t.hash|uint64(t.recordOffset/8))
}

// markChanged writes the current record's header and adds the record to the change list.
func (t *Table) markChanged() {
	if t.changeList != nil && t.record.flags&inChangeList == 0 {
		t.record.flags |= inChangeList
		t.changeList.setWord(t.nChanged, uint64(t.recordOffset))
		t.nChanged++
	}
	t.writeHeader(t.recordOffset, t.record)
}

// growIndex doubles the index when it is two thirds full.
func (t *Table) growIndex() {
	if 3*t.keyCount < 2<<t.indexBits {
		return
	}
	if t.indexBits == 64-offsetBits {
		panic(tablePanic{errs.E(errs.Exhausted, "", "the state has more than %d keys", t.keyCount).WithHint("distribute the step with @parallel, or keep state for a shorter time")})
	}
	old, slots := t.index, int64(1)<<t.indexBits
	t.index, t.indexBits = t.newBuffer(), t.indexBits+1
	for slot := range slots {
		if entry := old.word(slot); entry != 0 {
			t.insertEntry(entry)
		}
	}
	old.release()
	t.find()
}

func (t *Table) insertEntry(entry uint64) {
	slot := t.homeSlot(entry)
	for t.index.word(slot) != 0 {
		slot = t.nextSlot(slot)
	}
	t.index.setWord(slot, entry)
}

// Remove deletes the current key's value and timer. Afterwards, the caller must select a key again before using the
// cursor.
func (t *Table) Remove() {
	if t.recordOffset == 0 {
		return
	}
	t.record.flags |= dead
	t.markChanged()
	t.keyCount, t.garbage, t.recordOffset = t.keyCount-1, t.garbage+t.record.size(), 0
	hole, mask := t.slot, int64(1)<<t.indexBits-1
	for slot := t.nextSlot(hole); ; slot = t.nextSlot(slot) { // Shift later entries back, so that a lookup does not stop at the freed slot and miss them.
		entry := t.index.word(slot)
		if entry == 0 {
			break
		}
		if (slot-t.homeSlot(entry))&mask >= (slot-hole)&mask {
			t.index.setWord(hole, entry)
			hole = slot
		}
	}
	t.index.setWord(hole, 0)
}

// Due returns a lower bound on the time of the next timer.
func (t *Table) Due() int64 { return t.timers.first }

// NextDue moves the cursor to the key with the earliest timer and returns that timer. ok is false if no timer is due
// at or before now. The key's timer is cleared, and the caller must then set or remove the key.
func (t *Table) NextDue(now int64) (timer int64, ok bool) {
	for t.timers.len > 0 && t.timers.first <= now {
		timer, offset := t.timers.pop()
		switch r := t.readHeader(offset); {
		case r.flags&dead != 0 || r.timer == Never:
		case r.timer > timer:
			t.timers.push(r.timer, offset)
		default:
			t.key = t.log.read(t.key[:0], offset+headerSize, r.keyLen)
			t.find()
			t.record.timer = Never
			return r.timer, true
		}
	}
	return 0, false
}

// eachLive calls f for each live record, in log order.
func eachLive(table *Table, f func(offset int64, r recordHeader)) {
	for offset := int64(8); offset < table.end; {
		r := table.readHeader(offset)
		if r.flags&dead == 0 {
			f(offset, r)
		}
		offset += r.size()
	}
}

// Compact rewrites the log if most of the log consists of dead records. It does nothing while changes are waiting to
// be written to a segment.
func (t *Table) Compact() {
	if t.nChanged > 0 || t.garbage < max(t.end/2, 64*pageSize) {
		return
	}
	old := &Table{log: t.log, end: t.end}
	t.index.release()
	t.timers.clear()
	t.log, t.end, t.garbage, t.recordOffset, t.indexBits = t.newBuffer(), 8, 0, 0, minIndexBits
	for 3*t.keyCount >= 1<<t.indexBits && t.indexBits < 64-offsetBits {
		t.indexBits++
	}
	eachLive(old, func(offset int64, r recordHeader) {
		t.buf = old.log.read(t.buf[:0], offset, headerSize+r.keyLen+r.valueLen)
		t.log.write(t.end, t.buf)
		t.insertEntry(maphash.Bytes(t.seed, t.buf[headerSize:][:r.keyLen])&^offsetMask | uint64(t.end/8))
		if r.timer != Never {
			t.timers.push(r.timer, t.end)
		}
		t.end += r.size()
	})
	old.log.release()
}
