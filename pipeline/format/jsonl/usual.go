package jsonl

import (
	"encoding/binary"

	"github.com/runink/runink/pipeline/format/text"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Usual reads the lines that have one value for each column and need none of the scanner's rules.
type Usual struct {
	s       *Scanner
	columns []UsualColumn
	// find returns the column of the scanner's key, or -1. read has the scanner read a value into a row.
	find func() int
	read func(column, row int) bool

	keys   map[string]*usualKey
	recent [256]*usualKey // by a hash
	start  usualKey       // stands before the first key
	lines  int            // that were tried
	pause  int            // lines that are left to the scanner, after some that were not usual
	misses int
}

// UsualColumn says how a column is read.
type UsualColumn struct {
	Class Class
	Scale int  // of Fixed
	Null  bool // a null is read as one
	line  int  // the last that had a value
}

// Class is a kind of values.
type Class uint8

// The classes.
const (
	Other   Class = iota // the scanner reads them
	Unused               // nobody reads them
	Integer              // of 32 bits or more, with a sign
	Float64
	Fixed // a decimal of one word
	Text
)

// usualKey is a key with its quotes and its colon.
type usualKey struct {
	keyText
	column int
	next   *usualKey // that followed it last
}

// Usual returns the reader of a file's usual lines, or nil if it has none.
func (s *Scanner) Usual(columns []UsualColumn, find func() int, read func(column, row int) bool) *Usual {
	if s.t.joined || s.t.given != nil || s.t.null != nil {
		return nil
	}
	u := &Usual{s: s, columns: columns, find: find, read: read, keys: map[string]*usualKey{}}
	u.start.next, u.start.first = &u.start, 1 // no text begins so, because the mask is 0
	return u
}

// margin is how many bytes behind a place are looked at without a check. Lines near the end are not usual.
const margin = 32

// Read reads lines from the scanner's place on, and appends their origins until there are so many. Each is the number of
// a row of the vectors. It reports whether it has stopped within a line; the row of that may have some values.
func (u *Usual) Read(cols []*vector.Vector, origins []sdk.Origin, most int) (_ []sdk.Origin, begun bool) {
	if u.pause > 0 {
		u.pause--
		return origins, false
	}
	s, had := u.s, len(origins)
	for len(origins) < most {
		from := s.p
		end, next := u.line(cols, len(origins))
		if s.p, s.err = next, nil; next == 0 {
			if s.p, u.misses = from, u.misses+1; len(origins) > had {
				u.misses = 0
			}
			u.pause = 1<<min(u.misses/2, 8) - 1
			return origins, true
		}
		origins = append(origins, sdk.Origin{Offset: s.base + int64(from), Pos: uint32(from), Len: uint32(end - from)})
	}
	return origins, false
}

// line returns where the object at the scanner's place ends and the next line begins, or zeros.
func (u *Usual) line(cols []*vector.Vector, row int) (end, next int) {
	data, p, key, values := u.s.b, u.s.p, &u.start, 0
	last := len(data) - margin
	if u.lines++; p >= last || data[p] != '{' {
		return 0, 0
	}
	for {
		p += 1 + vector.Bit(data[p+1] == ' ')
		if !key.next.begins(data[p:]) {
			if key.next = u.lookUp(data[p:]); key.next == nil {
				key.next = &u.start
				return 0, 0
			}
		}
		key = key.next
		if p += len(key.text); p >= last {
			return 0, 0
		}
		p += vector.Bit(data[p] == ' ')
		b, n, class := data[p:], 0, Unused
		var c *UsualColumn
		if key.column >= 0 {
			if c = &u.columns[key.column]; c.line == u.lines {
				return 0, 0
			}
			c.line, class, values = u.lines, c.Class, values+1
		}
		switch {
		case b[0] == '"' && (class == Text || class == Unused):
			if size := plainText(b[1:]); size+2 < len(b) && b[size+1] == '"' {
				if n = size + 2; class == Text {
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
			if n = u.value(cols, key, row, p); n == 0 {
				return 0, 0
			}
		}
		if p += n; p >= last {
			return 0, 0
		}
		if p += vector.Bit(data[p] == ' '); data[p] != ',' {
			break
		}
	}
	next = p + 1 + vector.Bit(data[p+1] == '\r')
	if data[p] != '}' || data[next] != '\n' || values != len(u.columns) {
		return 0, 0
	}
	return p + 1, next + 1
}

// value has the scanner read the value at a place, and returns its size or 0.
func (u *Usual) value(cols []*vector.Vector, key *usualKey, row, at int) int {
	s := u.s
	s.p, s.key, s.err = at, key.key, nil
	switch {
	case s.b[at] <= ' ':
		return 0
	case key.column < 0 || u.columns[key.column].Class == Unused:
		s.Skip()
	case u.columns[key.column].Null && string(s.b[at:at+4]) == "null":
		cols[key.column].SetNull(row)
		return 4
	case !u.read(key.column, row):
		return 0
	}
	if s.err != nil {
		return 0
	}
	return s.p - at
}

// lookUp returns the key with which a text begins, or nil.
func (u *Usual) lookUp(b []byte) *usualKey {
	n := plainText(b[1:])
	if b[0] != '"' || n+4 > len(b) || b[n+1] != '"' {
		return nil
	}
	size := n + 3 + vector.Bit(b[n+2] == ' ')
	if b[size-1] != ':' {
		return nil
	}
	word := binary.LittleEndian.Uint64(b[1:]) & (1<<(8*min(n, 8)) - 1)
	recent := &u.recent[(word+uint64(b[n]))*0x9e3779b97f4a7c15>>56]
	if *recent != nil && (*recent).begins(b) {
		return *recent
	}
	key := u.keys[string(b[:size])]
	if key == nil && len(u.keys) < maxOthers {
		whole := string(b[:size])
		u.s.key = []byte(whole[1 : n+1])
		key = &usualKey{keyText: newKeyText([]byte(whole), u.s.key), next: &u.start}
		key.column, u.keys[whole] = u.find(), key
	}
	*recent = key
	return key
}
