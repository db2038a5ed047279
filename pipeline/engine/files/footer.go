package files

import (
	"bytes"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
)

// footer finds the lines at the end of a text that are not records. A reader knows that a chunk is the last one only
// after it has read on, so it inspects the end of each chunk.
type footer struct {
	totals format.Note // the doubt about the last record so far
	// The bytes before the offset paddingEnd are known to be padding. isLast is true if the text ends there.
	paddingEnd int64
	isLast     bool
}

// inspectEnd sets the Padding of a chunk, and adds the doubt about a row of totals at the end of the text.
func (s *TextReader) inspectEnd(c *Chunk) error {
	if find := s.description.FindTotals; find != nil && s.in.spec.Guesses.NoTotals {
		if doubt, decided := find(*c.Data); decided {
			s.footer.totals = doubt
		}
	}
	padding := trailingLines(*c.Data, s.description.Padding)
	if padding == 0 {
		return nil
	}
	if s.chunks.off > s.footer.paddingEnd {
		size, isLast, err := s.chunks.measureRun(s.description.Padding)
		if err != nil {
			return err
		}
		s.footer.paddingEnd, s.footer.isLast = s.chunks.off+int64(size), isLast
	}
	if s.footer.isLast {
		c.Padding = padding
	}
	return nil
}

// trailingLines returns the size of the lines at the end of data that have only the bytes in set.
func trailingLines(data []byte, set string) int {
	content := bytes.TrimRight(data, set)
	if len(content) == 0 {
		return len(data)
	}
	_, lines, _ := bytes.Cut(data[len(content):], []byte("\n"))
	return len(lines)
}

// measureRun returns how many of the next bytes are in set, and whether the text ends after them. It consumes nothing.
func (c *chunker) measureRun(set string) (size int, isLast bool, err error) {
	const step = 4 << 10
	var ahead []byte
	for size == len(ahead) && !c.isDrained() {
		if size > MaxRecord {
			return 0, false, errs.E(errs.Invalid, "read source", "more than %d bytes of empty rows follow byte %d", MaxRecord, c.off-c.base).
				WithHint("select the lines of the table with range= on @source, or set skip_footer=0 to read these rows as nulls")
		}
		if err := c.fill(&ahead, size+step); err != nil {
			return 0, false, err
		}
		size = len(ahead) - len(bytes.TrimLeft(ahead[size:], set))
	}
	c.unread(ahead)
	return size, size == len(ahead), nil
}
