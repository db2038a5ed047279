package csv

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/text"
)

// integer returns a whole number in the form that package text takes: without spaces, plus
// sign, leading zeros, separators of thousands and a fraction of zeros.
func (s *Scanner) integer(b []byte) []byte {
	if s.t.mayBeThousands(b) {
		return nil
	}
	n := s.number(b)
	// R writes round integers as 4e+05. Excel's 1.23457E+11 has lost digits, and 12E3 may be a code.
	if bytes.Contains(b, []byte("e+")) {
		if whole, err := text.Decimal(n, 0); err == nil {
			return strconv.AppendInt(s.num[:0], whole, 10)
		}
	}
	if i := bytes.IndexByte(n, '.'); i >= 0 && len(bytes.Trim(n[i+1:], "0")) == 0 {
		return n[:i]
	}
	return n
}

// mayBeThousands reports whether a whole number such as 1.000 has two meanings: files with semicolons come from countries that
// write a thousand so, and no column of the sample has shown what a point means.
func (t *Table) mayBeThousands(b []byte) bool {
	if !t.Reading.Inferred || t.sep != ';' || t.Reading.Decimal+t.Reading.Thousands != "" {
		return false
	}
	before, ok := bytes.CutSuffix(bytes.TrimLeft(bytes.Trim(b, spaces), "-"), []byte(".000"))
	return ok && 0 < len(before) && len(before) <= 3 && before[0] != '0' &&
		!slices.ContainsFunc(t.Columns, func(c format.Column) bool { return c.Field.Type == "float64" })
}

// code reports whether a text may be more than a number: 01234, +41, 12- and (1) are also written for
// something else.
func code(b []byte) bool {
	b = bytes.TrimPrefix(bytes.Trim(b, spaces), []byte("-"))
	return len(b) > 1 && (b[0] == '+' || b[0] == '(' || b[len(b)-1] == '-' || b[0] == '0' && b[1]-'0' <= 9)
}

// number returns a number as JSON writes it, which is the form that package text takes, and
// nothing for what is none.
func (s *Scanner) number(b []byte) []byte {
	if s.t.Reading.Inferred && code(b) && !s.t.Columns[s.column].Declared {
		return nil
	}
	b, negative := unsign(bytes.Trim(b, spaces))
	out := s.num[:0]
	if negative {
		out = append(out, '-')
	}
	whole, rest := b, []byte(nil)
	if i := bytes.IndexAny(b, string([]byte{s.t.decimal, 'e', 'E'})); i >= 0 {
		whole, rest = b[:i], b[i:]
	}
	whole, ok := ungroup(s.t.thousands, whole)
	point := len(rest) > 0 && rest[0] == s.t.decimal
	if point {
		rest = rest[1:]
	}
	fraction := point && len(rest) > 0 && rest[0]-'0' <= 9
	if !ok || len(whole) == 0 && !fraction || point && !fraction && len(rest) > 0 && rest[0]|0x20 != 'e' {
		return nil
	}
	if whole = bytes.TrimLeft(whole, "0"); len(whole) == 0 {
		whole = []byte{'0'}
	}
	out = append(out, whole...)
	if fraction {
		out = append(out, '.')
	}
	s.num = append(out, rest...)
	return s.num
}

// unsign takes the sign off a number. A minus is also a typographic one, as Scandinavian programs
// write it, stands behind the digits in exports of SAP, and is a pair of brackets in bookkeeping.
func unsign(b []byte) (rest []byte, negative bool) {
	switch {
	case len(b) == 0:
	case b[0] == '+':
		return b[1:], false
	case b[0] == '-':
		return b[1:], true
	case bytes.HasPrefix(b, []byte("\u2212")):
		return b[len("\u2212"):], true
	case b[len(b)-1] == '-':
		return b[:len(b)-1], true
	case b[0] == '(' && b[len(b)-1] == ')':
		return b[1 : len(b)-1], true
	}
	return b, false
}

// spaces are the ones that programs write around numbers and between their groups.
const spaces = " \t\u00a0\u202f"

// ungroup takes the separators out of the digits of a whole number, which are in groups; ok is false for
// anything else.
func ungroup(sep, b []byte) (digits []byte, ok bool) {
	if len(sep) > 0 {
		if string(sep) == "'" { // Windows writes a typographic one in Switzerland
			b = bytes.ReplaceAll(b, []byte("\u2019"), sep)
		}
		groups := bytes.Split(b, sep)
		if string(sep) == " " {
			groups = bytes.FieldsFunc(b, func(r rune) bool { return strings.ContainsRune(spaces, r) })
		}
		if !areThousands(groups) {
			return nil, false
		}
		b = bytes.Join(groups, nil)
	}
	for _, c := range b {
		if c-'0' > 9 {
			return nil, false
		}
	}
	return b, true
}

// areThousands reports whether digits are in groups of three, or in India of two before the last three.
func areThousands(groups [][]byte) bool {
	last := len(groups) - 1
	if last < 1 {
		return true
	}
	size := 3
	if last > 1 && len(groups[1]) == 2 {
		size = 2
	}
	for _, g := range groups[1:last] {
		if len(g) != size {
			return false
		}
	}
	return len(groups[0]) > 0 && len(groups[0]) <= size && len(groups[last]) == 3
}
