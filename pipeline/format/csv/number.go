package csv

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
)

// integer normalises an integer to the form that package text accepts. It removes spaces, a plus sign, leading
// zeros, thousands separators and an all-zero fraction.
func (s *Scanner) integer(b []byte) []byte {
	if s.t.mayBeThousands(b) {
		return nil
	}
	n := s.number(b)
	// R writes round integers as 4e+05. Other exponents are not accepted: Excel's 1.23457E+11 has lost digits, and
	// 12E3 may be a code.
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

// mayBeThousands reports whether an integer such as 1.000 is ambiguous. Semicolon-separated files come from
// countries where 1.000 means one thousand. The value is not ambiguous if the source has a float column, because
// that column shows that the point is a decimal point.
func (t *Table) mayBeThousands(b []byte) bool {
	if !t.ReadOptions.Inferred || t.sep != ';' || t.ReadOptions.Decimal+t.ReadOptions.Thousands != "" {
		return false
	}
	before, ok := bytes.CutSuffix(bytes.TrimLeft(bytes.Trim(b, spaces), "-"), []byte(".000"))
	return ok && 0 < len(before) && len(before) <= 3 && before[0] != '0' &&
		!slices.ContainsFunc(t.Columns, func(c format.Column) bool { return c.Field.Type == "float64" })
}

// mayBeCode reports whether b may be a code, such as a postcode or a phone prefix, instead of a number. Examples are
// 01234, +41, 12- and (1).
func mayBeCode(b []byte) bool {
	b = bytes.TrimPrefix(bytes.Trim(b, spaces), []byte("-"))
	return len(b) > 1 && (b[0] == '+' || b[0] == '(' || b[len(b)-1] == '-' || b[0] == '0' && b[1]-'0' <= 9)
}

// number normalises a number to JSON syntax, which package text accepts. It returns nil if b is not a number.
func (s *Scanner) number(b []byte) []byte {
	if s.t.ReadOptions.Inferred && mayBeCode(b) && !s.t.Columns[s.column].Declared {
		return nil
	}
	b, negative := cutSign(bytes.Trim(b, spaces))
	out := s.num[:0]
	if negative {
		out = append(out, '-')
	}
	whole, tail := b, []byte(nil)
	if i := bytes.IndexAny(b, string([]byte{s.t.decimal, 'e', 'E'})); i >= 0 {
		whole, tail = b[:i], b[i:]
	}
	whole, ok := ungroup(s.t.thousands, whole)
	hasPoint := len(tail) > 0 && tail[0] == s.t.decimal
	if hasPoint {
		tail = tail[1:]
	}
	hasFraction := hasPoint && len(tail) > 0 && tail[0]-'0' <= 9
	if !ok || len(whole) == 0 && !hasFraction || hasPoint && !hasFraction && len(tail) > 0 && tail[0]|0x20 != 'e' {
		return nil
	}
	if whole = bytes.TrimLeft(whole, "0"); len(whole) == 0 {
		whole = []byte{'0'}
	}
	out = append(out, whole...)
	if hasFraction {
		out = append(out, '.')
	}
	s.num = append(out, tail...)
	return s.num
}

// PlainNumber converts a number that is written with the given values of decimal= and thousands= to JSON syntax. It
// returns false for any other text, and if both options are empty.
func PlainNumber(written, decimal, thousands string) (string, bool) {
	if decimal+thousands == "" || mayBeCode([]byte(written)) {
		return "", false
	}
	s := Scanner{t: &Table{decimal: cmp.Or(decimal, ".")[0], thousands: []byte(thousands)}}
	number := s.number([]byte(written))
	return string(number), len(number) > 0 && text.IsNumber(number)
}

// cutSign removes the sign from a number. It also accepts a typographic minus (written by Scandinavian software), a
// trailing minus (SAP exports), and parentheses (accounting).
func cutSign(b []byte) (unsigned []byte, negative bool) {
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

// spaces are the space characters that may surround a number or separate its digit groups.
const spaces = " \t\u00a0\u202f"

// ungroup removes the thousands separators from an integer. ok is false if b is not a correctly grouped sequence of
// digits.
func ungroup(sep, b []byte) (digits []byte, ok bool) {
	if len(sep) > 0 {
		if string(sep) == "'" { // Windows uses a typographic apostrophe in the Swiss locale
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

// areThousands reports whether the digits are in groups of three or, as in India, in groups of two before the last
// three.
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
