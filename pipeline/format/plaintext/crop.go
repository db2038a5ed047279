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

// maxHeldBytes limits the combined size of the current line and the lines that are held back as a possible footer.
const maxHeldBytes = 16 << 20

// maxQuotedLines is the maximum number of lines that count as one record. Without this limit, an unclosed quote
// would turn the rest of the file into the footer.
const maxQuotedLines = 20

// separators are the characters that may precede or follow a quoted field.
const separators = ",;|\t"

// cropper passes through the lines that header_row=, range= and skip_footer= select. The separator is not known yet,
// so the cropper can only estimate where a multi-line record ends. It returns an error if the estimate is uncertain
// and affects the result.
type cropper struct {
	in          *bufio.Reader
	options     *plan.TableOptions
	lines       *LineMap
	lineNumber  int // number of the last line read
	quotedLines int // lines since the current quoted field started; 0 outside a quoted field

	lateNotes     *format.LateNotes
	footerRecords int
	held          []byte
	records       []heldRecord // the non-blank records in held
}

type heldRecord struct {
	start, line int // offset in held, and line number in the file
	blankBelow  bool
	broken      bool // the record spans several lines because of an improperly closed quote
}

// crop removes the lines above and below the table.
func (t *Text) crop(options *plan.TableOptions) error {
	c := &cropper{in: bufio.NewReader(t.Reader), options: options, lines: t.Lines, lateNotes: &t.LateNotes}
	if options.SkipFooter != nil {
		c.footerRecords = *options.SkipFooter
	}
	for !options.HasRow(c.lineNumber + 1) {
		line, err := c.readLine(nil)
		if errors.Is(err, io.EOF) {
			return errs.E(errs.Invalid, "read source", "%w: it ends after line %d, before the table starts", format.ErrEmpty, c.lineNumber).WithHint("check header_row= and range= on @source")
		} else if err != nil {
			return err
		}
		c.trackQuotes(line)
		t.Base += int64(len(line))
	}
	if c.quotedLines > 0 && c.closesQuote() {
		return errs.E(errs.Invalid, "read source", "line %d is inside a quoted field that starts on line %d", c.lineNumber+1, c.lineNumber+1-c.quotedLines).
			WithHint("adjust header_row= or range=; in a text file they count lines, not records")
	}
	c.quotedLines = 0
	t.Reader, t.Unchanged = Records(c.next), false
	return nil
}

// closesQuote reports whether the next quote ends a field.
func (c *cropper) closesQuote() bool {
	ahead, _ := c.in.Peek(c.in.Size()) // the next read reports any error
	before, after, found := bytes.Cut(ahead, []byte(`"`))
	return found && endsField(after) && (len(before) == 0 || !bytes.ContainsAny(before[len(before)-1:], separators))
}

func endsField(rest []byte) bool {
	return len(rest) == 0 || bytes.ContainsAny(rest[:1], separators+"\r\n")
}

// readLine appends the next line to dst. It returns io.EOF only if no line is left.
func (c *cropper) readLine(dst []byte) ([]byte, error) {
	for start := len(dst); len(dst) <= maxHeldBytes; {
		part, err := c.in.ReadSlice('\n')
		dst = append(dst, part...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
		case err == nil || errors.Is(err, io.EOF) && len(dst) > start:
			c.lineNumber++
			return dst, nil
		default:
			return dst, err
		}
	}
	return nil, errs.E(errs.Invalid, "read source", "line %d and the lines held back for skip_footer= exceed %d MiB", c.lineNumber+1, maxHeldBytes>>20).
		WithHint("check that the file has line breaks, or lower skip_footer=")
}

// next reads one line, and appends the lines that are now known not to be part of the footer.
func (c *cropper) next(dst []byte) ([]byte, error) {
	start := len(c.held)
	held, err := c.held, io.EOF
	if bottom := c.options.Range.Bottom; bottom == 0 || c.lineNumber < bottom {
		held, err = c.readLine(c.held)
	}
	switch {
	case errors.Is(err, io.EOF):
		return nil, c.finish()
	case err != nil:
		return nil, err
	case !c.options.HasRow(c.lineNumber):
		c.held = held[:start]
		return dst, nil
	}
	c.lines.Add(c.lineNumber)
	if c.footerRecords == 0 {
		c.held = held[:0]
		return append(dst, held...), nil
	}
	c.held = held
	continues := c.quotedLines > 0
	if broken := c.trackQuotes(held[start:]); continues {
		last := &c.records[len(c.records)-1]
		last.broken = last.broken || broken
	} else if c.quotedLines > 0 || len(bytes.Trim(held[start:], separators+" \r\n\"\x1a")) > 0 { // spreadsheets save a blank row as a line of separators
		c.records = append(c.records, heldRecord{start: start, line: c.lineNumber})
	} else if len(c.records) > 0 {
		c.records[len(c.records)-1].blankBelow = true
	}
	if len(c.records) <= c.footerRecords {
		return dst, nil
	}
	end := c.records[1].start
	dst, c.held, c.records = append(dst, c.held[:end]...), c.held[end:], c.records[1:]
	for i := range c.records {
		c.records[i].start -= end
	}
	return dst, nil
}

// finish returns io.EOF, or an error if data records may have been counted as part of the footer because of a stray
// quote.
func (c *cropper) finish() error {
	for i, r := range c.records {
		if r.broken || c.quotedLines > 1 && i == len(c.records)-1 {
			return errs.E(errs.Invalid, "read source", "a quote on line %d is never closed, so the start of the footer is ambiguous", r.line).WithHint("close the quote in the file, or select the table's lines with range=")
		}
		if r.blankBelow && i < len(c.records)-1 {
			c.lateNotes.Add(BlankInFooter(c.records[0].line))
		}
	}
	return io.EOF
}

// BlankInFooter returns the note for a footer that starts at the given row and contains a blank row. skip_footer=
// does not count blank rows. If the user did count that row, a data row is skipped by mistake.
func BlankInFooter(row int) string {
	return fmt.Sprintf("skip_footer= does not count blank rows, so the footer starts at row %d; lower skip_footer= if that row contains data", row)
}

// trackQuotes records whether line ends inside a quoted field. It reports whether a quoted field that started on an
// earlier line is improperly closed.
func (c *cropper) trackQuotes(line []byte) (broken bool) {
	prevQuotedLines := c.quotedLines
	quoted, inCarriedField := prevQuotedLines > 0, prevQuotedLines > 0
	for i := 0; i < len(line); i++ {
		switch {
		case line[i] != '"':
		case quoted && i+1 < len(line) && line[i+1] == '"':
			i++
		case quoted:
			quoted, broken, inCarriedField = false, broken || inCarriedField && !endsField(line[i+1:]), false
		case i == 0 || bytes.ContainsAny(line[i-1:i], separators):
			quoted = true
		}
	}
	c.quotedLines = 0
	if quoted && prevQuotedLines < maxQuotedLines {
		c.quotedLines = prevQuotedLines + 1
	}
	return broken || quoted && c.quotedLines == 0
}
