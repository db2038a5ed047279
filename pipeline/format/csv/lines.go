package csv

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"
	"unicode/utf8"

	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Lines are records that were cut into fields at once, so that they can be read a column at a time. A record that needs
// any of the scanner's rules is odd: the scanner reads it alone.
type Lines struct {
	Origins []sdk.Origin
	Odd     []bool

	s      *Scanner
	firsts []int32 // by record: its first field in starts

	// The index of the chunk up to a byte. starts has the place behind each separator and line end, and breaks says which
	// of those begin lines.
	indexed int
	starts  []uint32
	breaks  []int32
	next    int // the break at which the next record begins
	end     int // of the last record
	quote   int // the place of the next quote
}

// Lines returns what cuts the scanner's records, or nil if the file has none that are not odd.
func (s *Scanner) Lines() *Lines {
	if s.t.spaced || s.t.fields < 1 || s.t.fields == 1 && s.t.Reading.Form != "" {
		return nil
	}
	return &Lines{s: s}
}

// Reset follows that of the scanner.
func (l *Lines) Reset() {
	l.indexed, l.starts, l.breaks, l.next, l.end, l.quote = 0, append(l.starts[:0], 0), append(l.breaks[:0], 0), 0, 0, -1
}

// Pos is how many bytes of the chunk were cut.
func (l *Lines) Pos() int { return l.end }

// Cut goes on to the next records, at most so many, and reports whether there are any.
func (l *Lines) Cut(most int) bool {
	t, data := l.s.t, l.s.b
	l.Origins, l.Odd, l.firsts = l.Origins[:0], l.Odd[:0], l.firsts[:0]
	begin := l.end
	for len(l.firsts) < most && l.end < len(data) {
		for l.next+1 >= len(l.breaks) && l.indexed < len(data) {
			l.index(min(most-len(l.firsts), 512) * 64)
		}
		from, first := l.end, l.breaks[l.next]
		odd := l.next+1 == len(l.breaks) // the last line has no end
		if l.quote < from {
			l.quote = len(data)
			if i := bytes.IndexByte(data[from:], '"'); i >= 0 {
				l.quote = from + i
			}
		}
		if !odd {
			l.next++
			fields := l.starts[first : l.breaks[l.next]+1]
			if l.end = int(fields[len(fields)-1]); l.quote < l.end {
				fields = joinQuoted(data, fields, t.sep)
			}
			odd = len(fields)-1 != t.fields
		}
		if odd {
			l.skip(from)
		}
		to := trimLineEnd(data, from, l.end)
		odd = odd || to-from < t.fields || l.end-to > 2 || data[from] == endOfText ||
			(data[from] == t.begins || data[from] == '"' || data[from] == 0xef || data[from] == t.sep) && l.mayBeHeader(first)
		l.firsts, l.Odd = append(l.firsts, first), append(l.Odd, odd)
		l.Origins = append(l.Origins, sdk.Origin{Offset: l.s.base + int64(from), Pos: uint32(from), Len: uint32(to - from)})
	}
	if !utf8.Valid(data[begin:l.end]) {
		for i, o := range l.Origins {
			l.Odd[i] = l.Odd[i] || !utf8.Valid(data[o.Pos:o.Pos+o.Len])
		}
	}
	return len(l.firsts) > 0
}

// mayBeHeader looks at the first field of a record.
func (l *Lines) mayBeHeader(first int32) bool {
	header, field := l.s.t.header, l.s.b[l.starts[first]:l.starts[first+1]-1]
	if len(header) == 0 {
		return false
	}
	if len(field) > 0 && (field[0] == '"' || field[0] == 0xef || field[len(field)-1] == '\r') {
		return bytes.Contains(field, []byte(header[0]))
	}
	return string(field) == header[0]
}

// skip goes behind the record that begins at a place, which may have several lines.
func (l *Lines) skip(from int) {
	data := l.s.b
	l.end, _ = recordEnd(data, from, l.s.t.sep, true)
	for l.indexed < l.end {
		l.index(l.end - l.indexed + 64)
	}
	for l.next+1 < len(l.breaks) && int(l.starts[l.breaks[l.next]]) < l.end {
		l.next++
	}
}

// joinQuoted takes the separators within quotes out of the starts of a line's fields, and keeps the last start in its
// place as well. It returns nothing for a line with other quotes than a pair around a field.
func joinQuoted(data []byte, starts []uint32, sep byte) []uint32 {
	end, n := trimLineEnd(data, int(starts[0]), int(starts[len(starts)-1])), 1
	for k := 1; k < len(starts); k++ {
		switch from := int(starts[n-1]); data[from] {
		case '"':
			length := bytes.IndexByte(data[from+1:end], '"')
			after := from + length + 2
			if length < 0 || after < end && data[after] != sep {
				return nil
			}
			for int(starts[k]) <= after {
				k++
			}
		case ' ', '\t':
			if quoteAt(data[:end], from, sep) >= 0 {
				return nil
			}
		}
		starts[n] = starts[k]
		n++
	}
	return starts[:n]
}

// index looks at about so many further bytes, of which it compares eight at a time.
func (l *Lines) index(size int) {
	const ones = 0x0101010101010101
	data, at := l.s.b, l.indexed
	end := min(at+size, len(data))
	n, lines, sep := len(l.starts), len(l.breaks), uint64(l.s.t.sep)*ones
	starts, breaks := slices.Grow(l.starts, end-at+1)[:n+end-at+1], slices.Grow(l.breaks, end-at+1)[:lines+end-at+1]
	for ; at+64 <= end; at += 64 {
		b := (*[64]byte)(data[at:])
		found := marks(b[:8], sep) | marks(b[8:16], sep)<<8 | marks(b[16:24], sep)<<16 | marks(b[24:32], sep)<<24 |
			marks(b[32:40], sep)<<32 | marks(b[40:48], sep)<<40 | marks(b[48:56], sep)<<48 | marks(b[56:], sep)<<56
		for ; found != 0; found &= found - 1 {
			i := bits.TrailingZeros64(found) & 63
			starts[n], breaks[lines] = uint32(at+i+1), int32(n)
			n, lines = n+1, lines+vector.Bit(b[i] == '\n')
		}
	}
	for ; at < end; at++ {
		starts[n], breaks[lines] = uint32(at+1), int32(n)
		n, lines = n+vector.Bit(data[at] == '\n' || data[at] == byte(sep)), lines+vector.Bit(data[at] == '\n')
	}
	l.indexed, l.starts, l.breaks = end, starts[:n], breaks[:lines]
}

// marks returns a bit for each of eight bytes that is a line end or that of sep.
func marks(b []byte, sep uint64) uint64 {
	const lows, ends = 0x7f7f7f7f7f7f7f7f, 0x0a0a0a0a0a0a0a0a
	w := binary.LittleEndian.Uint64(b)
	x, y := w^sep, w^ends
	return ^((x&lows+lows|x)&(y&lows+lows|y) | lows) * 0x0002040810204081 >> 56
}

// Missing is the span of a value that is missing, and that of each value of an odd record.
const Missing = -1

// Spans sets the span of a column's text in the chunk for each record. It makes the records odd that may not lack it.
func (l *Lines) Spans(spans []int64, column int) {
	t, data := l.s.t, l.s.b
	at, starts, odd := t.index[column], l.starts, l.Odd
	usual := t.nullWords == nil
	last := at == t.fields-1
	for i, first := range l.firsts {
		spans[i] = Missing
		if odd[i] {
			continue
		}
		if at >= 0 && at < t.fields {
			from, to := int(starts[int(first)+at]), int(starts[int(first)+at+1])-1
			if last {
				to = int(l.Origins[i].Pos + l.Origins[i].Len)
			}
			c := data[from]
			if usual && to > from && c > '"' && c < utf8.RuneSelf {
				spans[i] = vector.Span(from, to-from)
				continue
			}
			quoted := c == '"' && to > from
			if quoted {
				from, to = from+1, to-1
			}
			if t.isValue(column, data[from:to], quoted) {
				spans[i] = vector.Span(from, to-from)
				continue
			}
		}
		odd[i] = t.Columns[column].Missing != "" || t.given != nil && t.given[column] != nil
	}
}

// Alone has the scanner's Next read one of the records, if that is one.
func (l *Lines) Alone(record int) {
	l.s.p = int(l.Origins[record].Pos)
	l.s.stop = l.s.p + 1
}

// Failed reports whether a value method of the scanner has failed since the last call.
func (l *Lines) Failed() bool {
	err := l.s.err
	l.s.err = nil
	return err != nil
}

// PlainNumbers reports whether numbers are written as in JSON.
func (l *Lines) PlainNumbers() bool { return l.s.t.plainNumbers }
