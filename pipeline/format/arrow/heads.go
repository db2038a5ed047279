package arrow

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	flatbuffers "github.com/google/flatbuffers/go"

	"github.com/runink/runink/internal/errs"
)

// stream is where the messages of a stream lie. A file holds one between its magic bytes and its footer, so files are read as
// streams.
// https://arrow.apache.org/docs/format/Columnar.html#serialization-and-interprocess-communication-ipc
type stream struct {
	in       io.ReaderAt
	from, to int64
}

// footerEnd is what a file ends with: the length of its footer, and magic bytes.
const footerEnd = 4 + int64(len(Magic))

// locate finds out whether it is a file or a stream.
func locate(in io.ReaderAt, size int64) (*stream, error) {
	head, tail := make([]byte, 8), make([]byte, footerEnd)
	if _, err := in.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	switch {
	case string(head[:len(StreamMagic)]) == StreamMagic:
		return &stream{in, 0, size}, nil
	case string(head[:4]) == "FEA1":
		return nil, errs.E(errs.Invalid, op, "the file is of version 1 of Feather").WithHint("write it again as version 2, which pandas and pyarrow do by default")
	case string(head[:len(Magic)]) != Magic:
		return nil, errs.E(errs.Invalid, op, "the file is no Arrow file").
			WithHint("if it holds text, say so: format=csv or format=jsonl on @source")
	}
	if _, err := in.ReadAt(tail, max(size-footerEnd, 0)); err != nil && !errors.Is(err, io.EOF) {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	footer := int64(binary.LittleEndian.Uint32(tail))
	if string(tail[4:]) != Magic || footer > size-footerEnd-int64(len(head)) {
		return nil, damaged("its end", io.ErrUnexpectedEOF)
	}
	s := &stream{in, int64(len(head)), size - footerEnd - footer}
	if err := s.reorder(footer); err != nil {
		return nil, damaged("its schema", err)
	}
	return s, nil
}

// errHead is the error of a message whose head cannot be what it says. The library would allocate what it claims to have.
var errHead = errors.New("the head of a message is broken")

// heads calls f with the head of each message, without reading any values. f returns false to see no more.
func (s *stream) heads(f func(h *head) bool) (err error) {
	defer func() {
		if p := recover(); p != nil { // an offset outside of the message
			err = fmt.Errorf("%w: %v", errHead, p)
		}
	}()
	for at := s.from; at < s.to; {
		var length [8]byte
		if _, err := s.in.ReadAt(length[:], at); err != nil {
			return err
		}
		size := int64(binary.LittleEndian.Uint32(length[4:]))
		if string(length[:4]) != StreamMagic || size > s.to-at-int64(len(length)) {
			return errHead
		}
		if size == 0 { // the end
			return nil
		}
		meta := make([]byte, size)
		if _, err := s.in.ReadAt(meta, at+int64(len(length))); err != nil {
			return err
		}
		h := newHead(meta)
		h.from = at
		if at += int64(len(length)) + size; h.body < 0 || h.body > s.to-at {
			return errHead
		}
		at += h.body
		if h.to = at; !f(h) {
			return nil
		}
	}
	return nil
}

// head is that of a message, a table of flatbuffers.
type head struct {
	from, to int64 // of the whole message
	kind     byte
	body     int64 // bytes behind it
	content  flatbuffers.Table
	left     int // tables that a schema can still have
}

// Places in the tables of https://github.com/apache/arrow/blob/main/format/Message.fbs and Schema.fbs
const (
	messageKind, messageContent, messageBody, messageMeta = 6, 8, 10, 12

	schemaMessage, dictionaryMessage, batchMessage = 1, 2, 3 // kinds

	schemaFields, schemaMeta                            = 6, 8
	fieldChildren, fieldMeta                            = 14, 16
	dictionaryBatch                                     = 6
	batchRows, batchNodes, batchBuffers, batchVariadics = 4, 6, 8, 12
)

// newHead panics if a part of the head is not within it.
func newHead(meta []byte) *head {
	m := flatbuffers.Table{Bytes: meta, Pos: flatbuffers.GetUOffsetT(meta)}
	h := &head{left: len(meta)}
	if o := flatbuffers.UOffsetT(m.Offset(messageBody)); o != 0 {
		h.body = m.GetInt64(m.Pos + o)
	}
	if o := flatbuffers.UOffsetT(m.Offset(messageKind)); o != 0 {
		h.kind = m.GetByte(m.Pos + o)
	}
	m.Union(&h.content, flatbuffers.UOffsetT(m.Offset(messageContent)))
	vector(&m, messageMeta, 4)
	batch := h.content
	switch h.kind {
	case schemaMessage:
		vector(&h.content, schemaMeta, 4)
		h.fields(&h.content, schemaFields)
		return h
	case dictionaryMessage:
		h.content.Union(&batch, flatbuffers.UOffsetT(h.content.Offset(dictionaryBatch)))
	}
	vector(&batch, batchNodes, 16)
	vector(&batch, batchBuffers, 16)
	vector(&batch, batchVariadics, 8)
	return h
}

// vector returns where a vector begins and how long it is, and panics unless the table's bytes have room for it.
func vector(t *flatbuffers.Table, slot flatbuffers.VOffsetT, size int) (start flatbuffers.UOffsetT, n int) {
	o := flatbuffers.UOffsetT(t.Offset(slot))
	if o == 0 {
		return 0, 0
	}
	if start, n = t.Vector(o), t.VectorLen(o); n < 0 || n > (len(t.Bytes)-int(start))/size {
		panic("a vector is longer than the head")
	}
	return start, n
}

// fields looks at those of a schema or of a field. Several can share their children, and so be more than there are bytes.
func (h *head) fields(t *flatbuffers.Table, slot flatbuffers.VOffsetT) {
	start, n := vector(t, slot, 4)
	if h.left -= n; h.left < 0 {
		panic("the schema is larger than its bytes")
	}
	for i := range n {
		field := flatbuffers.Table{Bytes: t.Bytes, Pos: t.Indirect(start + flatbuffers.UOffsetT(4*i))}
		vector(&field, fieldMeta, 4)
		h.fields(&field, fieldChildren)
	}
}

// counted is what record batches say of themselves.
type counted struct {
	rows  int64
	nulls []bool // by column: some value is null. Most writers say of every column that it may have nulls
}

// count reads the heads of all record batches.
func (s *stream) count(fields []arrow.Field) (*counted, error) {
	c := &counted{nulls: make([]bool, len(fields))}
	err := s.heads(func(h *head) bool {
		if h.kind != batchMessage {
			return true
		}
		b := &h.content
		if o := flatbuffers.UOffsetT(b.Offset(batchRows)); o != 0 {
			c.rows += b.GetInt64(b.Pos + o)
		}
		node, _ := vector(b, batchNodes, 16)
		for i, f := range fields {
			if b.GetInt64(node+8) > 0 || elsewhere(f.Type) {
				c.nulls[i] = true
			}
			node += 16 * flatbuffers.UOffsetT(nodesOf(f.Type))
		}
		return true
	})
	return c, err
}

// elsewhere reports whether an array of the type has its nulls in others.
func elsewhere(t arrow.DataType) bool {
	switch t.ID() {
	case arrow.NULL, arrow.DICTIONARY, arrow.RUN_END_ENCODED, arrow.SPARSE_UNION, arrow.DENSE_UNION:
		return true
	}
	return false
}

// nodesOf returns how many arrays a value of the type is made of.
func nodesOf(t arrow.DataType) int {
	n := 1
	if t, ok := t.(arrow.NestedType); ok {
		for _, f := range t.Fields() {
			n += nodesOf(f.Type)
		}
	}
	return n
}
