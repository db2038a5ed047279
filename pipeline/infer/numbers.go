package infer

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
)

// numberStyle is a number format other than the plain one, which has a decimal point and no thousands separator.
type numberStyle struct {
	decimal, thousands rune
	specified          bool // specified by the source
}

// candidateStyles returns the styles that a file may use: the style that is set on the source, or otherwise the
// styles that spreadsheets write. The order matters, because detectStyle picks the first of several equally good
// styles. If the numbers of style A are also valid in style B, A comes after B.
func candidateStyles(opts *plan.ReadOptions) []numberStyle {
	if opts.Decimal != "" || opts.Thousands != "" {
		specified := numberStyle{decimal: '.', specified: true}
		for _, specified.decimal = range opts.Decimal {
		}
		for _, specified.thousands = range opts.Thousands {
		}
		return []numberStyle{specified}
	}
	return []numberStyle{{decimal: ',', thousands: '.'}, {decimal: ',', thousands: ' '}, {decimal: '.', thousands: ','}, {decimal: '.', thousands: '\''}, {decimal: '.', thousands: ' '}}
}

// options returns the values of decimal= and thousands= for the style.
func (st *numberStyle) options() (decimal, thousands string) {
	if st.decimal != '.' {
		decimal = string(st.decimal)
	}
	if st.thousands != 0 {
		thousands = string(st.thousands)
	}
	return decimal, thousands
}

// numberShape describes a number as groups of digits with separators between them.
type numberShape struct {
	digits, groups  int
	lens            [8]int
	separators      [8]rune // the separator after each group except the last
	leadingZero     bool    // the number starts with a zero
	curlyApostrophe bool    // it uses typographic apostrophes, as Windows does in the Swiss locale
}

func shapeOf(s string) (n numberShape, ok bool) {
	s = strings.TrimPrefix(s, "-")
	n.leadingZero = s != "" && s[0] == '0'
	for _, c := range s {
		switch {
		case '0' <= c && c <= '9':
			n.lens[n.groups]++
			n.digits++
			continue
		case n.groups == len(n.lens)-1 || n.lens[n.groups] == 0 || !strings.ContainsRune("., '\u2019\u00a0\u202f", c):
			return n, false
		case c == '\u2019':
			n.separators[n.groups], n.curlyApostrophe = '\'', true
		case c > ' ' && c < 0x80:
			n.separators[n.groups] = c
		default:
			n.separators[n.groups] = ' '
		}
		n.groups++
	}
	n.groups++
	return n, n.lens[n.groups-1] > 0 && n.digits <= 15 && !(n.leadingZero && n.lens[0] > 1) // reject a value such as 007, because reading it as a number would lose the leading zeros
}

// matches reports whether the number is valid in a style, whether it has a fraction in that style, and whether it is
// unambiguous. For example, 1,234 is ambiguous, because the comma may separate thousands or a fraction.
func (n *numberShape) matches(st *numberStyle) (ok, fraction, unambiguous bool) {
	intGroups := n.groups
	if intGroups > 1 && n.separators[intGroups-2] == st.decimal {
		intGroups, fraction = intGroups-1, true
	}
	size := 3
	if st.specified && intGroups > 2 && n.lens[1] == 2 {
		size = 2 // Indian grouping: pairs before the last three digits
	}
	for i := 1; i < intGroups; i++ {
		if n.separators[i-1] != st.thousands || n.lens[i] != size && (i < intGroups-1 || n.lens[i] != 3) || n.lens[0] > size || n.leadingZero {
			return false, false, false
		}
	}
	switch {
	case st.specified:
		unambiguous = true
	case st.decimal == ',':
		unambiguous = fraction && (intGroups > 1 || n.lens[n.groups-1] != 3)
	default:
		unambiguous = intGroups > 1 && !n.curlyApostrophe && (fraction || st.thousands == '\'' || st.thousands == ',' && intGroups > 2)
	}
	return true, fraction, unambiguous
}

// styleTracker tracks which styles the values of a column match. Each mask has one bit per style.
type styleTracker struct {
	styles                                     []numberStyle
	excluded, unambiguous, fraction, thousands uint8
	firstGrouped                               string // the first value with a separator between its digits
}

// add records a value. It returns true for a plain integer, which is written the same way in all styles.
func (w *styleTracker) add(s string) bool {
	allStyles := uint8(1)<<len(w.styles) - 1
	if w.excluded == allStyles {
		return false
	}
	n, ok := shapeOf(s)
	if !ok {
		w.excluded = allStyles
		return false
	}
	if n.groups == 1 {
		return true
	}
	if w.firstGrouped == "" {
		w.firstGrouped = s
	}
	for i := range w.styles {
		bit := uint8(1) << i
		if w.excluded&bit != 0 {
			continue
		}
		ok, fraction, unambiguous := n.matches(&w.styles[i])
		if !ok {
			w.excluded |= bit
		}
		if fraction {
			w.fraction |= bit
		}
		if n.groups > 2 || !fraction {
			w.thousands |= bit
		}
		if unambiguous {
			w.unambiguous |= bit
		}
	}
	return false
}

// isPossible reports whether the values so far match any style.
func (w *styleTracker) isPossible() bool { return w.excluded != 1<<len(w.styles)-1 }

// fits reports whether the column's numbers match style i. Spaces also group the digits of phone numbers, so a style
// with spaces matches only if some value has a fraction.
func (w *styleTracker) fits(i int) bool {
	if i < 0 || i >= len(w.styles) {
		return false
	}
	bit := uint8(1) << i
	return w.excluded&bit == 0 && (w.styles[i].thousands != ' ' || w.unambiguous&bit != 0 || w.firstGrouped == "")
}

// matchesAnyStyle reports whether the column has numbers with separators that match some style.
func (w *styleTracker) matchesAnyStyle() bool {
	return w.firstGrouped != "" && w.isPossible()
}

// detectStyle returns the index of the file's number style, or -1 for plain numbers. At least one column must show
// the style unambiguously, and all plain fractions must also be valid in that style.
func detectStyle(list []*column) int {
	best, bestFit := -1, 0
	for i := range 5 {
		fit, unambiguous := 0, false
		for _, c := range list {
			switch {
			case c.values == 0:
			case c.styles.fits(i):
				fit++
				unambiguous = unambiguous || c.styles.unambiguous&(1<<i) != 0 && (!c.isPlainNumeric() || len(c.styles.styles) == 1)
			case c.isPlainNumeric():
				fit -= len(list)
			}
		}
		if unambiguous && fit > bestFit {
			best, bestFit = i, fit
		}
	}
	return best
}

// mayBeThousands reports whether the point in every number could be a thousands separator, as in 1.234 in locales
// that use a decimal comma.
func (w *styleTracker) mayBeThousands() bool {
	return len(w.styles) > 1 && w.firstGrouped != "" && w.excluded&1 == 0 && w.fraction&1 == 0
}

// violatesSpecifiedStyle reports whether some number does not match the style that the source specifies.
func (w *styleTracker) violatesSpecifiedStyle() bool {
	return len(w.styles) == 1 && w.firstGrouped != "" && w.excluded != 0
}

// separators holds the decimal and thousands separators that a file's numbers use. A field is "" if that separator
// does not occur.
type separators struct{ decimal, thousands string }

// separatorsOf returns the separators that a column uses, given the file's style (-1 for plain numbers).
func (w *styleTracker) separatorsOf(f *plan.Field, style int) (s separators) {
	if !w.fits(style) {
		if f.Type == "float64" {
			s.decimal = "."
		}
		return s
	}
	if w.fraction&(1<<style) != 0 {
		s.decimal = string(w.styles[style].decimal)
	}
	if w.thousands&(1<<style) != 0 {
		s.thousands = string(w.styles[style].thousands)
	}
	return s
}

// merge combines the separators of two files or columns. It returns false if they conflict.
func (s separators) merge(o separators) (separators, bool) {
	both := separators{cmp.Or(s.decimal, o.decimal), cmp.Or(s.thousands, o.thousands)}
	return both, (s.decimal == "" || o.decimal == "" || s.decimal == o.decimal) &&
		(s.thousands == "" || o.thousands == "" || s.thousands == o.thousands) && (both == separators{} || both.decimal != both.thousands)
}

// isFloat reports whether s is a number that a float64 preserves: it has at most 15 digits, or it is the shortest
// decimal that identifies its float.
func isFloat(s string) bool {
	f, err := text.Float([]byte(s), 64)
	if err != nil {
		return false
	}
	mantissa, _, _ := strings.Cut(strings.ToLower(s), "e")
	mantissa = strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")
	if len(mantissa) <= 15 {
		return true
	}
	shortest, _, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	return mantissa == strings.Trim(strings.Replace(shortest, ".", "", 1), "-0")
}
