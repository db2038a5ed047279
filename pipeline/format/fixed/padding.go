package fixed

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/width"
)

// A measure gives the number of positions that a character takes. Programs pad their columns by characters, by cells
// of a terminal, or by bytes.
type measure func(rune) int

func inCharacters(rune) int { return 1 }

func inCells(r rune) int {
	switch kind := width.LookupRune(r).Kind(); {
	case unicode.In(r, unicode.Mn, unicode.Me, unicode.Cf):
		return 0
	case kind == width.EastAsianWide || kind == width.EastAsianFullwidth:
		return 2
	}
	return 1
}

func isASCII(line string) bool { return utf8.RuneCountInString(line) == len(line) }

// flatten returns a line of the same layout in which each character takes one position.
func (m measure) flatten(line string) string {
	if isASCII(line) {
		return line
	}
	var flat strings.Builder
	for _, r := range line {
		if r < utf8.RuneSelf {
			flat.WriteRune(r)
		} else {
			flat.WriteString(strings.Repeat("x", m(r)))
		}
	}
	return flat.String()
}

// bestMeasure returns the measure by which the most values start or end where a word of the first line does.
func bestMeasure(first string, others []string) measure {
	best, most := measure(inCharacters), 0
	for _, m := range []measure{inCharacters, inCells, utf8.RuneLen} {
		words, aligned := spansOf([]string{m.flatten(first)}), 0
		for _, line := range others {
			aligned += countAligned(words, m.flatten(line))
		}
		if aligned > most {
			best, most = m, aligned
		}
	}
	return best
}

func countAligned(words []span, line string) (n int) {
	filled := func(pos int) bool { return pos >= 0 && pos < len(line) && line[pos] != ' ' }
	for _, w := range words {
		if filled(w.from) && !filled(w.from-1) || filled(w.to-1) && !filled(w.to) {
			n++
		}
	}
	return n
}
