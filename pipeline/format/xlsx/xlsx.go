// Package xlsx reads a sheet of an Excel workbook (ECMA-376), and converts its rows to JSON lines. So a cell keeps its type:
// the text 80331 is no number, and a number that is shown as a date is one.
//
// The texts that the cells of a workbook share are in memory, and one row at a time. No formula is calculated.
package xlsx

import (
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/format/unpack"
)

// Def is the format.
var Def = format.Def{
	Name: "xlsx", Doc: "A sheet of an Excel workbook. See [files.md](../pipelines/files.md#excel-workbooks)",
	ReadSuffixes: []string{".xlsx", ".xlsm"}, Base: "jsonl", Converted: true,
}

const op = "read source"

// headRows is among how many rows the header is looked for.
const headRows = 20

// Convert is a plaintext.Extra.
func Convert(t *plaintext.Text, in plaintext.File, how *plan.Reading) (io.Reader, error) {
	if err := isArchive(&in); err != nil {
		return nil, err
	}
	z, err := unpack.OpenArchive(t, in)
	if err != nil {
		return nil, err
	}
	b, err := openBook(z)
	if err != nil {
		return nil, err
	}
	s, others, err := b.choose(how.Sheet)
	if err != nil {
		return nil, err
	}
	if how.Sheet == "" && len(others) > 0 {
		t.Note("the sheet %q is read, and not %s; sheet= on @source names another", s.name, format.Quote(others))
	}
	c := &converter{rows: rows{book: b, sheet: s.name}, taken: map[string]bool{}}
	if c.tokens, err = b.open(s.part); err != nil {
		return nil, err
	}
	if err := c.begin(t, how.NoHeader); err != nil {
		return nil, err
	}
	return plaintext.Records(c.line), nil
}

// isArchive returns the error of a file that only has the name of a workbook.
func isArchive(in *plaintext.File) error {
	head := make([]byte, 4)
	n, err := io.ReadFull(in, head)
	in.Reader = io.MultiReader(strings.NewReader(string(head[:n])), in.Reader)
	switch {
	case n == 0 && errors.Is(err, io.EOF):
		return errs.E(errs.Invalid, op, "%w", format.ErrEmpty).WithHint("copy the workbook again")
	case err != nil && !errors.Is(err, io.ErrUnexpectedEOF):
		return errs.Wrap(op, err)
	case string(head) == "\xd0\xcf\x11\xe0":
		return errs.E(errs.Invalid, op, "the workbook is of the old form, or has a password").WithHint("save it as .xlsx, without a password")
	case plaintext.PackingOf(head) != "zip":
		return errs.E(errs.Invalid, op, "the file is no Excel workbook").WithHint("if it holds text, say so: format=csv on @source")
	}
	return nil
}

// converter writes the rows below the header.
type converter struct {
	rows
	first []row    // were read to find the header
	keys  [][]byte // by column: its name as in JSON; nil while it has neither a name nor a value
	taken map[string]bool
}

// begin finds the header as that of a CSV file is found.
func (c *converter) begin(t *plaintext.Text, noHeader bool) error {
	var records [][]string
	for len(c.first) < headRows {
		r, err := c.next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		record := make([]string, len(r.values))
		for i, v := range r.values {
			record[i] = strings.TrimSpace(v.text)
		}
		c.first, records = append(c.first, r), append(records, record)
	}
	if len(records) == 0 {
		return errs.E(errs.Invalid, op, "%w: the sheet %q has no value", format.ErrEmpty, c.sheet).WithHint("sheet= on @source names another")
	}
	if noHeader {
		return nil
	}
	at, isRecord := csv.Header(records)
	if isRecord {
		t.Note("the first row is a record already, so the columns are named c1, c2 and so on")
		return nil
	}
	if n := c.first[at].number; at > 0 {
		t.Note("the header is in row %d", n)
	}
	c.first, c.keys = c.first[at+1:], make([][]byte, len(records[at]))
	for i, name := range records[at] {
		if name != "" {
			c.name(i, name)
		}
	}
	return nil
}

// name gives a column a name that no other has.
func (c *converter) name(column int, name string) {
	free := name
	for n := 2; c.taken[plan.FoldName(free)]; n++ {
		free = name + "_" + strconv.Itoa(n)
	}
	c.taken[plan.FoldName(free)] = true
	c.keys[column] = append(jsonl.AppendString(nil, free), ':')
}

// line appends the next row. Empty cells are null, so that the columns keep their order.
func (c *converter) line(dst []byte) ([]byte, error) {
	var r row
	var err error
	if len(c.first) > 0 {
		r, c.first = c.first[0], c.first[1:]
	} else if r, err = c.next(); err != nil {
		return nil, err
	}
	c.keys = append(c.keys, make([][]byte, max(len(r.values)-len(c.keys), 0))...)
	before := byte('{')
	for i := range c.keys {
		var v value
		if i < len(r.values) {
			v = r.values[i]
		}
		if c.keys[i] == nil && v.text != "" {
			c.name(i, "c"+strconv.Itoa(i+1))
		}
		if c.keys[i] == nil {
			continue
		}
		dst, before = append(append(dst, before), c.keys[i]...), ','
		switch {
		case v.text == "":
			dst = append(dst, "null"...)
		case v.quoted:
			dst = jsonl.AppendString(dst, v.text)
		default:
			dst = append(dst, v.text...)
		}
	}
	return append(dst, "}\n"...), nil
}
