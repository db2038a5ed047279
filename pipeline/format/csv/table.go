package csv

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
)

// Table holds the properties of a file that Open detected.
type Table struct {
	format.Source
	text format.Text

	sep             byte
	spaced          bool     // each separator is followed by a space, which is not part of the value
	index           []int    // by column: the field index, or -1 if the file does not have the column
	partitionValues [][]byte // by column: the partition value from the directory name, or nil
	fileColumns     int      // number of columns expected in the file, excluding partition columns
	fieldCount      int      // number of fields in the header
	header          []string // for detecting a repeated header; nil if a data record could look the same
	headerStart     byte     // first byte of the header, or 0
	minFields       int      // minimum number of fields in a record; later fields have no name
	allNull         bool     // every column is nullable
	spare           []spareField

	textNulls [][]byte // null markers for text columns
	nullWords [][]byte // null markers for all other columns
	decimal   byte
	thousands []byte

	blankIsNull  bool // a blank line is a record whose only value is null
	plainNumbers bool // numbers use a decimal point and no thousands separator
}

// Text describes how to read the rest of the file.
func (t *Table) Text() *format.Text { return &t.text }

// Separator returns the field separator.
func (t *Table) Separator() byte { return t.sep }

// Fields returns the number of fields in a record, and the field index of each column (-1 if absent).
func (t *Table) Fields() (n int, index []int) { return t.fieldCount, t.index }

// Format returns the format for CSV and other delimited text.
func Format() format.Format[*Table] { return format.Format[*Table]{Open: Open} }

// Def describes the CSV format, and Tabs describes its tab-separated variant.
var (
	Def = format.Def{
		Name: "csv", Doc: "A header, then one record per line, with comma-separated fields. A source also detects other separators",
		Suffixes: []string{".csv"}, ReadSuffixes: []string{".txt"},
	}
	Tabs = format.Def{Name: "tsv", Doc: "Like `csv`, with tabs as separators", Suffixes: []string{".tsv", ".tab"}, Base: "csv", Delimiter: "\t"}
)

// maxHeaderLine is the last line that is searched for the header. Some files start with a title, a comment or blank
// lines.
const maxHeaderLine = 20

const op = "read the header"

// Open detects the separator and the header at the start of a file. Among the first lines, it picks the line and
// separator that match the most column names of src. It returns format.ErrShort if head does not contain the
// complete header.
func Open(src *format.Source, head format.Head) (*Table, error) {
	t := &Table{Source: *src, allNull: !slices.ContainsFunc(src.Columns, func(c format.Column) bool { return !c.Null && !c.IsPartition() })}
	for i, c := range src.Columns {
		if !c.IsPartition() {
			t.fileColumns++
		}
		if c.PartitionValue == nil {
			continue
		}
		if t.partitionValues == nil {
			t.partitionValues = make([][]byte, len(src.Columns))
		}
		t.partitionValues[i] = []byte(*c.PartitionValue)
		if _, exact := plan.Scale(c.Field.Type); src.ReadOptions.Decimal != "" && (exact || strings.HasPrefix(c.Field.Type, "float")) {
			t.partitionValues[i] = []byte(strings.Replace(*c.PartitionValue, ".", src.ReadOptions.Decimal, 1)) // directory names always use a decimal point, regardless of the file
		}
	}
	t.textNulls, t.nullWords = src.Nulls()
	t.decimal, t.thousands = '.', []byte(t.ReadOptions.Thousands)
	if t.ReadOptions.Decimal != "" {
		t.decimal = t.ReadOptions.Decimal[0]
	}
	t.plainNumbers = t.decimal == '.' && len(t.thousands) == 0
	if t.ReadOptions.SourceFormat != "" { // the input was converted from another format
		t.ReadOptions.Delimiter = ","
	}
	if len(bytes.TrimSpace(head.Data)) == 0 {
		return nil, errs.E(errs.Invalid, op, "%w", format.ErrEmpty).WithHint("start the CSV file with a header line that lists the column names: %s", strings.Join(t.Names(), ","))
	}
	seps, from := separators, 0
	if t.ReadOptions.Delimiter != "" {
		seps = t.ReadOptions.Delimiter
	}
	// Excel's sep= line is not a record.
	if sep, afterHint, ok := separatorHint(head.Data); ok {
		from = afterHint
		if t.ReadOptions.Delimiter == "" {
			seps = string(sep)
		}
	}
	var err error
	if t.ReadOptions.NoHeader {
		err = t.bindByPosition(head, from, seps)
	} else {
		err = t.bindByHeader(head, from, seps)
	}
	if err != nil {
		return nil, err
	}
	if t.sep != ',' && t.ReadOptions.Delimiter == "" && t.fieldCount > 1 {
		t.text.Notes = append(t.text.Notes, fmt.Sprintf("separated by %q", t.sep))
	}
	t.blankIsNull = t.fieldCount == 1 && t.allNull
	if t.fieldCount > 1 && t.allNull && t.ReadOptions.SkipsPadding { // Otherwise the scanner skips such lines.
		t.text.Padding = t.padding()
	}
	if t.fieldCount > 1 && t.ReadOptions.SkipFooter == nil && t.ReadOptions.Range.Bottom == 0 {
		t.text.FindTotals = t.findTotals
	}
	t.text.Next = func(data []byte, minEnd int, atEOF bool) int { return nextRecordEnd(t.sep, data, minEnd, atEOF) }
	return t, nil
}

// separatorHint parses Excel's "sep=;" line and returns the offset after it.
func separatorHint(data []byte) (sep byte, afterHint int, ok bool) {
	end := lineEnd(data, 0, true)
	line := data[:trimLineEnd(data, 0, end)]
	if len(line) == 5 && strings.EqualFold(string(line[:4]), "sep=") {
		return line[4], end, true
	}
	return 0, 0, false
}

// candidate is a line that was parsed as a possible header with one separator.
type candidate struct {
	line    int // 1-based
	end     int // end offset of the record
	sep     byte
	names   []string
	spaced  bool
	matches int // number of source columns among names
}

func (t *Table) bindByHeader(head format.Head, from int, seps string) error {
	var best, first candidate
	line := 1 + bytes.Count(head.Data[:from], []byte("\n"))
	read, lastLine := t.readCandidate, maxHeaderLine
	if t.ReadOptions.HeaderHeight() > 0 {
		read, lastLine = t.readHeader, line
	}
	for p := from; p < len(head.Data) && line <= lastLine; line++ {
		for i := range len(seps) {
			c, err := read(head, p, seps[i])
			if err != nil {
				if errors.Is(err, format.ErrShort) && best.matches == 0 {
					return err
				}
				continue
			}
			c.line = line
			if first.names == nil && len(c.names) > 0 {
				first = c
			}
			if c.matches > best.matches || c.matches == best.matches && c.matches > 0 && c.line == best.line && len(c.names) > len(best.names) {
				best = c
			}
		}
		if best.matches == t.fileColumns {
			break
		}
		p = lineEnd(head.Data, p, true)
	}
	if best.matches == 0 && isJSON(head.Data) {
		return errJSON()
	}
	if best.matches == 0 {
		return t.noHeaderError(first)
	}
	t.sep, t.spaced, t.text.Start = best.sep, best.spaced, best.end
	if len(best.names) == 1 {
		t.sep = t.singleColumnSeparator(head, best.end, seps)
	}
	if best.line > 1 && best.line > 1+bytes.Count(head.Data[:from], []byte("\n")) {
		t.text.Notes = append(t.text.Notes, fmt.Sprintf("the header is on line %d", best.line))
	}
	return t.bind(best.names)
}

// readCandidate parses the record at p as a header candidate.
func (t *Table) readCandidate(head format.Head, p int, sep byte) (candidate, error) {
	c := candidate{sep: sep}
	end, broken := recordEnd(head.Data, p, sep, head.Complete)
	if end < 0 {
		return c, format.ErrShort
	}
	c.end = end
	if broken {
		return c, errQuote
	}
	s := &Scanner{t: &Table{sep: sep}}
	s.split(head.Data[p:trimLineEnd(head.Data, p, end)], false)
	if s.err != nil {
		return c, s.err
	}
	withSpace, withoutSpace := 0, 0 // unquoted names with and without a leading space
	for i, f := range s.fields {
		switch {
		case i == 0 || s.hasQuotes && s.quoted[i] || len(f) == 0:
		case f[0] == ' ':
			withSpace++
		default:
			withoutSpace++
		}
		c.names = append(c.names, strings.TrimSpace(string(f)))
	}
	c.spaced = withSpace > 0 && withoutSpace == 0
	if c.names[0] == "" && len(c.names) == 1 {
		c.names = nil
	}
	c.matches = t.countSourceColumns(c.names)
	return c, nil
}

// countSourceColumns returns how many of the source's columns appear in names.
func (t *Table) countSourceColumns(names []string) (n int) {
	present := map[string]bool{}
	for _, name := range names {
		present[plan.NormalizeName(name)] = true
	}
	for _, w := range t.Columns {
		if !w.IsPartition() && present[plan.NormalizeName(w.Name)] {
			n++
		}
	}
	return n
}

// noHeaderError returns the error for a file in which none of the source's column names was found. The error does
// not quote the first line, because that line may contain data.
func (t *Table) noHeaderError(first candidate) error {
	if first.names == nil {
		return errs.E(errs.Invalid, op, "the first line is not a valid header: %w", errQuote).
			WithHint("list the column names on the first line: %s", strings.Join(t.Names(), ","))
	}
	for _, sep := range separators {
		if t.ReadOptions.Delimiter != "" {
			break
		}
		names := strings.Split(first.names[0], string(sep))
		if len(names) > 1 && slices.ContainsFunc(t.Names(), func(n string) bool { return plan.NormalizeName(n) == plan.NormalizeName(names[0]) }) {
			return errs.E(errs.Invalid, op, "the entire first line is quoted, so it is a single field").
				WithHint("the file was saved by a program that did not treat %q as a separator; save it again with separate columns, or remove the outer quotes", sep)
		}
	}
	if t.ReadOptions.HeaderHeight() > 0 {
		return errs.E(errs.Invalid, op, "the header has none of the columns %s", format.Quote(t.Names())).WithHint("check header_row= and range= on @source; they count all lines of the file, starting at 1")
	}
	return errs.E(errs.Invalid, op, "the first line has none of the contract's columns %s", format.Quote(t.Names())).
		WithHint("if the file has no header, add header=false to @source to read the contract's columns in order; run `runink show FILE` to inspect the file")
}

// bind maps each column to its field.
func (t *Table) bind(names []string) error {
	t.fieldCount = len(names)
	if len(names) > 1 {
		t.header = names
		if names[0] != "" {
			t.headerStart = names[0][0]
		}
	}
	for i, n := range names {
		if n != "" {
			t.minFields = i + 1
		}
	}
	unique := UniqueNames(names)
	index, notes, err := t.Bind(op, t.namesToBind(names, unique))
	t.index, t.text.Notes = index, append(t.text.Notes, notes...)
	t.findSpareFields(unique)
	return err
}

// bindByPosition maps the contract's columns to fields in order. It picks the separator that splits the first record
// into as many fields as the contract has columns.
func (t *Table) bindByPosition(head format.Head, from int, seps string) error {
	best, firstErr := candidate{}, error(nil)
	for i := range len(seps) {
		c, err := t.readCandidate(head, from, seps[i])
		if errors.Is(err, format.ErrShort) {
			return err
		}
		firstErr = cmp.Or(firstErr, err)
		if err == nil && (len(c.names) == t.fileColumns && len(best.names) != t.fileColumns || best.names == nil) {
			best = c
		}
	}
	if best.names == nil && firstErr != nil {
		return errs.E(errs.Invalid, op, "%w", firstErr).WithHint("without a header, the first record must have the contract's columns in order")
	}
	if len(best.names) < t.fileColumns {
		return errs.E(errs.Invalid, op, "the first record has %d fields, but the contract has %d", len(best.names), t.fileColumns).
			WithHint("without a header, each record must have the contract's columns in order")
	}
	t.sep, t.spaced, t.text.Start = best.sep, best.spaced, from
	t.fieldCount, t.minFields = len(best.names), t.fileColumns
	fieldIndex := 0
	for _, c := range t.Columns {
		if c.IsPartition() {
			t.index = append(t.index, -1)
			continue
		}
		t.index = append(t.index, fieldIndex)
		fieldIndex++
	}
	t.findSpareFields(UniqueNames(make([]string, t.fieldCount)))
	return nil
}

// errRepeatedHeader is the error for a record that is the header of a concatenated file.
var errRepeatedHeader = errors.New("the record repeats the header; the file may be a concatenation of several files")

// mayBeHeader reports whether a record's first field starts with the same byte as the header. It is a cheap check
// that runs for every record.
func (t *Table) mayBeHeader(first []byte) bool {
	if len(first) == 0 {
		return t.headerStart == 0
	}
	return first[0] == t.headerStart || first[0] == 0xef // the header may start with a byte order mark
}

// isHeader reports whether the fields are equal to those of the header.
func (t *Table) isHeader(fields [][]byte) bool {
	if len(fields) != len(t.header) {
		return false
	}
	first := fields[0]
	if len(first) > 0 && first[0] == 0xef {
		first = bytes.TrimPrefix(first, []byte("\ufeff"))
	}
	if string(first) != t.header[0] {
		return false
	}
	for i, f := range fields[1:] {
		if string(bytes.TrimSpace(f)) != t.header[i+1] {
			return false
		}
	}
	return true
}

// checkFieldCount checks the number of fields in a record. Empty fields after the last column are allowed, because
// spreadsheets and some other programs write them.
func (t *Table) checkFieldCount(fields [][]byte) error {
	n := len(fields)
	for n > t.fieldCount && len(fields[n-1]) == 0 {
		n--
	}
	if n == 1 && t.fieldCount > 1 && t.ReadOptions.SourceFormat != "" {
		return errors.New("the line does not match the fixed-width columns; set widths= on @source to specify them")
	}
	if n > t.fieldCount || n < t.minFields {
		return fmt.Errorf("the record has %d fields, but the header has %d", n, t.fieldCount)
	}
	return nil
}

func isNull(b []byte, nulls [][]byte) bool {
	b = bytes.TrimSpace(b)
	return slices.ContainsFunc(nulls, func(n []byte) bool { return bytes.Equal(n, b) })
}

// numberError returns the error for a value that is not a valid number. Where possible, it mentions the @source
// option that would make the value valid.
func (t *Table) numberError(b []byte, err error, message string) error {
	if errors.Is(err, text.ErrRange) {
		return err
	}
	if t.ReadOptions.Inferred && mayBeCode(b) {
		return errors.New("the value may be a code instead of a number")
	}
	if t.mayBeThousands(b) {
		return errors.New(`the point may be a thousands separator or a decimal point; set decimal=",", thousands="." or decimal="." on @source`)
	}
	if len(b) > 0 && len(b) <= 32 {
		comma := bytes.IndexByte(b, ',') >= 0
		switch {
		case comma && t.plainNumbers:
			return fmt.Errorf(`%s; if the file has numbers like 1,5 or 1,000, add decimal="," or thousands="," to @source`, message)
		case isCommonNullMarker(string(b)):
			return fmt.Errorf("%s; if it means a missing value, add it to null= on @source", message)
		}
	}
	return errors.New(message)
}

// isCommonNullMarker reports whether s is commonly used to mean a missing value.
func isCommonNullMarker(s string) bool {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "na", "n/a", "null", "none", "nan", "nil", "-", "--", `\n`, "#n/a", "?", ".":
		return true
	}
	return false
}
