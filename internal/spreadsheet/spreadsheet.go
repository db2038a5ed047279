// Package spreadsheet makes CSV files safe to open in a spreadsheet.
package spreadsheet

import (
	"bytes"
	"io"
	"regexp"
	"strings"
)

// Writer rewrites a file that a sink wrote so that a spreadsheet, which runs a cell as a formula
// if it begins like one, shows its text: such a cell gets an apostrophe before it. Numbers stay.
// One goroutine uses it.
type Writer struct {
	w   io.Writer
	sep byte

	out    bytes.Buffer
	cell   []byte // the beginning of the present cell, as long as it is not known what it is
	known  bool
	quoted bool // the present byte is within quotes
}

// NewWriter writes to w. sep is what separates the file's fields. Call Close at its end.
func NewWriter(w io.Writer, sep byte) *Writer { return &Writer{w: w, sep: sep} }

// longestNumber is from how many bytes on a cell is taken for no number.
const longestNumber = 64

// Write implements io.Writer.
func (s *Writer) Write(p []byte) (int, error) {
	s.out.Reset()
	for _, c := range p {
		switch {
		case !s.quoted && (c == s.sep || c == '\n'):
			s.decide()
			s.out.WriteByte(c)
			s.known = false
			continue
		case c == '"': // a doubled one ends the quotes and begins them again
			s.quoted = !s.quoted
		}
		if s.known {
			s.out.WriteByte(c)
		} else if s.cell = append(s.cell, c); len(s.cell) > longestNumber {
			s.decide()
		}
	}
	if _, err := s.w.Write(s.out.Bytes()); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close writes what is left. It does not close the writer behind.
func (s *Writer) Close() error {
	s.out.Reset()
	s.decide()
	_, err := s.w.Write(s.out.Bytes())
	return err
}

// formulas are what cells begin with that spreadsheets run. The last four are the full-width forms,
// which some take for the others.
const formulas = "=+-@\t\r\n\uff1d\uff0b\uff0d\uff20"

// number matches what a spreadsheet reads as a number, however the file writes numbers.
var number = regexp.MustCompile(`^[+-]?[0-9.,]+([eE][+-]?[0-9]+)?$`)

// decide writes the beginning of a cell.
func (s *Writer) decide() {
	text, quoted := bytes.CutPrefix(s.cell, []byte{'"'})
	if quoted {
		s.out.WriteByte('"')
	}
	first := bytes.Runes(text[:min(len(text), 4)])
	if len(first) > 0 && strings.ContainsRune(formulas, first[0]) && !number.Match(bytes.TrimSuffix(text, []byte{'"'})) {
		s.out.WriteByte('\'')
	}
	s.out.Write(text)
	s.cell, s.known = s.cell[:0], true
}
