package plaintext

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// maxHeld bounds a line, and the lines that are held back because they may be the footer.
const maxHeld = 16 << 20

// cropper passes on the lines of a text that header_row=, range= and skip_footer= select.
type cropper struct {
	in      *bufio.Reader
	options *plan.TableOptions
	number  int // of the last line that was read

	footer int
	held   []byte
	starts []int // in held: of each record that is not blank
	open   int   // lines since a quoted field began; 0 outside of one
}

// crop leaves out the lines around the table.
func (t *Text) crop(options *plan.TableOptions) error {
	c := &cropper{in: bufio.NewReader(t.Reader), options: options}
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
		t.Base += int64(len(line))
	}
	t.Reader, t.Same = Records(c.next), false
	return nil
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

// next appends the lines that turn out not to be the footer when one more is read.
func (c *cropper) next(dst []byte) ([]byte, error) {
	if bottom := c.options.Range.Bottom; bottom > 0 && c.number >= bottom {
		return nil, io.EOF
	}
	start := len(c.held)
	held, err := c.readLine(c.held)
	if errors.Is(err, io.EOF) && c.open > 1 {
		return nil, errs.E(errs.Invalid, "read source", "a quote in line %d is never closed, so it is unclear where the footer begins", c.number-c.open+1).WithHint("close the quote in the file")
	} else if err != nil {
		return nil, err
	}
	if c.held = held; !c.options.HasRow(c.number) {
		c.held = held[:start]
	} else if line := held[start:]; c.continues(line) {
		return dst, nil
	} else if len(bytes.Trim(line, " \t\r\n,;|\"\x1a")) > 0 || c.open > 0 { // spreadsheets save a blank row as its separators
		c.starts = append(c.starts, start)
	}
	end := len(c.held)
	if c.footer > 0 {
		if len(c.starts) <= c.footer {
			return dst, nil
		}
		end = c.starts[1]
	}
	dst = append(dst, c.held[:end]...)
	c.held, c.starts = c.held[end:], c.starts[min(1, len(c.starts)):]
	for i := range c.starts {
		c.starts[i] -= end
	}
	return dst, nil
}

// maxQuotedLines is the most lines of a field that count as one record of the footer. A quote that is never closed would otherwise
// make a footer of the rest of the file.
const maxQuotedLines = 20

// continues reports whether a line goes on with a quoted field of the line before.
func (c *cropper) continues(line []byte) bool {
	if c.footer == 0 {
		return false
	}
	was := c.open
	quoted := was > 0
	for i := 0; i < len(line); i++ {
		switch {
		case line[i] != '"':
		case quoted && i+1 < len(line) && line[i+1] == '"':
			i++
		case quoted || i == 0 || bytes.IndexByte([]byte(",;|\t"), line[i-1]) >= 0:
			quoted = !quoted
		}
	}
	if c.open = 0; quoted && was < maxQuotedLines {
		c.open = was + 1
	}
	return was > 0
}
