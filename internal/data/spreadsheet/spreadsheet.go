// Package spreadsheet makes CSV files safe to open in a spreadsheet.
package spreadsheet

import (
	"bytes"
	"io"
	"regexp"
	"strings"
)

// Writer escapes CSV written by a sink so that spreadsheets do not evaluate its cells as formulas. It prefixes an
// apostrophe to every cell that starts like a formula, except for numbers. It is not safe for concurrent use.
type Writer struct {
	w   io.Writer
	sep byte

	out        bytes.Buffer
	cell       []byte // the start of the current cell, which is buffered until the Writer has decided whether to escape the cell
	classified bool
	quoted     bool // the current byte is inside quotes
}

// NewWriter returns a Writer that writes to w. sep is the field separator. The caller must call Close at the end of
// the file.
func NewWriter(w io.Writer, sep byte) *Writer { return &Writer{w: w, sep: sep} }

// maxNumberLen is the length in bytes of the longest cell that can count as a number. For a longer cell, the Writer
// decides whether to escape it without waiting for its end.
const maxNumberLen = 64

// Append appends complete lines of CSV to dst, and escapes them as a Writer does.
func Append(dst, lines []byte, sep byte) []byte {
	s := Writer{sep: sep}
	s.escape(lines)
	return append(dst, s.out.Bytes()...)
}

// Write implements io.Writer.
func (s *Writer) Write(p []byte) (int, error) {
	s.escape(p)
	if _, err := s.w.Write(s.out.Bytes()); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escape sets s.out to the result for the next bytes of the file.
func (s *Writer) escape(p []byte) {
	s.out.Reset()
	for _, c := range p {
		switch {
		case !s.quoted && (c == s.sep || c == '\n'):
			s.flushCell()
			s.out.WriteByte(c)
			s.classified = false
			continue
		case c == '"': // a doubled quote toggles the state twice
			s.quoted = !s.quoted
		}
		if s.classified {
			s.out.WriteByte(c)
		} else if s.cell = append(s.cell, c); len(s.cell) > maxNumberLen {
			s.flushCell()
		}
	}
}

// Close flushes any buffered data. It does not close the underlying writer.
func (s *Writer) Close() error {
	s.out.Reset()
	s.flushCell()
	_, err := s.w.Write(s.out.Bytes())
	return err
}

// formulaPrefixes are the leading characters that make a spreadsheet evaluate a cell. The last four are full-width
// forms, which some spreadsheets treat like their ASCII equivalents.
const formulaPrefixes = "=+-@\t\r\n\uff1d\uff0b\uff0d\uff20"

// number matches what a spreadsheet reads as a number, with either decimal separator.
var number = regexp.MustCompile(`^[+-]?[0-9.,]+([eE][+-]?[0-9]+)?$`)

// flushCell writes the buffered start of the current cell, and escapes it if necessary.
func (s *Writer) flushCell() {
	text, quoted := bytes.CutPrefix(s.cell, []byte{'"'})
	if quoted {
		s.out.WriteByte('"')
	}
	first := bytes.Runes(text[:min(len(text), 4)])
	// A cell longer than maxNumberLen is not treated as a number, because its unread bytes could turn the digits
	// into a formula.
	isNumber := len(s.cell) <= maxNumberLen && number.Match(bytes.TrimSuffix(text, []byte{'"'}))
	if len(first) > 0 && strings.ContainsRune(formulaPrefixes, first[0]) && !isNumber {
		s.out.WriteByte('\'')
	}
	s.out.Write(text)
	s.cell, s.classified = s.cell[:0], true
}
