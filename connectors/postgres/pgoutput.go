package postgres

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/jackc/pglogrepl"
)

// This file decodes the frequent messages of pgoutput, for which pglogrepl allocates every value.
// https://www.postgresql.org/docs/15/protocol-logicalrep-message-formats.html

// tuple holds the text of a row's values. nil means NULL.
type tuple [][]byte

// omitted stands for a large (TOASTed) value that an update did not change. No text of PostgreSQL has a zero byte.
var omitted = []byte{0}

func isOmitted(value []byte) bool { return len(value) == 1 && value[0] == 0 }

func (t tuple) countOmitted(slots []int) (n int) {
	for _, slot := range slots {
		if isOmitted(t[slot]) {
			n++
		}
	}
	return n
}

func (t tuple) differsFrom(other tuple, slots []int) bool {
	return slices.ContainsFunc(slots, func(i int) bool { return string(t[i]) != string(other[i]) || (t[i] == nil) != (other[i] == nil) })
}

var errMalformedMessage = errors.New("the server sent a malformed message during replication")

// rowMessage is an insert, update or delete.
type rowMessage struct {
	before, after tuple // nil if absent
	wholeBefore   bool  // before has all values, not only the key
}

// tupleArena holds the tuples of the changes that have not been encoded yet.
type tupleArena struct {
	text   []byte
	values [][]byte
}

func (a *tupleArena) reset() { a.text, a.values = a.text[:0], a.values[:0] }

// size estimates the memory of the tuples, which also approximates their size as JSON.
func (a *tupleArena) size() int {
	const sliceSize = 24
	return len(a.text) + sliceSize*len(a.values)
}

// decodeRow decodes the part of a row message after the relation. Each tuple must have the given number of columns,
// and is padded with nulls to width.
func (a *tupleArena) decodeRow(data []byte, columns, width int) (m rowMessage, err error) {
	a.text = append(a.text, data...)
	for data = a.text[len(a.text)-len(data):]; len(data) > 0 && err == nil; {
		start := len(a.values)
		a.values = slices.Grow(a.values, width+1)[:start+width] // A tuple without columns must not be nil.
		row := tuple(a.values[start:])
		clear(row)
		switch data[0] {
		case pglogrepl.UpdateMessageTupleTypeNew:
			m.after = row
		case pglogrepl.UpdateMessageTupleTypeKey, pglogrepl.UpdateMessageTupleTypeOld:
			m.before, m.wholeBefore = row, data[0] == pglogrepl.UpdateMessageTupleTypeOld
		default:
			return m, errMalformedMessage
		}
		data, err = row[:columns].decode(data[1:])
	}
	for i := range min(len(m.before), len(m.after)) {
		if isOmitted(m.after[i]) && m.before[i] != nil {
			m.after[i] = m.before[i]
		}
	}
	return m, err
}

func (t tuple) decode(data []byte) (rest []byte, err error) {
	if len(data) < 2 || int(binary.BigEndian.Uint16(data)) != len(t) {
		return nil, errMalformedMessage
	}
	data = data[2:]
	for i := range t {
		if len(data) == 0 {
			return nil, errMalformedMessage
		}
		kind := data[0]
		data = data[1:]
		switch {
		case kind == pglogrepl.TupleDataTypeNull:
		case kind == pglogrepl.TupleDataTypeToast:
			t[i] = omitted
		case kind != pglogrepl.TupleDataTypeText || len(data) < 4 || int(binary.BigEndian.Uint32(data)) > len(data)-4:
			return nil, errMalformedMessage
		default:
			end := 4 + binary.BigEndian.Uint32(data)
			t[i], data = data[4:end], data[end:]
		}
	}
	return data, nil
}
