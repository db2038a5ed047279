package jsonl

import (
	"encoding/binary"
	"unicode/utf8"

	"github.com/runink/runink/pipeline/format/text"
)

// writtenField is a column as this package writes it.
type writtenField struct {
	before keyText // all that stands between the value before and its own
	value  text.Written
	null   bool
}

// Written returns what finds, at the start of a text, the lines that a sink with the same columns writes as they stand, and
// tells their size in bytes and their number. It is nil if every line has to be read.
func (t *Table) Written() func(data []byte) (size, rows int) {
	if t.joined || t.given != nil || t.null != nil || t.nullWords != nil || len(t.Columns) == 0 {
		return nil
	}
	fields := make([]writtenField, len(t.Columns))
	for i := range t.Columns {
		c := &t.Columns[i]
		before := []byte("{")
		if i > 0 {
			before = []byte(",")
		}
		value := text.WrittenAs(&c.Field)
		switch {
		case value != nil:
		case c.Field.Type == "string":
			value = writtenString
		case c.Field.Type == "time" && c.Field.Epoch == "":
			value = func(b []byte) int {
				n := writtenString(b)
				if n == 0 || !text.IsWrittenTime(b[1:n-1], c.Field.TextLayout()) {
					return 0
				}
				return n
			}
		default:
			return nil
		}
		before = append(AppendString(before, c.Name), ':')
		fields[i] = writtenField{newKeyText(before, nil), value, c.Null && c.Missing == "" && c.Field.Default == nil}
	}
	return func(data []byte) (size, rows int) {
		for {
			p := size
			for i := range fields {
				f := &fields[i]
				if !f.before.begins(data[p:]) {
					return size, rows
				}
				p += len(f.before.text)
				n := f.value(data[p:])
				if n == 0 && f.null && len(data)-p >= 4 && string(data[p:p+4]) == "null" {
					n = 4
				}
				if n == 0 {
					return size, rows
				}
				p += n
			}
			if len(data)-p < 2 || binary.LittleEndian.Uint16(data[p:]) != '}'|'\n'<<8 {
				return size, rows
			}
			size, rows = p+2, rows+1
		}
	}
}

// writtenString is a text.Written for strings.
func writtenString(b []byte) int {
	if len(b) == 0 || b[0] != '"' {
		return 0
	}
	for i := 1; ; {
		i += plainText(b[i:])
		if i >= len(b) {
			return 0
		}
		switch c := b[i]; {
		case c == '"':
			return i + 1
		case c < ' ' || c == '\\':
			return 0
		case c < utf8.RuneSelf:
			i++
		default:
			r, n := utf8.DecodeRune(b[i:])
			if r == utf8.RuneError && n == 1 {
				return 0
			}
			i += n
		}
	}
}
