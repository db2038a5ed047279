package nats

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// appendLine appends a message as a JSON line. An empty message is a row only if the subject is a column.
func (p *parsedEndpoint) appendLine(b []byte, subject string, data []byte) []byte {
	value := oneLine(data)
	switch {
	case len(value) == 0 && p.subjectMember == nil:
		return b
	case len(value) == 0:
		value = []byte("{}")
	}
	last := len(value) - 1
	if p.subjectMember == nil || value[0] != '{' || value[last] != '}' { // the JSON lines reader rejects anything that is not an object
		return append(append(b, value...), '\n')
	}
	b = append(b, value[:last]...)
	if len(bytes.TrimSpace(value[1:last])) > 0 {
		b = append(b, ',')
	}
	b = append(append(b, p.subjectMember...), ':')
	return append(append(b, quote(subject)...), '}', '\n')
}

// quote returns text as a JSON string.
func quote(text string) []byte {
	quoted, err := json.Marshal(text)
	if err != nil {
		panic(err) // marshalling a string cannot fail
	}
	return quoted
}

// oneLine returns value without line breaks or surrounding white space.
func oneLine(value []byte) []byte {
	value = bytes.TrimSpace(value)
	if !bytes.ContainsAny(value, "\r\n") {
		return value
	}
	var out bytes.Buffer
	if err := json.Compact(&out, value); err == nil {
		return out.Bytes()
	}
	return strconv.AppendQuote(nil, string(value)) // Invalid JSON is quoted, so that it is rejected as a single row with its content unaltered.
}
