package fixed

import (
	"strings"
	"unicode/utf8"

	"golang.org/x/text/transform"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// chooseUnit decides whether the widths count characters or bytes. They count bytes if the source says so, or if all first lines
// have as many bytes as the widths add up to and some have fewer characters.
func (c *converter) chooseUnit(t *plaintext.Text, head []byte, how *plan.Reading) {
	c.bytesOf, c.inBytes = sizesIn(how.Encoding), how.WidthUnit == plan.WidthBytes
	if how.WidthUnit != "" {
		return
	}
	full, short := 0, 0
	for line := range strings.Lines(string(head)) {
		switch cutOff := len(head) == headSize && !strings.HasSuffix(line, "\n"); {
		case cutOff || strings.Trim(line, " \r\n\x1a") == "":
		case c.countsBytes(line):
			short++
		case c.bytesIn(line) == c.end:
			full++
		default:
			c.later = &t.Later
			return
		}
	}
	if c.inBytes = short > 0 && full+short > 1; c.inBytes {
		t.Note("the widths count bytes")
		t.NeedsVersion4 = true
	} else {
		c.later = &t.Later
	}
}

// countsBytes reports whether a line fills the widths in bytes but not in characters.
func (c *converter) countsBytes(line string) bool {
	line = strings.TrimRight(line, "\r\n")
	characters := utf8.RuneCountInString(line)
	return characters < c.end && characters < len(line) && c.bytesIn(line) == c.end
}

// bytesIn is the size of a line in the file, without its end.
func (c *converter) bytesIn(line string) (n int) {
	for _, r := range strings.TrimRight(line, "\r\n") {
		n += c.bytesOf(r)
	}
	return n
}

// sizesIn returns how many bytes a character has in an encoding.
func sizesIn(encoding string) func(rune) int {
	encoder, sizes := plaintext.Encoder(encoding), map[rune]int{}
	return func(r rune) int {
		if r < utf8.RuneSelf {
			return 1
		}
		if sizes[r] == 0 {
			encoded, _, err := transform.String(encoder, string(r))
			if sizes[r] = len(encoded); err != nil { // it stands for a byte that the encoding lacks
				sizes[r] = 1
			}
		}
		return sizes[r]
	}
}
