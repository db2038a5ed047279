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

// Lines splits many records into fields in one pass, so that they can be read one column at a time. A record that
// needs any of the scanner's special cases is marked as irregular, and the scanner reads it individually.
type Lines struct {
	Origins   []sdk.Origin
	Irregular []bool

	s           *Scanner
	firstFields []int32 // by record: the index of its first field in starts

	// indexed is the number of bytes of the chunk that have been scanned for delimiters. starts holds the offset
	// after each separator and newline, and breaks holds the indexes in starts at which a line begins.
	indexed   int
	starts    []uint32
	breaks    []int32
	nextBreak int // index in breaks of the next record
	end       int // end offset of the last record
	nextQuote int // offset of the next quote
}

// Lines returns a bulk splitter for the scanner's records, or nil if all records of the file would be irregular.
func (s *Scanner) Lines() *Lines {
	if s.t.spaced || s.t.fieldCount < 1 || s.t.fieldCount == 1 && s.t.ReadOptions.SourceFormat != "" {
		return nil
	}
	return &Lines{s: s}
}

// Reset starts a new chunk. It must be called after the scanner's Reset.
func (l *Lines) Reset() {
	l.indexed, l.starts, l.breaks, l.nextBreak, l.end, l.nextQuote = 0, append(l.starts[:0], 0), append(l.breaks[:0], 0), 0, 0, -1
}

// Pos returns the number of bytes of the chunk that have been split.
func (l *Lines) Pos() int { return l.end }

// Split splits up to limit further records and reports whether there were any.
func (l *Lines) Split(limit int) bool {
	t, data := l.s.t, l.s.b
	l.Origins, l.Irregular, l.firstFields = l.Origins[:0], l.Irregular[:0], l.firstFields[:0]
	begin := l.end
	for len(l.firstFields) < limit && l.end < len(data) {
		for l.nextBreak+1 >= len(l.breaks) && l.indexed < len(data) {
			l.index(min(limit-len(l.firstFields), 512) * 64)
		}
		from, first := l.end, l.breaks[l.nextBreak]
		irregular := l.nextBreak+1 == len(l.breaks) // the last line has no newline
		if l.nextQuote < from {
			l.nextQuote = len(data)
			if i := bytes.IndexByte(data[from:], '"'); i >= 0 {
				l.nextQuote = from + i
			}
		}
		if !irregular {
			l.nextBreak++
			fields := l.starts[first : l.breaks[l.nextBreak]+1]
			if l.end = int(fields[len(fields)-1]); l.nextQuote < l.end {
				fields = joinQuoted(data, fields, t.sep)
			}
			irregular = len(fields)-1 != t.fieldCount
		}
		if irregular {
			l.skip(from)
		}
		to := trimLineEnd(data, from, l.end)
		irregular = irregular || to-from < t.fieldCount || l.end-to > 2 || data[from] == endOfText ||
			(data[from] == t.headerStart || data[from] == '"' || data[from] == 0xef || data[from] == t.sep) && l.mayBeHeader(first) ||
			t.spare != nil && l.mayHaveSpareValue(first)
		l.firstFields, l.Irregular = append(l.firstFields, first), append(l.Irregular, irregular)
		l.Origins = append(l.Origins, sdk.Origin{Offset: l.s.base + int64(from), Pos: uint32(from), Len: uint32(to - from)})
	}
	if !utf8.Valid(data[begin:l.end]) {
		for i, o := range l.Origins {
			l.Irregular[i] = l.Irregular[i] || !utf8.Valid(data[o.Pos:o.Pos+o.Len])
		}
	}
	return len(l.firstFields) > 0
}

// mayBeHeader reports whether a record may be a repeated header, judging by its first field.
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

// skip advances past the record at offset from, which may span several lines.
func (l *Lines) skip(from int) {
	data := l.s.b
	l.end, _ = recordEnd(data, from, l.s.t.sep, true)
	for l.indexed < l.end {
		l.index(l.end - l.indexed + 64)
	}
	for l.nextBreak+1 < len(l.breaks) && int(l.starts[l.breaks[l.nextBreak]]) < l.end {
		l.nextBreak++
	}
}

// joinQuoted removes the entries for separators inside quotes from starts, the field offsets of one line. The last
// entry (the end of the line) also stays at its original index. joinQuoted returns nil if the line has any quotes
// other than a pair around a field.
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

// index indexes about size more bytes of the chunk, comparing eight bytes at a time.
func (l *Lines) index(size int) {
	const ones = 0x0101010101010101
	data, pos := l.s.b, l.indexed
	end := min(pos+size, len(data))
	n, lines, sep := len(l.starts), len(l.breaks), uint64(l.s.t.sep)*ones
	starts, breaks := slices.Grow(l.starts, end-pos+1)[:n+end-pos+1], slices.Grow(l.breaks, end-pos+1)[:lines+end-pos+1]
	for ; pos+64 <= end; pos += 64 {
		b := (*[64]byte)(data[pos:])
		found := delimiterMask(b[:8], sep) | delimiterMask(b[8:16], sep)<<8 | delimiterMask(b[16:24], sep)<<16 | delimiterMask(b[24:32], sep)<<24 |
			delimiterMask(b[32:40], sep)<<32 | delimiterMask(b[40:48], sep)<<40 | delimiterMask(b[48:56], sep)<<48 | delimiterMask(b[56:], sep)<<56
		for ; found != 0; found &= found - 1 {
			i := bits.TrailingZeros64(found) & 63
			starts[n], breaks[lines] = uint32(pos+i+1), int32(n)
			n, lines = n+1, lines+vector.Bit(b[i] == '\n')
		}
	}
	for ; pos < end; pos++ {
		starts[n], breaks[lines] = uint32(pos+1), int32(n)
		n, lines = n+vector.Bit(data[pos] == '\n' || data[pos] == byte(sep)), lines+vector.Bit(data[pos] == '\n')
	}
	l.indexed, l.starts, l.breaks = end, starts[:n], breaks[:lines]
}

// delimiterMask returns a bit for each of the first eight bytes of b that is a newline or the separator. sep holds
// the separator in every byte.
func delimiterMask(b []byte, sep uint64) uint64 {
	const lows, ends = 0x7f7f7f7f7f7f7f7f, 0x0a0a0a0a0a0a0a0a
	w := binary.LittleEndian.Uint64(b)
	x, y := w^sep, w^ends
	return ^((x&lows+lows|x)&(y&lows+lows|y) | lows) * 0x0002040810204081 >> 56
}

// Missing is the span of a missing value, and of every value of an irregular record.
const Missing = -1

// Spans stores, for each record, the span of the column's text in the chunk. It marks a record as irregular if the
// value is missing and the column is required or has a partition value.
func (l *Lines) Spans(spans []int64, column int) {
	t, data := l.s.t, l.s.b
	fieldIndex, starts, irregular := t.index[column], l.starts, l.Irregular
	noNullMarkers := t.nullWords == nil
	isLastField := fieldIndex == t.fieldCount-1
	for i, first := range l.firstFields {
		spans[i] = Missing
		if irregular[i] {
			continue
		}
		if fieldIndex >= 0 && fieldIndex < t.fieldCount {
			from, to := int(starts[int(first)+fieldIndex]), int(starts[int(first)+fieldIndex+1])-1
			if isLastField {
				to = int(l.Origins[i].Pos + l.Origins[i].Len)
			}
			c := data[from]
			if noNullMarkers && to > from && c > '"' && c < utf8.RuneSelf {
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
		irregular[i] = t.Columns[column].MissingRule != "" || t.partitionValues != nil && t.partitionValues[column] != nil
	}
}

// SeekRecord positions the scanner so that its Next reads only the given record. Next returns false if the line is not a
// record.
func (l *Lines) SeekRecord(record int) {
	l.s.p = int(l.Origins[record].Pos)
	l.s.stop = l.s.p + 1
}

// Failed reports whether one of the scanner's value methods has failed since the last call.
func (l *Lines) Failed() bool {
	err := l.s.err
	l.s.err = nil
	return err != nil
}

// PlainNumbers reports whether the file writes numbers as JSON does.
func (l *Lines) PlainNumbers() bool { return l.s.t.plainNumbers }
