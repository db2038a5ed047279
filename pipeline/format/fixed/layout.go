package fixed

import (
	"bytes"
	"slices"
	"strings"
)

// layout is where the columns of a text are.
type layout struct {
	titles int   // lines above the header
	cuts   []int // the characters before each column but the first
	// sure is true where the header and the lines below it could hardly be one column of texts.
	sure bool
}

// Is reports whether a text that begins with head is plainly one of columns of fixed widths, with a header.
func Is(head []byte) bool {
	head = head[:min(len(head), headSize)]
	// Most texts are none, which their first lines tell.
	return bytes.Contains(head[:min(len(head), 4<<10)], []byte("  ")) && layoutOf(head, true).sure
}

// span is a run of characters [from, to) of which each is no space in some line.
type span struct {
	from, to      int
	named, filled bool // the header has something in it, and another line has
}

// layoutOf finds the columns: they are parted where every line has a space.
func layoutOf(head []byte, header bool) layout {
	if len(head) == headSize { // its last line is cut off
		head = head[:bytes.LastIndexByte(head, '\n')+1]
	}
	lines := strings.Split(strings.TrimRight(string(head), " \r\n\x1a"), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " \r")
	}
	var l layout
	if header {
		l.titles = titlesOf(lines)
	}
	lines = lines[l.titles:]
	if n := len(lines); n > 3 && lines[n-2] == "" && !hasGap(lines[n-1]) {
		lines = lines[:n-2] // a remark such as (2 rows), which a run rejects
	}
	var spans []span
	drawn := header && len(lines) > 1 && isRuling(lines[1]) && strings.Contains(strings.TrimSpace(lines[1]), " ")
	if drawn {
		spans = spansOf(lines[1:2])
	}
	lines = slices.DeleteFunc(lines, func(s string) bool { return s == "" || isRuling(s) })
	if len(lines) == 0 {
		return l
	}
	if !drawn {
		if spans = spansOf(lines); header {
			spans = joined(spans, len(lines) > 1)
		}
	}
	for i := 1; i < len(spans); i++ {
		l.cuts = append(l.cuts, cutBetween(spans[i-1], spans[i], lines))
	}
	l.sure = len(l.cuts) > 0 && len(lines) > 1 && (drawn || hasGap(lines[0])) && !strings.ContainsAny(lines[0], ",;\t|")
	if header && !drawn {
		l.partNames(lines)
	}
	return l
}

// partNames adds a cut between names that two spaces part, where a line that is out of place has hidden it. The cut goes
// through the fewest values, and a run rejects their lines.
func (l *layout) partNames(lines []string) {
	names := spansOf(lines[:1])
	var chars [][]rune
	for i := 1; i < len(names); i++ {
		from, to := names[i-1].to, names[i].from
		if to-from < 2 || slices.ContainsFunc(l.cuts, func(at int) bool { return from <= at && at <= to }) {
			continue
		}
		for _, line := range lines[len(chars):] {
			chars = append(chars, []rune(line))
		}
		crossing := make([]int, to-from+1)
		for _, line := range chars {
			for at := from; at <= to && at < len(line); at++ {
				if line[at-1] != ' ' && line[at] != ' ' {
					crossing[to-at]++
				}
			}
		}
		l.cuts = append(l.cuts, to-slices.Index(crossing, slices.Min(crossing)))
	}
	slices.Sort(l.cuts)
}

func hasGap(line string) bool { return strings.Contains(strings.TrimSpace(line), "  ") }

// titlesOf returns how many lines stand above the header: blank ones, and sentences with a blank line below them.
func titlesOf(lines []string) (n int) {
	const most = 20
	for i, line := range lines[:min(len(lines)-1, most)] {
		if hasGap(line) {
			return n
		}
		if line == "" && (i == n || hasGap(lines[i+1])) {
			n = i + 1
		}
	}
	return n
}

// spansOf takes the first line for the header.
func spansOf(lines []string) []span {
	const named, filled = 1, 2
	var used []byte
	for n, line := range lines {
		by, at := byte(filled), 0
		if n == 0 {
			by = named
		}
		for _, c := range line {
			if at == len(used) {
				used = append(used, 0)
			}
			if c != ' ' {
				used[at] |= by
			}
			at++
		}
	}
	var spans []span
	for at, by := range used {
		if by == 0 {
			continue
		}
		if at == 0 || used[at-1] == 0 {
			spans = append(spans, span{from: at})
		}
		s := &spans[len(spans)-1]
		s.to, s.named, s.filled = at+1, s.named || by&named != 0, s.filled || by&filled != 0
	}
	return spans
}

// joined makes one span of those that are one column: words of values without a name above them belong to the nearer
// neighbour, and so do the words of a name such as UNIT PRICE that have no values below them.
func joined(spans []span, rows bool) []span {
	var out []span
	for i := 0; i < len(spans); i++ {
		s := spans[i]
		before, behind := headSize, headSize // spaces
		if len(out) > 0 {
			before = s.from - out[len(out)-1].to
		}
		if i+1 < len(spans) {
			behind = spans[i+1].from - s.to
		}
		into := (*span)(nil)
		switch {
		case s.named && (s.filled && rows || min(before, behind) > 1), len(out) == 0 && i+1 == len(spans):
			out = append(out, s)
			continue
		case before <= behind:
			into = &out[len(out)-1]
		default:
			into = &spans[i+1]
		}
		*into = span{min(into.from, s.from), max(into.to, s.to), into.named || s.named, into.filled || s.filled}
	}
	return out
}

// cutBetween returns where a column ends. Later lines may have longer values, so the spaces go to the column that grows
// into them: the left one, unless the values of the right one are aligned at their end.
func cutBetween(left, right span, lines []string) int {
	begins, ends := true, true // all values of the right column begin at its first character, and all of the left end at its last
	for _, line := range lines {
		chars := []rune(line)
		part := func(s span) string { return string(chars[min(s.from, len(chars)):min(s.to, len(chars))]) }
		if s := part(right); strings.TrimSpace(s) != "" && s[0] == ' ' {
			begins = false
		}
		if strings.TrimSpace(part(left)) != "" && (len(chars) < left.to || chars[left.to-1] == ' ') {
			ends = false
		}
	}
	switch {
	case begins:
		return right.from
	case ends:
		return left.to
	}
	return (left.to + right.from + 1) / 2
}
