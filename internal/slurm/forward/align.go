package forward

import (
	"slices"
	"strings"
)

// gap is the space before one title of a table. The values of both neighbouring columns may extend into it.
type gap struct {
	width       int
	blank       int // an offset within the gap that is blank in all rows
	left, right int // how far the values on either side extend into the gap
}

// gaps returns the gap before each title, or nil if the rows do not form columns.
func (t *table) gaps() (gaps []gap) {
	start := 0
	for title := range strings.FieldsSeq(t.titles) {
		end := start + strings.Index(t.titles[start:], title)
		var blanks []int
		for at := start; at < end; at++ {
			if !slices.ContainsFunc(t.rows, func(row string) bool { return at < len(row)-1 && row[at] != ' ' }) {
				blanks = append(blanks, at)
			}
		}
		switch {
		case start == 0:
			gaps = append(gaps, gap{width: end})
		case len(blanks) == 0:
			return nil
		default:
			gaps = append(gaps, gap{width: end - start, blank: blanks[0], left: blanks[0] - start, right: end - 1 - blanks[len(blanks)-1]})
		}
		start = end + len(title)
	}
	return gaps
}

// fitsColumnsToValues reports whether some columns are as wide as their longest value, as in the default formats of
// sinfo. Any other format gives both systems the same widths, and its rows may only appear to form columns.
func (v *Invocation) fitsColumnsToValues() bool {
	if v.Name != "sinfo" || v.line.Has("Format") {
		return false
	}
	format := v.line.Text("format")
	return format == "" || strings.Contains(format, "%#") || strings.Contains(format, "%.#")
}

// align widens the columns of two tables with the same titles until they match.
func align(a, b *table) {
	first, second := a.gaps(), b.gaps()
	if len(first) != len(second) {
		return
	}
	for i, x := range slices.Backward(first) { // Widening a gap moves only the later ones.
		y := second[i]
		width := max(x.width, y.width)
		if i > 0 {
			width = max(width, max(x.left, y.left)+1+max(x.right, y.right))
		}
		a.widen(x.blank, width-x.width)
		b.widen(y.blank, width-y.width)
	}
}

// widen inserts spaces at an offset of the titles and the rows.
func (t *table) widen(at, spaces int) {
	if spaces == 0 {
		return
	}
	titleIndex := slices.Index(t.header, t.titles)
	for _, lines := range [][]string{t.header[titleIndex:], t.rows} {
		for i, line := range lines {
			if at < len(line)-1 {
				lines[i] = line[:at] + strings.Repeat(" ", spaces) + line[at:]
			}
		}
	}
	t.titles = t.header[titleIndex]
}
