package parquet

import (
	"encoding/binary"
	"io"

	"github.com/parquet-go/parquet-go/encoding/thrift"
)

// compactReader reads Thrift's compact protocol. Its methods panic on malformed input.
// https://github.com/apache/thrift/blob/master/doc/specs/thrift-compact-protocol.md
type compactReader struct {
	data []byte
	pos  int
	typ  thrift.Type // the type of the next value
}

const maxThriftDepth = 32

func (r *compactReader) take(n uint64) []byte {
	if n > uint64(len(r.data)-r.pos) {
		panic(io.ErrUnexpectedEOF)
	}
	r.pos += int(n)
	return r.data[r.pos-int(n) : r.pos : r.pos]
}

func (r *compactReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.data[r.pos:])
	if n <= 0 {
		panic(io.ErrUnexpectedEOF)
	}
	r.pos += n
	return v
}

func (r *compactReader) varint() int64 {
	v := r.uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

func (r *compactReader) expect(from, to thrift.Type) {
	if r.typ < from || r.typ > to {
		panic("a field has the wrong type")
	}
}

func (r *compactReader) int() int64 {
	r.expect(thrift.I16, thrift.I64)
	return r.varint()
}

func (r *compactReader) bytes() []byte {
	r.expect(thrift.BINARY, thrift.BINARY)
	return r.take(r.uvarint())
}

// fields iterates over the field IDs of a struct, except for booleans. The caller must read or skip each value.
func (r *compactReader) fields(yield func(int64) bool) {
	r.expect(thrift.STRUCT, thrift.STRUCT)
	for id := int64(0); ; {
		head := r.take(1)[0]
		if r.typ = thrift.Type(head & 15); r.typ == thrift.STOP {
			return
		}
		if id += int64(head >> 4); head>>4 == 0 {
			id = r.varint()
		}
		if r.typ > thrift.FALSE && !yield(id) {
			return
		}
	}
}

// elements iterates over a list. The caller must read or skip each element.
func (r *compactReader) elements(yield func() bool) {
	r.expect(thrift.LIST, thrift.SET)
	head := r.take(1)[0]
	n := uint64(head >> 4)
	if n == 15 {
		n = r.uvarint()
	}
	for range n {
		if r.typ = thrift.Type(head & 15); !yield() {
			return
		}
	}
}

func (r *compactReader) skip(depth int) {
	if depth > maxThriftDepth {
		panic("the metadata is nested too deeply")
	}
	switch r.typ {
	case thrift.TRUE, thrift.FALSE, thrift.I8:
		r.take(1)
	case thrift.I16, thrift.I32, thrift.I64:
		r.uvarint()
	case thrift.DOUBLE:
		r.take(8)
	case thrift.BINARY:
		r.bytes()
	case thrift.LIST, thrift.SET:
		for range r.elements {
			r.skip(depth + 1)
		}
	case thrift.MAP:
		if n := r.uvarint(); n > 0 {
			types := r.take(1)[0]
			for i := range 2 * n {
				r.typ = thrift.Type(types >> (4 - i%2*4) & 15)
				r.skip(depth + 1)
			}
		}
	default:
		for range r.fields {
			r.skip(depth + 1)
		}
	}
}
