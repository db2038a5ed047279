package kafka

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// metadataColumns lists the columns that a source adds to each message's own fields. Each field holds a JSON-encoded
// column name followed by a colon, or is empty if the column is not added.
type metadataColumns struct{ key, headers, timestamp, partition, offset string }

// memberPrefix returns name as a JSON member name followed by a colon, or "" if name is empty.
func memberPrefix(name string) string {
	if name == "" {
		return ""
	}
	return string(appendText(nil, name)) + ":"
}

// appendLine appends a message as a JSON line. A tombstone, which has no value, gets only the metadata columns. key
// is the decoded key as JSON, or nil to use the message's raw key.
func (c *metadataColumns) appendLine(b []byte, m *kgo.Record, key []byte) []byte {
	value := oneLine(m.Value)
	noMetadata := *c == metadataColumns{}
	switch {
	case len(value) == 0 && noMetadata:
		return b
	case len(value) == 0:
		value = []byte("{}")
	}
	last := len(value) - 1
	if noMetadata || value[0] != '{' || value[last] != '}' { // the JSON lines reader rejects anything that is not an object
		return append(append(b, value...), '\n')
	}
	b = append(b, value[:last]...)
	separator := ","
	if len(bytes.TrimSpace(value[1:last])) == 0 {
		separator = ""
	}
	startColumn := func(column string) bool {
		if column == "" {
			return false
		}
		b = append(append(b, separator...), column...)
		separator = ","
		return true
	}
	switch {
	case !startColumn(c.key):
	case key != nil:
		b = append(b, key...)
	default:
		b = appendBytes(b, m.Key)
	}
	if startColumn(c.headers) {
		b = appendHeaders(b, m.Headers)
	}
	if startColumn(c.timestamp) {
		b = m.Timestamp.UTC().AppendFormat(b, `"`+time.RFC3339Nano+`"`)
	}
	if startColumn(c.partition) {
		b = strconv.AppendInt(b, int64(m.Partition), 10)
	}
	if startColumn(c.offset) {
		b = strconv.AppendInt(b, m.Offset, 10)
	}
	return append(b, '}', '\n')
}

// oneLine returns value without line breaks or surrounding white space.
func oneLine(value []byte) []byte {
	value = bytes.TrimSpace(value)
	if bytes.IndexByte(value, '\n') < 0 && bytes.IndexByte(value, '\r') < 0 {
		return value
	}
	var out bytes.Buffer
	if err := json.Compact(&out, value); err == nil {
		return out.Bytes()
	}
	return strconv.AppendQuote(nil, string(value)) // Invalid JSON is quoted, so that it is rejected as a single row with its content unaltered.
}

// appendText appends a JSON string.
func appendText(b []byte, text string) []byte {
	quoted, err := json.Marshal(text)
	if err != nil {
		panic(err) // marshalling a string cannot fail
	}
	return append(b, quoted...)
}

// appendBytes appends bytes as a JSON string. Invalid UTF-8 is written as \x followed by hexadecimal digits.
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
