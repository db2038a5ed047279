package wire

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"strings"
	"time"
)

// Table corresponds to connector.Table.
type Table struct {
	Endpoint  json.RawMessage `json:"endpoint"`
	Wanted    []string        `json:"wanted,omitzero"`
	Changelog bool            `json:"changelog,omitempty"`
	New       bool            `json:"new,omitempty"`
	Cascades  bool            `json:"cascades,omitempty"`
}

// Section describes the encoded changes of one table in a piece.
type Section struct {
	Size  int `json:"size,omitempty"` // in bytes
	Count int `json:"count,omitempty"`
}

// ChangeKind identifies a method of connector.Changes.
type ChangeKind byte

// The kinds of change.
const (
	Put ChangeKind = iota + 1
	Patch
	Delete
	Add
	Remove
	Replace
	Truncate
	Withhold
	Pass
	SetTime // Row holds the result of DeleteAt
	Cascade // Key holds the ID, and Row the patch
)

// A link is a member of a row whose name starts with one of the last three constants; see connector.Changes.Cascade.
const (
	LinkPrefix = "runink.link."
	// LinkReference holds the ID of a parent, or null.
	LinkReference = LinkPrefix + "r"
	// LinkOnDelete holds an object that maps IDs to patches or nulls. If a cascade deletes the row, these cascade in turn.
	LinkOnDelete = LinkPrefix + "d"
	// LinkHidden marks a row that only passes cascades on.
	LinkHidden = LinkPrefix + "h"
)

const deleteAt = "delete at "

// DeleteAt returns the operation of a delete whose time is known. Only temporal joins receive such operations.
func DeleteAt(t time.Time) []byte { return t.UTC().AppendFormat([]byte(deleteAt), time.RFC3339Nano) }

// ParseDelete reports whether an operation is a delete. at is zero if it has no time.
func ParseDelete(operation string) (at time.Time, ok bool) {
	text, hasTime := strings.CutPrefix(operation, deleteAt)
	if !hasTime {
		return at, operation == "delete"
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	return at, err == nil
}

// Change is one call of a method of connector.Changes. It is encoded as the kind, followed by the other fields, each
// with its length as an unsigned varint.
type Change struct {
	Kind      ChangeKind
	Partition []byte
	Old       []byte // the old key of a Patch, or the old row of a Replace
	Key, Row  []byte
}

// Append appends the encoded change to b.
func (c *Change) Append(b []byte) []byte {
	b = append(b, byte(c.Kind))
	for _, field := range [...][]byte{c.Partition, c.Old, c.Key, c.Row} {
		b = append(binary.AppendUvarint(b, uint64(len(field))), field...)
	}
	return b
}

var errMalformedChange = errors.New("the connector sent a malformed change")

// Decode sets c to the first change in data, and returns the remaining bytes. The fields of c point into data.
func (c *Change) Decode(data []byte) (rest []byte, err error) {
	if len(data) == 0 || data[0] < byte(Put) || data[0] > byte(Cascade) {
		return nil, errMalformedChange
	}
	c.Kind, data = ChangeKind(data[0]), data[1:]
	for _, field := range [...]*[]byte{&c.Partition, &c.Old, &c.Key, &c.Row} {
		size, n := binary.Uvarint(data)
		if n <= 0 || size > uint64(len(data)-n) {
			return nil, errMalformedChange
		}
		*field, data = data[n:][:size:size], data[n:][size:]
	}
	return data, nil
}

// CutSections divides the data of a piece into its JSON lines and the encoded changes of each table.
func (h *PieceHead) CutSections(data []byte) (lines []byte, changes [][]byte, err error) {
	if h.Sections == nil {
		return data, nil, nil
	}
	for _, s := range *h.Sections {
		if s.Size < 0 || s.Size > len(data) {
			return nil, nil, errMalformedChange
		}
		changes, data = append(changes, data[:s.Size]), data[s.Size:]
	}
	return data, changes, nil
}
