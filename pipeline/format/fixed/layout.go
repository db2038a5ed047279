package fixed

import (
	"bytes"
	"slices"
	"strings"
)

// layout holds the column positions of a fixed-width text.
type layout struct {
	titleLines int   // number of lines above the header
	cuts       []int // start offset, in characters, of each column except the first
	// confident is true if the header and the lines below it are very unlikely to be a single text column.
	confident bool
	noBreak   bool // see padsWithNoBreak
	firstLine string
	splitName string  // a heading that may be one name, although its words are read as two columns
	measure   measure // nil if the lines are ASCII, and so do not show it
}

// Detect reports whether head is clearly the start of a fixed-width text with a header.
func Detect(head []byte) bool {
	head = head[:min(len(head), headSize)]
	// Most texts are not fixed-width, and their first lines are enough to show that.
	return (startHas(head, "  ") || padsWithNoBreak(head)) && layoutOf(head, true).confident
}

func startHas(head []byte, s string) bool {
	return bytes.Contains(head[:min(len(head), 4<<10)], []byte(s))
}

const noBreakSpace = "\u00a0"

// padsWithNoBreak recognizes a table that was copied from a web page or an email.
func padsWithNoBreak(head []byte) bool {
	return startHas(head, noBreakSpace+noBreakSpace) && !startHas(head, "  ")
}

func (l *layout) withSpaces(text string) string {
	if l.noBreak {
		return strings.ReplaceAll(text, noBreakSpace, " ")
	}
	return text
}

// span is a range of character positions [from, to), each of which has a non-space character in at least one line.
type span struct {
	from, to           int
	hasName, hasValues bool // whether the span has text in the header, and in any other line
}

// layoutOf detects the columns, which are separated at positions where every line has a space.
func layoutOf(head []byte, header bool) layout {
	if len(head) == headSize { // the last line is truncated
		head = head[:bytes.LastIndexByte(head, '\n')+1]
	}
	l := layout{noBreak: padsWithNoBreak(head)}
	lines := strings.Split(strings.TrimRight(l.withSpaces(string(head)), " \r\n\x1a"), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " \r")
	}
	if header {
		l.titleLines = countTitleLines(lines)
	}
	lines = lines[l.titleLines:]
	if n := len(lines); n > 3 && lines[n-2] == "" && !hasGap(lines[n-1]) {
		lines = lines[:n-2] // ignore a trailer such as "(2 rows)" here; the run will reject that line
	}
	var spans []span
	hasRuling := header && len(lines) > 1 && isRuling(lines[1]) && strings.Contains(strings.TrimSpace(lines[1]), " ")
	if hasRuling {
		spans = spansOf(lines[1:2])
	}
	lines = slices.DeleteFunc(lines, func(s string) bool { return s == "" || isRuling(s) })
	if len(lines) == 0 {
		return l
	}
	l.firstLine = lines[0]
	if !isASCII(string(head)) {
		l.measure = bestMeasure(lines[0], lines[1:])
		for i, line := range lines {
			lines[i] = l.measure.flatten(line)
		}
	}
	if !hasRuling {
		spans = spansOf(lines)
		if header {
			spans = mergeSpans(spans, len(lines) > 1)
			l.splitName = findSplitName(spans, lines)
		}
	}
	for i := 1; i < len(spans); i++ {
		l.cuts = append(l.cuts, cutBetween(spans[i-1], spans[i], lines))
	}
	l.confident = len(l.cuts) > 0 && len(lines) > 1 && (hasRuling || hasGap(lines[0])) && !strings.ContainsAny(lines[0], ",;\t|")
	if header && !hasRuling {
		l.splitHeaderNames(lines)
	}
	return l
}

// splitHeaderNames adds a boundary between header names that are at least two spaces apart, if a misaligned line has
// hidden that boundary. It picks the position that cuts through the fewest values. The lines with those values then
// fail the run.
func (l *layout) splitHeaderNames(lines []string) {
	names := spansOf(lines[:1])
	var chars [][]rune
	for i := 1; i < len(names); i++ {
		from, to := names[i-1].to, names[i].from
		if to-from < 2 || slices.ContainsFunc(l.cuts, func(pos int) bool { return from <= pos && pos <= to }) {
			continue
		}
		for _, line := range lines[len(chars):] {
			chars = append(chars, []rune(line))
		}
		crossing := make([]int, to-from+1)
		for _, line := range chars {
			for pos := from; pos <= to && pos < len(line); pos++ {
				if line[pos-1] != ' ' && line[pos] != ' ' {
					crossing[to-pos]++
				}
			}
		}
		l.cuts = append(l.cuts, to-slices.Index(crossing, slices.Min(crossing)))
	}
	slices.Sort(l.cuts)
}

func hasGap(line string) bool { return strings.Contains(strings.TrimSpace(line), "  ") }

// countTitleLines returns the number of lines above the header: blank lines, and sentences that are followed by a
// blank line.
func countTitleLines(lines []string) (n int) {
	const maxTitleLines = 20
	for i, line := range lines[:min(len(lines)-1, maxTitleLines)] {
		if hasGap(line) {
			return n
		}
		if line == "" && (i == n || hasGap(lines[i+1])) {
			n = i + 1
		}
	}
	return n
}

// spansOf returns the spans of lines, treating the first line as the header.
func spansOf(lines []string) []span {
	const named, filled = 1, 2
	var used []byte
	for n, line := range lines {
		mark, pos := byte(filled), 0
		if n == 0 {
			mark = named
		}
		for _, c := range line {
			if pos == len(used) {
				used = append(used, 0)
			}
			if c != ' ' {
				used[pos] |= mark
			}
			pos++
		}
	}
	var spans []span
	for pos, mark := range used {
		if mark == 0 {
			continue
		}
		if pos == 0 || used[pos-1] == 0 {
			spans = append(spans, span{from: pos})
		}
		s := &spans[len(spans)-1]
		s.to, s.hasName, s.hasValues = pos+1, s.hasName || mark&named != 0, s.hasValues || mark&filled != 0
	}
	return spans
}

// mergeSpans merges the spans that belong to one column. A span is merged into its nearer neighbour if it has values
// but no name above it, or if it has no values and is one word of a name such as UNIT PRICE.
func mergeSpans(spans []span, hasRows bool) []span {
	var out []span
	for i := 0; i < len(spans); i++ {
		s := spans[i]
		gapBefore, gapAfter := headSize, headSize // gap sizes in spaces
		if len(out) > 0 {
			gapBefore = s.from - out[len(out)-1].to
		}
		if i+1 < len(spans) {
			gapAfter = spans[i+1].from - s.to
		}
		target := (*span)(nil)
		switch {
		case s.hasName && (s.hasValues && hasRows || min(gapBefore, gapAfter) > 1), len(out) == 0 && i+1 == len(spans):
			out = append(out, s)
			continue
		case gapBefore <= gapAfter:
			target = &out[len(out)-1]
		default:
			target = &spans[i+1]
		}
		*target = span{min(target.from, s.from), max(target.to, s.to), target.hasName || s.hasName, target.hasValues || s.hasValues}
	}
	return out
}

// findSplitName returns the heading above two spans that may be one column of two words, or "". Only a header that has
// wider gaps elsewhere suggests that. A line that is padded within either span shows that they are two columns.
func findSplitName(spans []span, lines []string) string {
	for i := 1; i < len(spans) && hasGap(lines[0]); i++ {
		left, right := spans[i-1], spans[i]
		isPadded := func(line string) bool {
			chars := []rune(line)
			second := right.of(chars)
			return strings.TrimSpace(second) != "" && (second[0] == ' ' || chars[left.from] == ' ' || chars[left.to-1] == ' ')
		}
		if right.from-left.to == 1 && !slices.ContainsFunc(lines, isPadded) {
			return strings.TrimSpace(span{from: left.from, to: right.to}.of([]rune(lines[0])))
		}
	}
	return ""
}

// of returns the part of a line that is in the span.
func (s span) of(line []rune) string {
	return string(line[min(s.from, len(line)):min(s.to, len(line))])
}

// cutBetween returns the boundary between two columns. Lines after the sample may have longer values, so the gap
// between the columns is assigned to the column whose values would extend into it. That is the left column, unless
// the right column is right-aligned.
func cutBetween(left, right span, lines []string) int {
	leftAligned, rightAligned := true, true // whether the right column is left-aligned, and whether the left column is right-aligned
	for _, line := range lines {
		chars := []rune(line)
		if s := right.of(chars); strings.TrimSpace(s) != "" && s[0] == ' ' {
			leftAligned = false
		}
		if strings.TrimSpace(left.of(chars)) != "" && (len(chars) < left.to || chars[left.to-1] == ' ') {
			rightAligned = false
		}
	}
	switch {
	case leftAligned:
		return right.from
	case rightAligned:
		return left.to
	}
	return (left.to + right.from + 1) / 2
}
