package csv

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/sdk"
)

// errQuote is the error for a record with mismatched quotes.
var errQuote = errors.New(`quoted field has no closing " before a separator; write a " inside a quoted field as ""`)

// endOfText is the end-of-file marker that DOS programs write after the last line.
const endOfText = 0x1a

// Scanner iterates over the records of a chunk. It is not safe for concurrent use.
type Scanner struct {
	t            *Table
	b            []byte
	p            int
	stop         int // no record starts at or after this offset
	recordStart  int
	end          int
	base         int64
	slab         *sdk.Slab
	fields       [][]byte // fields of the current record
	quoted       []bool   // by field: whether it is quoted; valid only if hasQuotes is true
	hasQuotes    bool     // true if any field is quoted
	buf          []byte   // unquoted text of all fields
	num          []byte   // buffer for a number normalised for package text
	json         *jsonl.Scanner
	err          error
	column       int // the column being read, for error messages
	firstMissing int // the first required column whose value is missing, or -1

	skippedNullRow bool
}

// NewScanner returns a scanner for the records of the file that t describes.
func NewScanner(t *Table) *Scanner { return &Scanner{t: t} }

// Reset starts reading a chunk of complete records. base is the file offset of its first byte.
func (s *Scanner) Reset(data []byte, base int64, slab *sdk.Slab) {
	s.b, s.p, s.stop, s.base, s.slab, s.err = data, 0, len(data), base, slab, nil
}

// Next advances to the next record and splits it into fields. It returns false at the end of the chunk. It returns
// true for a bad record, which Finish then rejects.
//
// A line without any value is skipped, unless every column is nullable. In that case the line is read as a row of
// nulls, because that is how such a row is written.
func (s *Scanner) Next() bool {
	for s.p < s.stop {
		s.recordStart, s.err, s.firstMissing = s.p, nil, -1
		broken := false
		s.p, broken = recordEnd(s.b, s.recordStart, s.t.sep, true)
		s.end = trimLineEnd(s.b, s.recordStart, s.p)
		if s.end == s.recordStart && !s.t.blankIsNull || s.end == s.recordStart+1 && s.b[s.recordStart] == endOfText {
			continue
		}
		if s.t.isPrettyPrinted() && isRuling(s.b[s.recordStart:s.end]) {
			continue
		}
		s.split(s.b[s.recordStart:s.end], broken)
		if short := len(s.fields) < s.t.fieldCount; s.err == nil && (short || len(s.fields[0]) == 0 && !s.t.allNull) && s.isEmpty(short) {
			s.skippedNullRow = s.skippedNullRow || !short
			continue
		}
		if len(s.fields) == 1 && s.t.ReadOptions.SourceFormat != "" { // the converter could not split the line, so its value is meaningless
			s.fail(s.t.checkFieldCount(s.fields))
		}
		if s.err == nil && s.t.mayBeHeader(s.fields[0]) && s.t.isHeader(s.fields) {
			s.fail(errRepeatedHeader)
		}
		return true
	}
	return false
}

// SkippedNullRow reports whether Next has skipped a record only because some column is not nullable.
func (s *Scanner) SkippedNullRow() bool { return s.skippedNullRow }

// isEmpty reports whether all fields of the record are empty. If ignoreSpaces is true, a field with only white space
// counts as empty.
func (s *Scanner) isEmpty(ignoreSpaces bool) bool {
	for i, f := range s.fields {
		if ignoreSpaces {
			f = bytes.TrimSpace(f)
		}
		if len(f) > 0 || s.hasQuotes && s.quoted[i] {
			return false
		}
	}
	return true
}

// split splits a record, given without its line ending, into fields. A record with broken quotes is not split.
func (s *Scanner) split(rec []byte, broken bool) {
	s.fields, s.buf, s.hasQuotes = s.fields[:0], s.buf[:0], false
	if !isASCII(rec) && !utf8.Valid(rec) {
		s.fail(text.EncodingError(s.t.ReadOptions.Encoding))
	}
	if broken {
		s.fail(errQuote)
	}
	if s.err != nil {
		return
	}
	sep := s.t.sep
	if bytes.IndexByte(rec, '"') < 0 {
		for {
			i := bytes.IndexByte(rec, sep)
			if i < 0 {
				s.fields = append(s.fields, s.trim(rec))
				return
			}
			s.fields = append(s.fields, s.trim(rec[:i]))
			rec = rec[i+1:]
		}
	}
	// Fields may point into buf, so buf must not be reallocated while they are collected.
	if cap(s.buf) < len(rec) {
		s.buf = make([]byte, 0, len(rec)*2)
	}
	s.quoted = s.quoted[:0]
	for p := 0; ; p++ {
		var field []byte
		q := quoteAt(rec, p, sep)
		if q >= 0 {
			after := quotedEnd(rec, q+1)
			start := len(s.buf)
			s.unquote(rec[q+1 : after-1])
			field = s.buf[start:len(s.buf):len(s.buf)]
			p = skipSpaces(rec, after, sep)
			s.hasQuotes = true
		} else {
			i := bytes.IndexByte(rec[p:], sep)
			if i < 0 {
				i = len(rec) - p
			}
			field = s.trim(rec[p : p+i])
			p += i
		}
		s.fields, s.quoted = append(s.fields, field), append(s.quoted, q >= 0)
		if p >= len(rec) {
			return
		}
	}
}

// trim removes the padding from a field, in files that have a space after each separator.
func (s *Scanner) trim(field []byte) []byte {
	switch {
	case s.t.isPrettyPrinted():
		return bytes.Trim(field, " ")
	case s.t.spaced && len(field) > 0 && field[0] == ' ':
		return field[1:]
	}
	return field
}

// isPrettyPrinted reports whether the columns are padded with spaces and separated by vertical bars, as in Markdown
// and in the output of psql and mysql.
func (t *Table) isPrettyPrinted() bool { return t.spaced && t.sep == '|' }

// isRuling reports whether line is a horizontal rule in a pretty-printed table.
func isRuling(line []byte) bool {
	return bytes.Contains(line, []byte("---")) && len(bytes.Trim(line, "-+|: ")) == 0
}

// unquote appends the text between the quotes of a field to buf.
func (s *Scanner) unquote(b []byte) {
	for {
		i := bytes.IndexByte(b, '"')
		if i < 0 {
			s.buf = appendLF(s.buf, b)
			return
		}
		s.buf = append(appendLF(s.buf, b[:i]), '"')
		b = b[i+2:]
	}
}

// appendLF appends b to dst, replacing each \r\n with \n.
func appendLF(dst, b []byte) []byte {
	for {
		i := bytes.Index(b, []byte("\r\n"))
		if i < 0 {
			return append(dst, b...)
		}
		dst = append(dst, bytes.TrimRight(b[:i], "\r")...)
		b = b[i+1:]
	}
}

func isASCII(b []byte) bool {
	for _, c := range b {
		if c >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

func (s *Scanner) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// Origin returns the position of the current record.
func (s *Scanner) Origin() sdk.Origin {
	return sdk.Origin{Offset: s.base + int64(s.recordStart), Pos: uint32(s.recordStart), Len: uint32(s.end - s.recordStart)}
}

// Err returns the error of the current record, or nil if the record is valid.
func (s *Scanner) Err() error {
	if s.err == nil {
		if err := s.t.checkFieldCount(s.fields); err != nil {
			return err
		}
		return s.t.checkSpareFields(s.fields)
	}
	if _, inValue := errors.AsType[*sdk.RowError](s.err); inValue && s.t.Sampled != nil {
		// The values of a record with too many or too few fields say nothing about the inferred types.
		return cmp.Or(s.t.checkFieldCount(s.fields), s.err)
	}
	return s.err
}

// Pos returns the number of bytes of the chunk that have been read.
func (s *Scanner) Pos() int { return s.p }

// Field returns the text of column i, to be passed to a value method. It returns false if the value is missing.
func (s *Scanner) Field(i int) ([]byte, bool) {
	s.column = i
	if fieldIndex := s.t.index[i]; s.err == nil && fieldIndex >= 0 && fieldIndex < len(s.fields) {
		b := s.fields[fieldIndex]
		if s.t.nullWords == nil && len(b) > 0 && b[0] > ' ' && b[0] < utf8.RuneSelf || s.t.isValue(i, b, s.hasQuotes && s.quoted[fieldIndex]) {
			return b, true
		}
	}
	if s.t.partitionValues != nil && s.t.partitionValues[i] != nil && s.err == nil {
		return s.t.partitionValues[i], true
	}
	if s.firstMissing < 0 && s.t.Columns[i].MissingRule != "" {
		s.firstMissing = i
	}
	return nil, false
}

// isValue reports whether a field holds a value for the column, as opposed to being empty or a null marker.
func (t *Table) isValue(column int, b []byte, quoted bool) bool {
	if t.Columns[column].Text {
		return quoted || len(b) > 0 && (t.textNulls == nil || !isNull(b, t.textNulls)) // a quoted field is taken literally
	}
	return len(bytes.TrimSpace(b)) > 0 && (t.nullWords == nil || !isNull(b, t.nullWords)) // a field with only spaces is missing
}

// SelectColumn selects the column that the value methods read, for callers that do not use Field.
func (s *Scanner) SelectColumn(column int) { s.column = column }

func (s *Scanner) failValue(b []byte, err error) bool {
	if s.err == nil {
		if len(b) > 32 {
			b = b[:32]
		}
		s.err = &sdk.RowError{Field: s.t.Columns[s.column].Name, Err: fmt.Errorf("%q: %w", b, err)}
	}
	return false
}

// String reads a field as a string.
func (s *Scanner) String(b []byte, v *string) bool {
	*v = s.slab.String(b)
	return true
}

// Int reads an integer into any signed type.
func Int[T ~int | ~int8 | ~int16 | ~int32 | ~int64](s *Scanner, b []byte, v *T, bits int) bool {
	n, err := text.Int(b, bits)
	if err != nil {
		if n, err = text.Int(s.integer(b), bits); err != nil {
			return s.failValue(b, s.t.numberError(b, err, "not an integer"))
		}
	}
	*v = T(n)
	return true
}

// Uint reads an integer into any unsigned type.
func Uint[T ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64](s *Scanner, b []byte, v *T, bits int) bool {
	n, err := text.Uint(b, bits)
	if err != nil {
		if n, err = text.Uint(s.integer(b), bits); err != nil {
			return s.failValue(b, s.t.numberError(b, err, "not a non-negative integer"))
		}
	}
	*v = T(n)
	return true
}

// Float reads a number into any float type.
func Float[T ~float32 | ~float64](s *Scanner, b []byte, v *T, bits int) bool {
	if s.t.plainNumbers {
		if n, err := text.Float(b, bits); err == nil && (s.t.Sampled == nil || text.PreservesDigits(b, n)) {
			*v = T(n)
			return true
		}
	}
	number := s.number(b)
	n, err := text.Float(number, bits)
	if err != nil {
		return s.failValue(b, s.t.numberError(b, err, "not a number"))
	}
	if s.t.Sampled != nil && !text.PreservesDigits(number, n) {
		return s.failValue(b, text.ErrRounded)
	}
	*v = T(n)
	return true
}

// Decimal reads a number as an integer in units of 10^-scale.
func Decimal[T ~int64](s *Scanner, b []byte, v *T, scale int) bool {
	n, err := text.Decimal(s.number(b), scale)
	if errors.Is(err, text.ErrSyntax) {
		err = s.t.numberError(b, err, "not a number")
	}
	if err != nil {
		return s.failValue(b, err)
	}
	*v = T(n)
	return true
}

// Nested reads JSON text, as jsonl.Nested does.
func Nested[T ~string](s *Scanner, b []byte, v *T, elem string) bool {
	if elem == "" && string(bytes.TrimSpace(b)) == "null" { // JSON's null is a value here, because a missing one is empty.
		*v = "null"
		return true
	}
	if s.json == nil {
		s.json = jsonl.NewScanner(&jsonl.Table{Source: format.Source{Sampled: s.t.Sampled}})
	}
	text, err := s.json.Parse(b, s.slab, elem)
	if err != nil {
		return s.failValue(b, err)
	}
	*v = T(text)
	return true
}

// Bool reads a boolean in any of the forms that text.Bool accepts.
func (s *Scanner) Bool(b []byte, v *bool) bool {
	t, err := text.Bool(b)
	if err != nil {
		return s.failValue(b, err)
	}
	*v = t
	return true
}

// Time reads a timestamp in the given layout, or in ISO 8601 if layout is "".
func (s *Scanner) Time(b []byte, v *time.Time, layout string) bool {
	t, err := text.TimeOrInfinity(bytes.TrimSpace(b), layout)
	if err != nil {
		return s.failValue(b, err)
	}
	*v = t
	return true
}

// Epoch reads a Unix timestamp in one of the units of text.Epoch.
func (s *Scanner) Epoch(b []byte, v *time.Time, unit string) bool {
	t, err := text.Epoch(s.number(b), unit)
	if err != nil {
		return s.failValue(b, err)
	}
	*v = t
	return true
}

// Duration reads a duration such as "1h30m".
func (s *Scanner) Duration(b []byte, v *time.Duration) bool {
	d, err := text.Duration(bytes.TrimSpace(b))
	if err != nil {
		return s.failValue(b, err)
	}
	*v = d
	return true
}

// Finish completes the record that was read into the last row of b. It rejects the row if the record is bad or a
// required value is missing.
func Finish[T any](s *Scanner, b *sdk.Batch[T]) {
	if err := s.Err(); err != nil {
		field := ""
		if re, ok := errors.AsType[*sdk.RowError](err); ok {
			field, err = re.Field, re.Err
		}
		b.RejectLast(sdk.KindDecode, "", field, err)
		return
	}
	if s.firstMissing >= 0 {
		c := &s.t.Columns[s.firstMissing]
		b.RejectLast(sdk.KindContract, c.MissingRule, c.Name, nil)
	}
}

// AppendString appends a field, quoting it if necessary. An empty string is written as "", because an empty field
// means null.
func AppendString(dst []byte, v string, sep byte) []byte {
	if v != "" && !strings.ContainsAny(v, "\"\r\n") && strings.IndexByte(v, sep) < 0 && v[0] != ' ' && v[0] != '\t' {
		return append(dst, v...)
	}
	dst = append(dst, '"')
	for {
		i := strings.IndexByte(v, '"')
		if i < 0 {
			break
		}
		dst = append(dst, v[:i+1]...)
		dst = append(dst, '"')
		v = v[i+1:]
	}
	dst = append(dst, v...)
	return append(dst, '"')
}

// AppendHeader appends a header line.
func AppendHeader(dst []byte, names []string, sep byte) []byte {
	for i, n := range names {
		if i > 0 {
			dst = append(dst, sep)
		}
		dst = AppendString(dst, n, sep)
	}
	return append(dst, '\n')
}
