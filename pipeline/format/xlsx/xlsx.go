// Package xlsx reads a sheet of an Excel workbook (ECMA-376) and converts its rows to JSON lines, which preserves
// the cell types. For example, the text 80331 stays a string, and a number with a date format becomes a date. The
// package also writes workbooks for sinks.
//
// The reader holds the workbook's shared strings in memory and streams the rows. It does not evaluate formulas.
package xlsx

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/format/unpack"
)

// Def defines the Excel workbook format.
var Def = format.Def{
	Name: "xlsx", Doc: "A sheet of an Excel workbook. See [files.md](../pipelines/excel-xml-fixed-width.md#excel-workbooks)",
	Suffixes: []string{".xlsx"}, ReadSuffixes: []string{".xlsm"}, Base: "jsonl", Converted: true, Lines: &format.Lines{WriteTyped: newLineWriter},
}

const op = "read source"

// Convert converts a sheet of a workbook to JSON lines. It is a plaintext.Extra.
func Convert(t *plaintext.Text, in plaintext.File, opts *plan.ReadOptions) (io.Reader, error) {
	z, err := openArchive(t, in)
	if err == nil && !unpack.IsWorkbook(z) && slices.ContainsFunc(z.File, hasWorkbookName) {
		z, err = openMember(t, z, opts.Member)
	}
	if err != nil {
		return nil, err
	}
	b, err := openWorkbook(z)
	if err != nil {
		return nil, err
	}
	s, otherSheets, err := b.selectSheet(opts.Sheet)
	if err != nil {
		return nil, err
	}
	if opts.Sheet == "" && len(otherSheets) > 0 {
		t.Note("reading sheet %q and not %s; set sheet= on @source to read another", s.name, format.Quote(otherSheets))
	}
	c := &converter{usedNames: nameSet{}, book: b, sheet: s.name, text: t, options: &opts.TableOptions, reported: map[string]bool{}}
	c.onRepeatedHeader, c.onBlankMerge = c.recordLabels, c.doubtMerge
	c.decimal, c.thousands = opts.Decimal, opts.Thousands
	c.merges.mode, c.merges.readRange = opts.Merged, opts.Range
	if c.merges.pending, err = b.mergedRanges(s.part); err != nil {
		return nil, err
	}
	if c.totals, err = b.totalsRows(s.part); err != nil {
		return nil, err
	}
	if c.tokens, err = b.open(s.part); err != nil {
		return nil, err
	}
	if opts.Sheet == "" && len(otherSheets) > 0 {
		t.OtherSheets = otherSheets
		if err := c.checkDefaultSheet(); err != nil {
			return nil, err
		}
	}
	names, err := c.readHeader(opts)
	if err != nil {
		return nil, err
	}
	c.columns = make([]column, len(names))
	for i, name := range names {
		if name != "" {
			c.setName(i, name)
		}
	}
	if len(names) == 0 {
		c.nameByPosition()
	}
	t.Lines = &plaintext.LineMap{}
	return plaintext.Records(c.appendLine), nil
}

func openArchive(t *plaintext.Text, in plaintext.File) (*zip.Reader, error) {
	if err := checkArchive(&in); err != nil {
		return nil, err
	}
	return unpack.OpenArchive(t, in)
}

func hasWorkbookName(f *zip.File) bool {
	return slices.Contains([]string{".xlsx", ".xlsm"}, strings.ToLower(path.Ext(f.Name)))
}

// openMember opens a workbook that is inside another archive.
func openMember(t *plaintext.Text, outer *zip.Reader, name string) (*zip.Reader, error) {
	f, err := unpack.Member(outer, name)
	if err != nil {
		return nil, err
	}
	if e := unpack.CheckExpansion(f); e != nil {
		return nil, e.WithHint("extract the workbook first")
	}
	r, err := unpack.Open(f)
	if err != nil {
		return nil, err
	}
	t.Note("extracted from the ZIP archive: %q", f.Name)
	return openArchive(t, plaintext.File{Reader: r})
}

// checkArchive returns an error if the file is named like a workbook but is not a ZIP archive.
func checkArchive(in *plaintext.File) error {
	head := make([]byte, 4)
	n, err := io.ReadFull(in, head)
	in.Reader = io.MultiReader(strings.NewReader(string(head[:n])), in.Reader)
	switch {
	case n == 0 && errors.Is(err, io.EOF):
		return errs.E(errs.Invalid, op, "%w", format.ErrEmpty).WithHint("copy the workbook again")
	case err != nil && !errors.Is(err, io.ErrUnexpectedEOF):
		return errs.Wrap(op, err)
	case string(head) == "\xd0\xcf\x11\xe0":
		return errs.E(errs.Invalid, op, "the workbook is in the legacy format or is password-protected").WithHint("save it as .xlsx, without a password")
	case plaintext.CompressionOf(head) != "zip":
		return errs.E(errs.Invalid, op, "not an Excel workbook").WithHint("if the file contains text, set format=csv on @source")
	}
	return nil
}

// converter converts the records of a table to JSON lines.
type converter struct {
	table
	columns   []column
	usedNames nameSet

	decimal, thousands string // the separators of the numbers that are stored as text
	lastRecord         row    // the last row so far that has several values
}

// column is an output column. key is nil until the column has a name or a value.
type column struct {
	name string
	key  []byte // the name, encoded as a JSON key
	// wantsNumber is true if the source reads the column as a number, so any zero padding from the cell format is
	// ignored.
	wantsNumber bool
	wantsJSON   bool
	isNumeric   bool // the source's type is an integer, a float or a decimal
}

// setName gives a column a unique name.
func (c *converter) setName(index int, name string) {
	name = c.usedNames.unique(name)
	col := column{name: name, key: append(rawjson.AppendString(nil, name), ':')}
	for _, f := range c.text.SourceColumns {
		if f.Type != "string" && plan.NormalizeName(f.Name) == plan.NormalizeName(name) {
			col.wantsNumber, col.wantsJSON = true, f.Type == "json"
			col.isNumeric = plan.IsNumber(f.Type)
		}
	}
	c.columns[index] = col
}

// recordLabels adds the labels of a repeated header to the findings.
func (c *converter) recordLabels(r row) {
	for i, col := range c.columns {
		if v := r.at(i); v.kind == kindLabel && v.text != "" && !slices.Contains(c.text.RepeatedLabels, col.name) {
			c.text.RepeatedLabels = append(c.text.RepeatedLabels, col.name)
		}
	}
}

// nameByPosition names the columns of a sheet without a header. It runs before the first row is written, so that the
// columns are in order even if that row has empty cells.
func (c *converter) nameByPosition() {
	for _, r := range c.lookahead {
		c.nameColumnsOf(r)
	}
}

// nameColumnsOf names the columns that have a value in row r but no name yet.
func (c *converter) nameColumnsOf(r row) {
	c.columns = append(c.columns, make([]column, max(len(r.values)-len(c.columns), 0))...)
	for i, v := range r.values {
		if c.columns[i].key == nil && v.text != "" {
			c.setName(i, positionalName(i-max(c.options.Range.Left-1, 0)))
		}
	}
}

// appendLine appends the next row as a JSON line. Empty cells are written as null, so that the columns keep their
// order.
func (c *converter) appendLine(dst []byte) ([]byte, error) {
	r, err := c.next()
	if errors.Is(err, io.EOF) && c.options.SkipFooter == nil && c.options.Range.Bottom == 0 {
		c.text.LateNotes.AddDoubt(csv.TotalsDoubt(c.lastRecord.texts()))
	}
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(r.values[:len(r.values)-1], func(v value) bool { return v.text != "" }) {
		c.lastRecord = r
	}
	c.nameColumnsOf(r)
	c.text.Lines.Add(r.number)
	separator := byte('{')
	for i := range c.columns {
		v, col := r.at(i), &c.columns[i]
		if col.key == nil {
			continue
		}
		c.observe(v, i, r.number)
		if v.kind == kindLabel && col.isNumeric {
			if number, ok := csv.PlainNumber(v.text, c.decimal, c.thousands); ok {
				v = value{text: number, kind: kindNumber}
			}
		}
		dst, separator = append(append(dst, separator), col.key...), ','
		switch {
		case v.text == "", col.wantsNumber && !col.wantsJSON && strings.TrimSpace(v.text) == "":
			dst = append(dst, "null"...)
		case v.kind == kindCode && col.wantsNumber:
			dst = append(dst, v.number...)
		case v.kind == kindNumber:
			dst = append(dst, v.text...)
		default:
			dst = rawjson.AppendString(dst, v.text)
		}
	}
	return append(dst, "}\n"...), nil
}

// observe records the properties of a cell that its JSON value cannot express, such as an uncalculated formula or an
// elapsed-time format. It adds a doubt or a warning for those that may surprise the user.
func (c *converter) observe(v value, column, row int) {
	switch name := c.columns[column].name; {
	case v.warning == uncalculated:
		cause := fmt.Sprintf("column %q has formulas that were probably never calculated: cell %s stores 0 and the workbook requests a recalculation", name, cellName(column, row))
		c.text.LateNotes.AddDoubt(format.Doubt(format.OtherTopic, name, cause, "open the workbook in a spreadsheet application and save it"))
	case v.warning == sumsRowsAbove && (c.options.SkipFooter == nil || *c.options.SkipFooter > 0):
		cause := fmt.Sprintf("column %q has a sum of the rows above in cell %s", name, cellName(column, row))
		c.text.LateNotes.AddDoubt(format.Doubt(format.Totals, "", cause, "exclude that row with skip_footer= or range= on @source, or set skip_footer=0 to read it as a record"))
	case v.kind == kindError:
		c.warn("error "+name, "column %q has error cells such as %s in %s, which are read as missing values unless the column is text", name, v.text, cellName(column, row))
	case v.kind == kindElapsed && !slices.Contains(c.text.Durations, name):
		c.text.Durations = append(c.text.Durations, name)
	}
}

// doubtMerge records that a number in merged cells may belong to each of their rows, like a year, or only once, like a fee.
func (c *converter) doubtMerge(area plan.Range) {
	if area.Left > len(c.columns) || c.columns[area.Left-1].key == nil {
		return
	}
	name := c.columns[area.Left-1].name
	cause := fmt.Sprintf("column %q has numbers in merged cells such as %s", name, FormatRange(area))
	c.text.LateNotes.AddDoubt(format.Doubt(format.OtherTopic, name, cause, "set merged=fill on @source to read them in each of their rows, or merged=blank to read them only in their first row"))
}
