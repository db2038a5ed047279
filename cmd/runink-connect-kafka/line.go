package main

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// columns are those that a source adds to what messages hold, each with its name in JSON and a colon. Those
// without a name are not added.
type columns struct{ key, headers, timestamp, partition, offset string }

// columnOf returns a column by its name, which may be empty.
func columnOf(name string) string {
	if name == "" {
		return ""
	}
	return string(appendText(nil, name)) + ":"
}

// appendLine appends a message as a line of JSON. A message without a value, which deletes a key, has only the
// columns that are added. The key is JSON, nil if it is that of the message.
func (c *columns) appendLine(b []byte, m *kgo.Record, key []byte) []byte {
	value := oneLine(m.Value)
	plain := *c == columns{}
	switch {
	case len(value) == 0 && plain:
		return b
	case len(value) == 0:
		value = []byte("{}")
	}
	last := len(value) - 1
	if plain || value[0] != '{' || value[last] != '}' { // what is no object is rejected by whoever reads the line
		return append(append(b, value...), '\n')
	}
	b = append(b, value[:last]...)
	between := ","
	if len(bytes.TrimSpace(value[1:last])) == 0 {
		between = ""
	}
	next := func(column string) bool {
		if column == "" {
			return false
		}
		b = append(append(b, between...), column...)
		between = ","
		return true
	}
	switch {
	case !next(c.key):
	case key != nil:
		b = append(b, key...)
	default:
		b = appendBytes(b, m.Key)
	}
	if next(c.headers) {
		b = appendHeaders(b, m.Headers)
	}
	if next(c.timestamp) {
		b = m.Timestamp.UTC().AppendFormat(b, `"`+time.RFC3339Nano+`"`)
	}
	if next(c.partition) {
		b = strconv.AppendInt(b, int64(m.Partition), 10)
	}
	if next(c.offset) {
		b = strconv.AppendInt(b, m.Offset, 10)
	}
	return append(b, '}', '\n')
}

// oneLine returns a value without line ends and the space around it.
func oneLine(value []byte) []byte {
	value = bytes.TrimSpace(value)
	if bytes.IndexByte(value, '\n') < 0 && bytes.IndexByte(value, '\r') < 0 {
		return value
	}
	var out bytes.Buffer
	if err := json.Compact(&out, value); err == nil {
		return out.Bytes()
	}
	return strconv.AppendQuote(nil, string(value)) // It is no JSON. A text is rejected as one row, and no value changes.
}

// appendText appends a string in JSON.
func appendText(b []byte, text string) []byte {
	quoted, err := json.Marshal(text)
	if err != nil {
		panic(err) // every string has a form
	}
	return append(b, quoted...)
}

// appendBytes appends bytes as text or, if they are none, as \x and hexadecimal digits.
func appendBytes(b, text []byte) []byte {
	switch {
	case text == nil:
		return append(b, "null"...)
	case utf8.Valid(text):
		return appendText(b, string(text))
	}
	return appendText(b, `\x`+hex.EncodeToString(text))
}

func appendHeaders(b []byte, headers []kgo.RecordHeader) []byte {
	b = append(b, '{')
	for i, h := range headers {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendBytes(append(appendText(b, h.Key), ':'), h.Value)
	}
	return append(b, '}')
}
