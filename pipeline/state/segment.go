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

// A segment is any number of sections, so two segments joined are one. A section is the magic line, a line of JSON, and
// records. A record is four varints (the length of the key plus one, the key group, the length of the value plus one, the
// timer), the key and the value. A value of length 0 deletes its key, and a key of length 0 ends the section.
const magic = "runink state 1\n"

// WriteSection writes a head and the records that have changed since the last call, or all. t may be nil.
func WriteSection(w *bufio.Writer, head any, t *Table, all bool) (err error) {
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

// deleted stands for the length of the value of a key that is deleted.
const deleted = -1

func (r *record) appendHead(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.key+1)), uint64(r.group))
	return binary.AppendVarint(binary.AppendUvarint(b, uint64(r.value+1)), r.timer)
}

func (t *Table) save(w *bufio.Writer, all bool) {
	write := func(at int64, r record) {
		if r.flags&dead != 0 {
			r.value = deleted
		}
		t.buf = t.log.read(r.appendHead(t.buf[:0]), at+headSize, r.key+max(r.value, 0))
		if _, err := w.Write(t.buf); err != nil {
			panic(failure{err})
		}
	}
	t.settle(func(at int64, r record) {
		if !all && r.flags&moved == 0 && (r.flags&dead == 0 || r.flags&written != 0) {
			write(at, r)
		}
	})
	if all {
		each(t, write)
	}
	t.Tidy()
}

// settle calls f with the changed records in the order of their first change, which then count as written.
func (t *Table) settle(f func(at int64, r record)) {
	for i := range t.nChanged {
		at := int64(t.changed.word(i))
		r := t.head(at)
		f(at, r)
		r.flags = r.flags&^listed | written
		t.setHead(at, r)
	}
	t.changed.release()
	t.nChanged = 0
}

// Restored says that the table holds nothing but what segments have.
func (t *Table) Restored() (err error) {
	defer Catch(&err)
	t.settle(func(int64, record) {})
	t.Tidy()
	return nil
}

// Record is a key in a segment. Its slices are valid until the next one is read.
type Record struct {
	Key, Value []byte
	Group      int
	Timer      int64
	Deleted    bool
}

// Apply changes the table as a record says.
func (t *Table) Apply(r *Record) {
	if t.Find(r.Key); r.Deleted {
		t.Remove()
	} else {
		t.Set(r.Group, r.Value, r.Timer)
	}
}

// ReadSegment calls section with the head of each, and the function that it returns with each record. That may be nil.
func ReadSegment[H any](in io.Reader, section func(head *H) (func(*Record) error, error)) (err error) {
	defer Catch(&err)
	r := bufio.NewReaderSize(in, 256<<10)
	for {
		first, err := r.ReadSlice('\n')
		if len(first) == 0 && errors.Is(err, io.EOF) {
			return nil
		}
		if string(first) != magic {
			return damaged(errors.Join(errors.New("a section begins with other bytes than those of format 1"), err))
		}
		var head H
		line, err := r.ReadBytes('\n')
		if err == nil {
			err = json.Unmarshal(line, &head)
		}
		if err != nil {
			return damaged(err)
		}
		take, err := section(&head)
		if err == nil {
			err = readRecords(r, take)
		}
		if err != nil {
			return err
		}
	}
}

// CopySegment copies all heads, and the records that the function of their section keeps. It may change their values.
func CopySegment(in io.Reader, w io.Writer, section func(head []byte) (func(*Record) (keep bool, err error), error)) error {
	var end, buf []byte
	err := ReadSegment(in, func(head *json.RawMessage) (func(*Record) error, error) {
		keeps, err := section(*head)
		if err == nil {
			_, err = w.Write(slices.Concat(end, []byte(magic), *head, []byte{'\n'}))
		}
		end = []byte{0}
		return func(r *Record) error {
			if keep, err := keeps(r); !keep || err != nil {
				return err
			}
			head := record{timer: r.Timer, key: len(r.Key), value: len(r.Value), group: r.Group}
			if r.Deleted {
				head.value = deleted
			}
			buf = append(append(head.appendHead(buf[:0]), r.Key...), r.Value...)
			_, err := w.Write(buf)
			return err
		}, err
	})
	if err == nil {
		_, err = w.Write(end)
	}
	return err
}

func readRecords(r *bufio.Reader, take func(*Record) error) error {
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
			return damaged(errors.Join(err, e1, e2, e3))
		}
		if key > MaxValue || value > MaxValue+1 || group > 0xffff {
			return damaged(errors.New("a record is larger than any that is written"))
		}
		size := int(key - 1 + max(value, 1) - 1)
		buf = slices.Grow(buf[:0], size)[:size]
		if _, err := io.ReadFull(r, buf); err != nil {
			return damaged(err)
		}
		if rec = (Record{buf[:key-1], buf[key-1:], int(group), timer, value == 0}); take == nil {
			continue
		}
		if err := take(&rec); err != nil {
			return err
		}
	}
}

func damaged(err error) error { return errs.E(errs.Corrupt, "read a segment of the state", "%v", err) }
