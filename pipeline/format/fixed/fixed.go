// Package fixed reads texts whose columns have fixed widths, and converts them to CSV. A line that does not fit the columns
// becomes a record of one field, which the reader of CSV rejects.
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

// Def is the format.
var Def = format.Def{
	Name: "fixed", Doc: "Lines with columns of fixed widths. See [files.md](../pipelines/files.md#fixed-width)",
	ReadSuffixes: []string{".fwf", ".prn"}, Base: "csv", Converted: true,
}

const op = "read source"

const (
	headSize = 256 << 10 // how much of a text says where its columns are
	maxLine  = 16 << 20
)

// Convert is a plaintext.Extra.
func Convert(t *plaintext.Text, file plaintext.File, how *plan.Reading) (io.Reader, error) {
	in := bufio.NewReaderSize(file, headSize)
	c := &converter{lines: bufio.NewScanner(in)}
	c.lines.Buffer(nil, maxLine)
	for _, w := range how.Widths {
		c.end += w
		c.cuts = append(c.cuts, c.end)
	}
	head, err := in.Peek(headSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(c.cuts) > 0 {
		c.cuts = c.cuts[:len(c.cuts)-1]
		c.chooseUnit(t, head, how)
		return plaintext.Records(c.next), nil
	}
	if len(bytes.TrimSpace(head)) == 0 {
		return nil, errs.E(errs.Invalid, op, "%w", format.ErrEmpty).WithHint("the first line names the columns")
	}
	l := layoutOf(head, !how.NoHeader)
	if len(l.cuts) == 0 {
		return nil, errs.E(errs.Invalid, op, "no spaces part the lines into columns").WithHint("say their widths on @source, such as widths=[10, 4, 8]")
	}
	c.cuts, c.titles = l.cuts, l.titles
	if l.titles > 0 {
		t.Note("the header is in line %d", l.titles+1)
	}
	t.Note("the columns have fixed widths and end after the characters %d", l.cuts)
	return plaintext.Records(c.next), nil
}

// converter cuts lines.
type converter struct {
	lines  *bufio.Scanner
	number int
	titles int   // lines above the header
	cuts   []int // the characters before each column but the first
	end    int   // of the last column; 0 where the widths were found out
	fields []string

	// bytesOf returns the size of a character in the file. inBytes says that the widths count those.
	bytesOf func(rune) int
	inBytes bool
	later   *format.Later // takes a note on the unit; nil where the source names it or it was detected
}

func (c *converter) next(dst []byte) ([]byte, error) {
	for c.lines.Scan() {
		line := strings.TrimRight(c.lines.Text(), " \r\x1a")
		if c.number++; c.number <= c.titles || line == "" || isRuling(line) {
			continue
		}
		if c.lines.Err() != nil { // the line may be cut off
			break
		}
		if c.later != nil && c.countsBytes(c.lines.Text()) {
			c.later.Add(fmt.Sprintf("line %d fills the widths only if they count bytes, and they are read as characters; say width_unit=bytes or width_unit=characters on @source", c.number))
			c.later = nil
		}
		if !c.cut(line) {
			c.fields = append(c.fields[:0], line)
		}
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
		return nil, errs.E(errs.Invalid, op, "line %d is longer than %d bytes", c.number+1, maxLine).WithHint("each record ends with a line end: look whether the file has them")
	case err != nil:
		return nil, err
	}
	return nil, io.EOF
}

// cut makes the fields of a line. It returns false if the line goes on behind its last column, or if a value lies across a
// cut that was found out, or a character across one that counts bytes.
func (c *converter) cut(line string) bool {
	c.fields = c.fields[:0]
	at := 0
	take := func(to int) string {
		n := 0
		for at < to && n < len(line) {
			r, size := utf8.DecodeRuneInString(line[n:])
			n += size
			if c.inBytes {
				at += c.bytesOf(r)
			} else {
				at++
			}
		}
		field := line[:n]
		line = line[n:]
		return field
	}
	for _, to := range c.cuts {
		field := take(to)
		if at > to || c.end == 0 && line != "" && line[0] != ' ' && !strings.HasSuffix(field, " ") {
			return false
		}
		c.fields = append(c.fields, strings.Trim(field, " "))
	}
	last := line
	if c.end > 0 {
		if last = take(c.end); line != "" {
			return false
		}
	}
	c.fields = append(c.fields, strings.Trim(last, " "))
	return true
}

// isRuling reports whether a line is one that is drawn below a header.
func isRuling(line string) bool {
	return (strings.Contains(line, "---") || strings.Contains(line, "===")) && strings.Trim(line, "-=+ ") == ""
}
