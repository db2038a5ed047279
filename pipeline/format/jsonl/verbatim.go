package jsonl

import (
	"encoding/binary"
	"unicode/utf8"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
)

// verbatimField describes how this package encodes a column.
type verbatimField struct {
	prefix   keyText // all bytes between the previous value and this one
	value    text.Matcher
	nullable bool
}

// VerbatimMatcher returns a function that finds the leading lines of data that can be copied verbatim. A line can be
// copied if a sink with the same columns would write exactly the same bytes. The function returns the size in bytes
// and the number of those lines. VerbatimMatcher returns nil if every line must be decoded.
func (t *Table) VerbatimMatcher() func(data []byte) (size, rows int) {
	if t.concatenated || t.partitionKeys != nil || t.textNulls != nil || t.nullWords != nil || len(t.Columns) == 0 {
		return nil
	}
	fields := make([]verbatimField, len(t.Columns))
	for i := range t.Columns {
		c := &t.Columns[i]
		prefix := []byte("{")
		if i > 0 {
			prefix = []byte(",")
		}
		value := text.CanonicalMatcher(&c.Field)
		switch {
		case value != nil:
		case c.Field.Type == "string":
			value = matchString
		case c.Field.Type == "time" && c.Field.Epoch == "":
			value = func(b []byte) int {
				n := matchString(b)
				if n == 0 || !text.IsCanonicalTime(b[1:n-1], c.Field.TextLayout()) {
					return 0
				}
				return n
			}
		default:
			return nil
		}
		prefix = append(rawjson.AppendString(prefix, c.Name), ':')
		fields[i] = verbatimField{newKeyText(prefix, nil), value, c.Null && c.MissingRule == "" && c.Field.Default == nil}
	}
	return func(data []byte) (size, rows int) {
		for {
			p := size
			for i := range fields {
				f := &fields[i]
				if !f.prefix.isPrefixOf(data[p:]) {
					return size, rows
				}
				p += len(f.prefix.text)
				n := f.value(data[p:])
				if n == 0 && f.nullable && len(data)-p >= 4 && string(data[p:p+4]) == "null" {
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

// matchString is a text.Matcher for strings.
func matchString(b []byte) int {
	if len(b) == 0 || b[0] != '"' {
		return 0
	}
	for i := 1; ; {
		i += rawjson.PlainPrefixLen(b[i:])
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
