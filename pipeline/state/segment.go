package state

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
)

// A segment is a sequence of sections, so the concatenation of two segments is also a segment. A section consists of
// the magic line, a JSON header line, and records.
//
// A record consists of four varints (key length plus one, key group, value length plus one, timer), followed by the
// key and the value. A 0 in the value length field deletes the key, and a 0 in the key length field ends the
// section.
const magic = "runink state 1\n"

// Store is state that can be checkpointed: a Table or a Tree.
type Store interface {
	Len() int64
	Size() int64
	Usage() (memory, disk int64)
	Changed() bool
	Apply(*Record)
	MarkRestored() error
	save(w *bufio.Writer, all bool)
}

// WriteSection writes a section with the header head. It includes the records of t that have changed since the
// previous call, or every record if all is true. t may be nil.
func WriteSection(w *bufio.Writer, head any, t Store, all bool) (err error) {
	defer Catch(&err)
	line, err := json.Marshal(head)
	if err != nil {
		return err
	}
	if _, err := w.Write(slices.Concat([]byte(magic), line, []byte{'\n'})); err != nil {
		return err
	}
	if t != nil {
		t.save(w, all)
	}
	return w.WriteByte(0)
}

// deleted is the value length that marks a deleted key.
const deleted = -1

func (r *recordHeader) appendHeader(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.keyLen+1)), uint64(r.group))
	return binary.AppendVarint(binary.AppendUvarint(b, uint64(r.valueLen+1)), r.timer)
}

func (t *Table) save(w *bufio.Writer, all bool) {
	if t == nil {
		return
	}
	write := func(offset int64, r recordHeader) {
		if r.flags&dead != 0 {
			r.valueLen = deleted
		}
		t.buf = t.log.read(r.appendHeader(t.buf[:0]), offset+headerSize, r.keyLen+max(r.valueLen, 0))
		if _, err := w.Write(t.buf); err != nil {
			panic(tablePanic{err})
		}
	}
	t.consumeChanges(func(offset int64, r recordHeader) {
		if !all && r.flags&moved == 0 && (r.flags&dead == 0 || r.flags&inSegment != 0) {
			write(offset, r)
		}
	})
	if all {
		eachLive(t, write)
	}
	t.Compact()
}

// consumeChanges calls f for each changed record, in the order in which the records first changed. It then marks the
// records as written to a segment and clears the change list.
func (t *Table) consumeChanges(f func(offset int64, r recordHeader)) {
	for i := range t.nChanged {
		for j := i; i%MaxPrefetch == 0 && j < min(i+MaxPrefetch, t.nChanged); j++ {
			t.prefetchRecord(int64(t.changeList.peek(j)))
		}
		offset := int64(t.changeList.word(i))
		r := t.readHeader(offset)
		f(offset, r)
		r.flags = r.flags&^inChangeList | inSegment
		t.writeHeader(offset, r)
	}
	t.changeList.release()
	t.nChanged = 0
}

// MarkRestored marks the end of a restore. It discards the tracked changes, because everything in the table is already
// in a segment.
func (t *Table) MarkRestored() (err error) {
	defer Catch(&err)
	t.consumeChanges(func(int64, recordHeader) {})
	t.Compact()
	return nil
}

// Record is one key's record in a segment. Its slices are valid until the next record is read.
type Record struct {
	Key, Value []byte
	Group      int
	Timer      int64
	Deleted    bool
}

// Apply sets or deletes a key according to r.
func (t *Table) Apply(r *Record) {
	t.Find(r.Key)
	if r.Deleted {
		t.Remove()
	} else {
		t.Set(r.Group, r.Value, r.Timer)
	}
}

// ReadSegment calls onSection with each section's header, and then calls the returned function with each of that
// section's records. If onSection returns a nil function, the records are skipped.
func ReadSegment[H any](in io.Reader, onSection func(head *H) (func(*Record) error, error)) (err error) {
	defer Catch(&err)
	r := bufio.NewReaderSize(in, 256<<10)
	for {
		first, err := r.ReadSlice('\n')
		if len(first) == 0 && errors.Is(err, io.EOF) {
			return nil
		}
		if string(first) != magic {
			return corruptError(errors.Join(errors.New("section does not start with the header of format 1"), err))
		}
		var head H
		line, err := r.ReadBytes('\n')
		if err == nil {
			err = json.Unmarshal(line, &head)
		}
		if err != nil {
			return corruptError(err)
		}
		handle, err := onSection(&head)
		if err == nil {
			err = readRecords(r, handle)
		}
		if err != nil {
			return err
		}
	}
}

// CopySegment copies a segment and filters its records. It copies every section header, and calls onSection with the
// header to get that section's filter. A record is copied if the filter returns true. The filter may modify the
// record's value.
func CopySegment(in io.Reader, w io.Writer, onSection func(head []byte) (func(*Record) (keep bool, err error), error)) error {
	var terminator, buf []byte
	err := ReadSegment(in, func(head *json.RawMessage) (func(*Record) error, error) {
		filter, err := onSection(*head)
		if err == nil {
			_, err = w.Write(slices.Concat(terminator, []byte(magic), *head, []byte{'\n'}))
		}
		terminator = []byte{0}
		return func(r *Record) error {
			if keep, err := filter(r); !keep || err != nil {
				return err
			}
			head := recordHeader{timer: r.Timer, keyLen: len(r.Key), valueLen: len(r.Value), group: r.Group}
			if r.Deleted {
				head.valueLen = deleted
			}
			buf = append(append(head.appendHeader(buf[:0]), r.Key...), r.Value...)
			_, err := w.Write(buf)
			return err
		}, err
	})
	if err == nil {
		_, err = w.Write(terminator)
	}
	return err
}

func readRecords(r *bufio.Reader, handle func(*Record) error) error {
	var buf []byte
	var rec Record
	for {
		key, err := binary.ReadUvarint(r)
		if err == nil && key == 0 {
			return nil
		}
		group, e1 := binary.ReadUvarint(r)
		value, e2 := binary.ReadUvarint(r)
		timer, e3 := binary.ReadVarint(r)
		if err != nil || e1 != nil || e2 != nil || e3 != nil {
			return corruptError(errors.Join(err, e1, e2, e3))
		}
		if key > MaxValue || value > MaxValue+1 || group > 0xffff {
			return corruptError(errors.New("record exceeds the size limit"))
		}
		size := int(key - 1 + max(value, 1) - 1)
		buf = slices.Grow(buf[:0], size)[:size]
		if _, err := io.ReadFull(r, buf); err != nil {
			return corruptError(err)
		}
		rec = (Record{buf[:key-1], buf[key-1:], int(group), timer, value == 0})
		if handle == nil {
			continue
		}
		if err := handle(&rec); err != nil {
			return err
		}
	}
}

func corruptError(err error) error { return errs.E(errs.Corrupt, "read state segment", "%v", err) }
