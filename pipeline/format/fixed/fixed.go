// Package fixed converts fixed-width text to CSV. A line that does not match the columns becomes a single-field
// record, which the CSV reader rejects.
package fixed

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// Def describes the fixed-width format.
var Def = format.Def{
	Name: "fixed", Doc: "Lines with fixed-width columns. See [files.md](../pipelines/excel-xml-fixed-width.md#fixed-width-files)",
	ReadSuffixes: []string{".fwf", ".prn"}, Base: "csv", Converted: true,
}

const op = "read source"

const (
	headSize = 256 << 10 // number of bytes inspected to detect the columns
	maxLine  = 16 << 20
)

// Convert is a plaintext.Extra.
func Convert(t *plaintext.Text, file plaintext.File, opts *plan.ReadOptions) (io.Reader, error) {
	in := bufio.NewReaderSize(file, headSize)
	t.Lines = &plaintext.LineMap{}
	c := &converter{text: t, lines: bufio.NewScanner(in)}
	c.lines.Buffer(nil, maxLine)
	for _, w := range opts.Widths {
		c.end += w
		c.cuts = append(c.cuts, c.end)
	}
	head, err := in.Peek(headSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(c.cuts) > 0 {
		c.cuts = c.cuts[:len(c.cuts)-1]
		c.chooseUnit(t, head, opts)
		return plaintext.Records(c.next), nil
	}
	if len(bytes.TrimSpace(head)) == 0 {
		return nil, errs.E(errs.Invalid, op, "%w", format.ErrEmpty).WithHint("list the column names on the first line")
	}
	l := layoutOf(head, !opts.NoHeader)
	if len(l.cuts) == 0 {
		return nil, errs.E(errs.Invalid, op, "cannot detect the columns, because no spaces separate them").WithHint("set the widths on @source, for example widths=[10, 4, 8]")
	}
	c.layout, c.doubts = l, &t.LateNotes
	if l.splitName != "" && t.SourceColumns == nil {
		cause := fmt.Sprintf("the heading %q may name one column or two, because a single space separates its words in every line", l.splitName)
		c.doubts.AddDoubt(format.Doubt(format.GuessedHeader, "", cause, "set the widths on @source, for example widths=[10, 4, 8]"))
	}
	if l.titleLines > 0 {
		t.Note("the header is on line %d", l.titleLines+1)
	}
	t.Note("detected fixed-width columns that end after characters %d", l.cuts)
	return plaintext.Records(c.next), nil
}

// converter splits lines into fields and writes them as CSV.
type converter struct {
	layout
	text       *plaintext.Text
	lines      *bufio.Scanner
	lineNumber int
	end        int // end of the last column; 0 if the widths were detected
	fields     []string

	// bytesOf returns the size of a character in the file's encoding. inBytes is true if the widths count bytes.
	bytesOf    func(rune) int
	inBytes    bool
	unitDoubts *format.LateNotes // receives a doubt about the width unit; nil if the unit was specified or detected
	doubts     *format.LateNotes // receives the doubts about detected columns; nil if the widths were specified
	afterBlank bool              // the previous line is blank
}

func (c *converter) next(dst []byte) ([]byte, error) {
	for c.lines.Scan() {
		line := strings.TrimRight(c.withSpaces(c.lines.Text()), " \r\x1a")
		mayBeTrailer := c.afterBlank && !hasGap(line)
		c.afterBlank = line == ""
		if c.lineNumber++; c.lineNumber <= c.titleLines || line == "" || isRuling(line) {
			continue
		}
		if c.lines.Err() != nil { // the line may be truncated
			break
		}
		if c.unitDoubts != nil && c.countsBytes(c.lines.Text()) {
			cause := fmt.Sprintf("line %d matches the widths only if they count bytes, unlike other lines", c.lineNumber)
			c.unitDoubts.AddDoubt(format.Doubt(format.OtherTopic, "", cause, "set width_unit=bytes or width_unit=characters on @source"))
			c.unitDoubts = nil
		}
		if !c.split(line) {
			c.fields = append(c.fields[:0], line)
			if !mayBeTrailer {
				c.doubtLine("a value crosses the boundary between two of them")
			}
		}
		c.checkShift()
		c.text.Lines.Add(c.text.InputLines.Find(c.lineNumber))
		for i, f := range c.fields {
			if i > 0 {
				dst = append(dst, ',')
			}
			if strings.ContainsAny(f, "\",\r") {
				f = `"` + strings.ReplaceAll(f, `"`, `""`) + `"`
			}
			dst = append(dst, f...)
		}
		return append(dst, '\n'), nil
	}
	switch err := c.lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, errs.E(errs.Invalid, op, "line %d is longer than %d bytes", c.lineNumber+1, maxLine).WithHint("check that each record in the file ends with a line break")
	case err != nil:
		return nil, err
	}
	return nil, io.EOF
}

func (c *converter) measureOf(line string) measure {
	switch {
	case c.inBytes:
		return c.bytesOf
	case c.measure != nil:
		return c.measure
	case c.end > 0 || isASCII(line):
		return inCharacters
	}
	return bestMeasure(c.firstLine, []string{line})
}

// checkShift looks for a field that seems to have swallowed the value of its empty neighbour.
func (c *converter) checkShift() {
	for i := 1; i < len(c.fields) && c.doubts != nil; i++ {
		if left, right := c.fields[i-1], c.fields[i]; left == "" && hasGap(right) || right == "" && hasGap(left) {
			c.doubtLine(fmt.Sprintf("of columns %d and %d, one is empty and the other has two values", i, i+1))
		}
	}
}

// doubtLine records the first line that contradicts the detected columns.
func (c *converter) doubtLine(reason string) {
	if c.doubts == nil {
		return
	}
	cause := fmt.Sprintf("line %d does not fit the detected columns: %s", c.lineNumber, reason)
	c.doubts.AddDoubt(format.Doubt(format.OtherTopic, "", cause, "align the line, or set widths= on @source; for a footer, set skip_footer="))
	c.doubts = nil
}

// split splits a line into c.fields. It returns false if the line continues after the last column, if a value
// crosses a detected column boundary, or if a character crosses a boundary that is counted in bytes.
func (c *converter) split(line string) bool {
	c.fields = c.fields[:0]
	pos, widthOf := 0, c.measureOf(line)
	take := func(to int) string {
		n := 0
		for pos < to && n < len(line) {
			r, size := utf8.DecodeRuneInString(line[n:])
			n += size
			pos += widthOf(r)
		}
		field := line[:n]
		line = line[n:]
		return field
	}
	for _, to := range c.cuts {
		field := take(to)
		if pos > to || c.end == 0 && line != "" && line[0] != ' ' && !strings.HasSuffix(field, " ") {
			return false
		}
		c.fields = append(c.fields, strings.Trim(field, " "))
	}
	last := line
	if c.end > 0 {
		last = take(c.end)
		if line != "" {
			return false
		}
	}
	c.fields = append(c.fields, strings.Trim(last, " "))
	return true
}

// isRuling reports whether line is a horizontal rule, such as one below a header.
func isRuling(line string) bool {
	return (strings.Contains(line, "---") || strings.Contains(line, "===")) && strings.Trim(line, "-=+ ") == ""
}
