// Package cdcrow encodes the rows that database connectors capture as JSON, without allocating.
package cdcrow

import (
	"bytes"
	"unsafe"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
)

// OpColumn is the column that change data capture adds to a table's rows.
const OpColumn = "op"

// Member encodes one column of a captured row as a member of a JSON object.
type Member struct {
	name             []byte // JSON-encoded, followed by a colon
	isJSON, isNumber bool
}

// NewMember returns the Member for a column. typ is its connector.Column.Type.
func NewMember(name, typ string) Member {
	m := Member{name: append(rawjson.AppendString(nil, name), ':')}
	switch typ {
	case "json", "bool", "":
		m.isJSON = true
	case "string", "time":
	default:
		m.isNumber = true
	}
	return m
}

// Append appends the member to an object that has been opened with a brace. value has the same text as in the CSV of
// a batch run, and nil means NULL.
func (m *Member) Append(object, value []byte) []byte {
	if object[len(object)-1] != '{' {
		object = append(object, ',')
	}
	object = append(object, m.name...)
	switch {
	case value == nil:
		return append(object, "null"...)
	case m.isJSON && bytes.ContainsAny(value, "\r\n"): // in JSON, line breaks can occur only between tokens
		return append(object, bytes.ReplaceAll(bytes.ReplaceAll(value, []byte("\r"), []byte(" ")), []byte("\n"), []byte(" "))...)
	case m.isJSON, m.isNumber && text.IsNumber(value):
		return append(object, value...)
	}
	return rawjson.AppendString(object, unsafe.String(unsafe.SliceData(value), len(value))) // A conversion would allocate for each value.
}

// AppendLine appends a JSON object to lines, with op in its operation column.
func AppendLine(lines, object []byte, op string) []byte {
	lines = append(lines, object[:len(object)-1]...)
	if len(object) > len("{}") {
		lines = append(lines, ',')
	}
	return append(append(append(lines, `"`+OpColumn+`":"`...), op...), "\"}\n"...)
}
