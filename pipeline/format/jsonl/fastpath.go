package jsonl

import (
	"encoding/binary"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// FastReader is the fast path for regular lines: lines that have exactly one value for each column and need none of the
// scanner's special cases.
type FastReader struct {
	s       *Scanner
	columns []FastColumn
	// findColumn returns the column for the scanner's current key, or -1. readValue uses the scanner to read a value
	// into a row.
	findColumn func() int
	readValue  func(column, row int) bool

	keys    map[string]*fastKey
	recent  [256]*fastKey // indexed by hash
	start   fastKey       // sentinel that precedes the first key
	lines   int           // number of lines attempted
	backoff int           // number of lines for which the fast path is not tried, after repeated irregular lines
	misses  int
}

// FastColumn describes how the fast path reads a column.
type FastColumn struct {
	Class Class
	Scale int  // scale of a Fixed column
	Null  bool // a JSON null is stored as null
	line  int  // the last line that had a value for this column
}

// Class selects how the fast path parses a column's values.
type Class uint8

// Values of Class.
const (
	Other   Class = iota // parsed by the scanner
	Unused               // skipped, because no step reads the column
	Integer              // signed, 32 bits or wider
	Float64
	Fixed // a decimal that fits in 64 bits
	Text
)

// fastKey is a key, including its quotes and colon.
type fastKey struct {
	keyText
	column int
	next   *fastKey // the key that most recently followed this one
}

// FastReader returns the fast path for a file's regular lines, or nil if it does not apply to the file.
func (s *Scanner) FastReader(columns []FastColumn, findColumn func() int, readValue func(column, row int) bool) *FastReader {
	if s.t.concatenated || s.t.partitionKeys != nil || s.t.textNulls != nil {
		return nil
	}
	r := &FastReader{s: s, columns: columns, findColumn: findColumn, readValue: readValue, keys: map[string]*fastKey{}}
	r.start.next, r.start.first = &r.start, 1 // the sentinel never matches, because its mask is 0
	return r
}

// margin is the number of bytes that the fast path may read ahead without a bounds check. Lines within that distance
// of the end of the chunk take the slow path.
const margin = 32

// Read reads regular lines from the scanner's position and appends their origins, until origins has limit entries.
// The index of each origin is its row number in cols. partial is true if Read stopped in the middle of a line. The
// row for that line may then contain some values.
func (r *FastReader) Read(cols []*vector.Vector, origins []sdk.Origin, limit int) (_ []sdk.Origin, partial bool) {
	if r.backoff > 0 {
		r.backoff--
		return origins, false
	}
	s, initialLen := r.s, len(origins)
	for len(origins) < limit {
		from := s.p
		end, nextLine := r.readLine(cols, len(origins))
		s.p, s.err = nextLine, nil
		if nextLine == 0 {
			s.p, r.misses = from, r.misses+1
			if len(origins) > initialLen {
				r.misses = 0
			}
			r.backoff = 1<<min(r.misses/2, 8) - 1
			return origins, true
		}
		origins = append(origins, sdk.Origin{Offset: s.base + int64(from), Pos: uint32(from), Len: uint32(end - from)})
	}
	return origins, false
}

// readLine reads the line at the scanner's position. It returns the end of the object and the start of the next
// line, or zeros if the line is irregular.
func (r *FastReader) readLine(cols []*vector.Vector, row int) (end, nextLine int) {
	data, p, key, values := r.s.b, r.s.p, &r.start, 0
	safeEnd := len(data) - margin
	r.lines++
	if p >= safeEnd || data[p] != '{' {
		return 0, 0
	}
	for {
		p += 1 + vector.Bit(data[p+1] == ' ')
		if !key.next.isPrefixOf(data[p:]) {
			if key.next = r.lookUp(data[p:]); key.next == nil {
				key.next = &r.start
				return 0, 0
			}
		}
		key = key.next
		if p += len(key.text); p >= safeEnd {
			return 0, 0
		}
		p += vector.Bit(data[p] == ' ')
		b, n, class := data[p:], 0, Unused
		var c *FastColumn
		if key.column >= 0 {
			if c = &r.columns[key.column]; c.line == r.lines {
				return 0, 0
			}
			c.line, class, values = r.lines, c.Class, values+1
		}
		switch {
		case b[0] == '"' && (class == Text || class == Unused):
			if size := rawjson.PlainPrefixLen(b[1:]); size+2 < len(b) && b[size+1] == '"' {
				n = size + 2
				if class == Text {
					cols[key.column].SetBytes(row, b[1:size+1])
				}
			}
		case class == Integer:
			cols[key.column].N[row], n = text.ShortInt(b)
		case class == Float64:
			cols[key.column].Floats()[row], n = text.ShortFloat(b)
		case class == Fixed:
			cols[key.column].N[row], n = text.ShortDecimal(b, c.Scale)
		case class == Unused:
			_, n = text.ShortFloat(b)
		}
		if n == 0 || b[n] != ',' && b[n] != '}' && b[n] != ' ' {
			if n = r.scanValue(cols, key, row, p); n == 0 {
				return 0, 0
			}
		}
		if p += n; p >= safeEnd {
			return 0, 0
		}
		if p += vector.Bit(data[p] == ' '); data[p] != ',' {
			break
		}
	}
	nextLine = p + 1 + vector.Bit(data[p+1] == '\r')
	if data[p] != '}' || data[nextLine] != '\n' || values != len(r.columns) {
		return 0, 0
	}
	return p + 1, nextLine + 1
}

// scanValue reads the value at offset with the scanner. It returns the value's size, or 0 on failure.
func (r *FastReader) scanValue(cols []*vector.Vector, key *fastKey, row, offset int) int {
	s := r.s
	s.p, s.key, s.err = offset, key.key, nil
	switch {
	case s.b[offset] <= ' ':
		return 0
	case key.column < 0 || r.columns[key.column].Class == Unused:
		s.Skip()
	case r.columns[key.column].Null && string(s.b[offset:offset+4]) == "null":
		cols[key.column].SetNull(row)
		return 4
	case !r.readValue(key.column, row):
		return 0
	}
	if s.err != nil {
		return 0
	}
	return s.p - offset
}

// lookUp returns the key at the start of b, or nil.
func (r *FastReader) lookUp(b []byte) *fastKey {
	n := rawjson.PlainPrefixLen(b[1:])
	if b[0] != '"' || n+4 > len(b) || b[n+1] != '"' {
		return nil
	}
	size := n + 3 + vector.Bit(b[n+2] == ' ')
	if b[size-1] != ':' {
		return nil
	}
	word := binary.LittleEndian.Uint64(b[1:]) & (1<<(8*min(n, 8)) - 1)
	recent := &r.recent[(word+uint64(b[n]))*0x9e3779b97f4a7c15>>56]
	if *recent != nil && (*recent).isPrefixOf(b) {
		return *recent
	}
	key := r.keys[string(b[:size])]
	if key == nil && len(r.keys) < maxCachedKeys {
		quotedKey := string(b[:size])
		r.s.key = []byte(quotedKey[1 : n+1])
		key = &fastKey{keyText: newKeyText([]byte(quotedKey), r.s.key), next: &r.start}
		key.column, r.keys[quotedKey] = r.findColumn(), key
	}
	if key != nil && key.column < 0 && r.s.t.Guesses.NoOtherColumns { // The scanner checks such a value.
		return nil
	}
	*recent = key
	return key
}
