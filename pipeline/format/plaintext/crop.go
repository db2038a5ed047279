package plaintext

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// maxHeld bounds a line, and the lines that are held back because they may be the footer.
const maxHeld = 16 << 20

// maxQuotedLines is the most lines that count as one record. A quote that is never closed would otherwise make a footer of the
// rest of the file.
const maxQuotedLines = 20

// separators may stand around a quoted field.
const separators = ",;|\t"

// cropper passes on the lines of a text that header_row=, range= and skip_footer= select. The separator is not known yet, so
// it only approximates where a record of several lines ends, and refuses a text where that matters and is unclear.
type cropper struct {
	in      *bufio.Reader
	options *plan.TableOptions
	number  int // of the last line that was read
	open    int // lines since a quoted field began; 0 outside of one

	later   *format.Later
	footer  int
	held    []byte
	records []heldRecord // those that are not blank
}

type heldRecord struct {
	start, line int // in held, and in the text
	blankBelow  bool
	broken      bool // it took several lines because of a quote that is not closed as it should be
}

// crop leaves out the lines around the table.
func (t *Text) crop(options *plan.TableOptions) error {
	c := &cropper{in: bufio.NewReader(t.Reader), options: options, later: &t.Later}
	if options.SkipFooter != nil {
		c.footer = *options.SkipFooter
	}
	for !options.HasRow(c.number + 1) {
		line, err := c.readLine(nil)
		if errors.Is(err, io.EOF) {
			return errs.E(errs.Invalid, "read source", "%w: it ends after line %d, above the table", format.ErrEmpty, c.number).WithHint("check header_row= and range= of @source")
		} else if err != nil {
			return err
		}
		c.followQuotes(line)
		t.Base += int64(len(line))
	}
	if c.open > 0 && c.closesQuote() {
		return errs.E(errs.Invalid, "read source", "line %d is within a quoted field that begins in line %d", c.number+1, c.number+1-c.open).
			WithHint("header_row= and range= count the lines of a text file, and not its records")
	}
	c.open = 0
	t.Reader, t.Same = Records(c.next), false
	return nil
}

// closesQuote reports whether the next quote ends a field.
func (c *cropper) closesQuote() bool {
	ahead, _ := c.in.Peek(c.in.Size()) // the next read reports an error
	before, after, found := bytes.Cut(ahead, []byte(`"`))
	return found && endsField(after) && (len(before) == 0 || !bytes.ContainsAny(before[len(before)-1:], separators))
}

func endsField(rest []byte) bool {
	return len(rest) == 0 || bytes.ContainsAny(rest[:1], separators+"\r\n")
}

// readLine appends the next line. It returns io.EOF only if there is none.
func (c *cropper) readLine(dst []byte) ([]byte, error) {
	for start := len(dst); len(dst) <= maxHeld; {
		part, err := c.in.ReadSlice('\n')
		switch dst = append(dst, part...); {
		case errors.Is(err, bufio.ErrBufferFull):
		case err == nil || errors.Is(err, io.EOF) && len(dst) > start:
			c.number++
			return dst, nil
		default:
			return dst, err
		}
	}
	return nil, errs.E(errs.Invalid, "read source", "line %d and the lines held back for skip_footer= have more than %d MiB", c.number+1, maxHeld>>20).
		WithHint("check that the file has line ends, or lower skip_footer=")
}

// next reads a line, and appends those that are now known not to be the footer.
func (c *cropper) next(dst []byte) ([]byte, error) {
	start := len(c.held)
	held, err := c.held, io.EOF
	if bottom := c.options.Range.Bottom; bottom == 0 || c.number < bottom {
		held, err = c.readLine(c.held)
	}
	switch {
	case errors.Is(err, io.EOF):
		return nil, c.end()
	case err != nil:
		return nil, err
	case !c.options.HasRow(c.number):
		c.held = held[:start]
		return dst, nil
	case c.footer == 0:
		c.held = held[:0]
		return append(dst, held...), nil
	}
	c.held = held
	continues := c.open > 0
	if broken := c.followQuotes(held[start:]); continues {
		last := &c.records[len(c.records)-1]
		last.broken = last.broken || broken
	} else if c.open > 0 || len(bytes.Trim(held[start:], separators+" \r\n\"\x1a")) > 0 { // spreadsheets save a blank row as its separators
		c.records = append(c.records, heldRecord{start: start, line: c.number})
	} else if len(c.records) > 0 {
		c.records[len(c.records)-1].blankBelow = true
	}
	if len(c.records) <= c.footer {
		return dst, nil
	}
	end := c.records[1].start
	dst, c.held, c.records = append(dst, c.held[:end]...), c.held[end:], c.records[1:]
	for i := range c.records {
		c.records[i].start -= end
	}
	return dst, nil
}

// end returns io.EOF, unless a stray quote has made records a part of the footer.
func (c *cropper) end() error {
	for i, r := range c.records {
		if r.broken || c.open > 1 && i == len(c.records)-1 {
			return errs.E(errs.Invalid, "read source", "a quote in line %d is never closed, so it is unclear where the footer begins", r.line).WithHint("close the quote in the file, or name the lines of the table with range=")
		}
		if r.blankBelow && i < len(c.records)-1 {
			c.later.Add(BlankInFooter(c.records[0].line))
		}
	}
	return io.EOF
}

// BlankInFooter is the note for a footer that begins in a row and has a blank row within it, which its author may have counted.
func BlankInFooter(row int) string {
	return fmt.Sprintf("skip_footer= does not count blank rows, so the footer begins in row %d; lower skip_footer= if that row is a record", row)
}

// followQuotes notes whether a line ends within a quoted field. It reports whether a field of the lines before ends badly.
func (c *cropper) followQuotes(line []byte) (broken bool) {
	was := c.open
	quoted, first := was > 0, was > 0
	for i := 0; i < len(line); i++ {
		switch {
		case line[i] != '"':
		case quoted && i+1 < len(line) && line[i+1] == '"':
			i++
		case quoted:
			quoted, broken, first = false, broken || first && !endsField(line[i+1:]), false
		case i == 0 || bytes.ContainsAny(line[i-1:i], separators):
			quoted = true
		}
	}
	if c.open = 0; quoted && was < maxQuotedLines {
		c.open = was + 1
	}
	return broken || quoted && c.open == 0
}
