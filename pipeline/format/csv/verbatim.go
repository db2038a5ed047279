package csv

import (
	"bytes"
	"unicode/utf8"

	"github.com/runink/runink/internal/types/text"
)

// VerbatimMatcher returns a function that finds the leading records of data that can be copied verbatim. A record
// can be copied if a sink with the same columns and the separator sep would write exactly the same bytes. The
// function returns the size in bytes and the number of those records. VerbatimMatcher returns nil if every record
// must be decoded.
func (t *Table) VerbatimMatcher(sep byte) func(data []byte) (size, rows int) {
	if t.sep != sep || t.spaced || t.partitionValues != nil || t.textNulls != nil || t.nullWords != nil || !t.plainNumbers || t.fieldCount != len(t.Columns) {
		return nil
	}
	matchers, nulls := make([]text.Matcher, len(t.Columns)), make([]bool, len(t.Columns))
	for i := range t.Columns {
		c := &t.Columns[i]
		if t.index[i] != i {
			return nil
		}
		nulls[i] = i > 0 && c.Null && c.MissingRule == "" && c.Field.Default == nil // an empty first field may start an empty record
		matchers[i] = text.CanonicalMatcher(&c.Field)
		switch {
		case matchers[i] != nil:
		case c.Field.Type == "string":
			matchers[i] = func(b []byte) int { return matchString(b, sep) }
		case c.Field.Type == "time" && c.Field.Epoch == "":
			matchers[i] = func(b []byte) int {
				n := matchUnquoted(b, sep)
				if n == 0 || !text.IsCanonicalTime(b[:n], c.Field.TextLayout()) {
					return 0
				}
				return n
			}
		default:
			return nil
		}
	}
	last := len(matchers) - 1
	return func(data []byte) (size, rows int) {
		for {
			p := size
			if p == len(data) || t.header != nil && (data[p] == '"' || bytes.HasPrefix(data[p:], []byte(t.header[0]))) { // possibly a repeated header
				return size, rows
			}
			for i, value := range matchers {
				n := value(data[p:])
				p += n
				end := sep
				if i == last {
					end = '\n'
				}
				if n == 0 && !nulls[i] || p == len(data) || data[p] != end {
					return size, rows
				}
				p++
			}
			size, rows = p, rows+1
		}
	}
}

// matchUnquoted returns the length of the string at the start of b if it needs no quotes, and 0 otherwise.
func matchUnquoted(b []byte, sep byte) int {
	if len(b) == 0 || b[0] <= ' ' {
		return 0
	}
	n, ascii := 0, byte(0)
	for n < len(b) && b[n] != sep && b[n] != '\n' {
		if b[n] == '"' || b[n] == '\r' {
			return 0
		}
		ascii |= b[n]
		n++
	}
	if ascii >= utf8.RuneSelf && !utf8.Valid(b[:n]) {
		return 0
	}
	return n
}

// matchString returns the length of the string at the start of b if it is encoded exactly as AppendString would
// encode it, and 0 otherwise. It never matches a string that contains a newline.
func matchString(b []byte, sep byte) int {
	if len(b) == 0 || b[0] != '"' {
		return matchUnquoted(b, sep)
	}
	needsQuotes := len(b) > 1 && (b[1] == ' ' || b[1] == '\t')
	for i := 1; i < len(b); i++ {
		switch b[i] {
		case '\n', '\r':
			return 0
		case sep:
			needsQuotes = true
		case '"':
			if i+1 < len(b) && b[i+1] == '"' {
				needsQuotes = true
				i++
				continue
			}
			if needsQuotes = needsQuotes || i == 1; !needsQuotes || !utf8.Valid(b[1:i]) {
				return 0
			}
			return i + 1
		}
	}
	return 0
}
