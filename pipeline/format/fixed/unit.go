package fixed

import (
	"strings"
	"unicode/utf8"

	"golang.org/x/text/transform"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// chooseUnit decides whether the widths count characters or bytes. The source can specify the unit. Otherwise the
// unit is bytes if the byte length of every sampled line equals the total width and some lines have fewer
// characters.
func (c *converter) chooseUnit(t *plaintext.Text, head []byte, opts *plan.ReadOptions) {
	c.bytesOf, c.inBytes = runeSizer(opts.Encoding), opts.WidthUnit == plan.WidthBytes
	if opts.WidthUnit != "" {
		return
	}
	exactLines, multibyteLines := 0, 0
	for line := range strings.Lines(string(head)) {
		switch truncated := len(head) == headSize && !strings.HasSuffix(line, "\n"); {
		case truncated || strings.Trim(line, " \r\n\x1a") == "":
		case c.countsBytes(line):
			multibyteLines++
		case c.bytesIn(line) == c.end:
			exactLines++
		default:
			c.unitDoubts = &t.LateNotes
			return
		}
	}
	if c.inBytes = multibyteLines > 0 && exactLines+multibyteLines > 1; c.inBytes {
		t.Note("the widths are counted in bytes; set width_unit=characters on @source to count characters")
	} else {
		c.unitDoubts = &t.LateNotes
	}
}

// countsBytes reports whether a line matches the total width in bytes but not in characters.
func (c *converter) countsBytes(line string) bool {
	line = strings.TrimRight(line, "\r\n")
	characters := utf8.RuneCountInString(line)
	return characters < c.end && characters < len(line) && c.bytesIn(line) == c.end
}

// bytesIn returns the size of a line in the file's encoding, without the line ending.
func (c *converter) bytesIn(line string) (n int) {
	for _, r := range strings.TrimRight(line, "\r\n") {
		n += c.bytesOf(r)
	}
	return n
}

// runeSizer returns a function that gives the size of a character in the named encoding.
func runeSizer(encoding string) func(rune) int {
	encoder, sizes := plaintext.Encoder(encoding), map[rune]int{}
	return func(r rune) int {
		if r < utf8.RuneSelf {
			return 1
		}
		if sizes[r] == 0 {
			encoded, _, err := transform.String(encoder, string(r))
			sizes[r] = len(encoded)
			if err != nil { // r is the replacement character for one byte that is invalid in the encoding
				sizes[r] = 1
			}
		}
		return sizes[r]
	}
}
