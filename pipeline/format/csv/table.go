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
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/text"
)

// Table is what Open found out about a file.
type Table struct {
	format.Source
	text format.Text

	sep     byte
	spaced  bool     // each separator is followed by a space that belongs to it
	index   []int    // by column: the field; -1 where the file has none
	given   [][]byte // by column: the value that the file's folder gives; nil where it gives none
	own     int      // columns that the file is to have
	fields  int      // of the header
	header  []string // nil where a record may look the same
	begins  byte     // the header's first one, 0 for none
	least   int      // fields that a record needs: those behind have no name
	allNull bool     // every column can be null

	null      [][]byte // texts that stand for a missing value
	nullWords [][]byte // the same, in columns that are no text
	decimal   byte
	thousands []byte

	blankIsNull  bool // a blank line is a record whose only value is null
	plainNumbers bool // numbers have their digits and a point
}

// Text says how the rest of the file is read.
func (t *Table) Text() *format.Text { return &t.text }

// Separator is the character between the fields.
func (t *Table) Separator() byte { return t.sep }

// Fields returns how many fields a record has, and the field of each column, or -1.
func (t *Table) Fields() (n int, index []int) { return t.fields, t.index }

// Format is the format of CSV and its kin.
func Format() format.Format[*Table] { return format.Format[*Table]{Open: Open} }

// Def is the format CSV, and Tabs the one with tabs.
var (
	Def = format.Def{
		Name: "csv", Doc: "A header, then a record a line, with commas between the fields. A source finds out other separators",
		Suffixes: []string{".csv"}, ReadSuffixes: []string{".txt"},
	}
	Tabs = format.Def{Name: "tsv", Doc: "The same with tabs", Suffixes: []string{".tsv", ".tab"}, Base: "csv", Delimiter: "\t"}
)

// maxHeaderLine bounds how far down the file the header is looked for: some files begin
// with a title, a remark or blank lines.
const maxHeaderLine = 20

const op = "read the header"

// Open looks at the beginning of a file for its separator and its header: the line, among
// the first ones, and the separator under which most of the wanted names are found. It
// fails with format.ErrShort where the head does not hold the header whole.
func Open(src *format.Source, head format.Head) (*Table, error) {
	t := &Table{Source: *src, allNull: !slices.ContainsFunc(src.Columns, func(c format.Column) bool { return !c.Null && !c.InFolder() })}
	for i, c := range src.Columns {
		if !c.InFolder() {
			t.own++
		}
		if c.Given == nil {
			continue
		}
		if t.given == nil {
			t.given = make([][]byte, len(src.Columns))
		}
		t.given[i] = []byte(*c.Given)
		if _, exact := plan.Scale(c.Field.Type); src.Reading.Decimal != "" && (exact || strings.HasPrefix(c.Field.Type, "float")) {
			t.given[i] = []byte(strings.Replace(*c.Given, ".", src.Reading.Decimal, 1)) // folder names have a point, whatever the file has
		}
	}
	t.null, t.nullWords = src.Nulls()
	t.decimal, t.thousands = '.', []byte(t.Reading.Thousands)
	if t.Reading.Decimal != "" {
		t.decimal = t.Reading.Decimal[0]
	}
	t.plainNumbers = t.decimal == '.' && len(t.thousands) == 0
	if t.Reading.Form != "" { // the text was converted
		t.Reading.Delimiter = ","
	}
	if len(bytes.TrimSpace(head.Data)) == 0 {
		return nil, errs.E(errs.Invalid, op, "%w", format.ErrEmpty).WithHint("a CSV file begins with a line that names its columns: %s", strings.Join(t.Names(), ","))
	}
	seps, from := separators, 0
	if t.Reading.Delimiter != "" {
		seps = t.Reading.Delimiter
	}
	// Excel's own hint is no record.
	if sep, rest, ok := hint(head.Data); ok {
		from = rest
		if t.Reading.Delimiter == "" {
			seps = string(sep)
		}
	}
	var err error
	if t.Reading.NoHeader {
		err = t.byPosition(head, from, seps)
	} else {
		err = t.byHeader(head, from, seps)
	}
	if err != nil {
		return nil, err
	}
	if t.sep != ',' && t.Reading.Delimiter == "" && t.fields > 1 {
		t.text.Notes = append(t.text.Notes, fmt.Sprintf("separated by %q", t.sep))
	}
	t.blankIsNull = t.fields == 1 && t.allNull
	t.text.Next = func(data []byte, least int, last bool) int { return next(t.sep, data, least, last) }
	return t, nil
}

// hint reads the line sep=; and returns the place behind it.
func hint(data []byte) (sep byte, rest int, ok bool) {
	end := lineEnd(data, 0, true)
	line := data[:trimLineEnd(data, 0, end)]
	if len(line) == 5 && strings.EqualFold(string(line[:4]), "sep=") {
		return line[4], end, true
	}
	return 0, 0, false
}

// candidate is a line as header, under one separator.
type candidate struct {
	line   int // from 1
	end    int // of the record
	sep    byte
	names  []string
	spaced bool
	found  int // wanted names
}

func (t *Table) byHeader(head format.Head, from int, seps string) error {
	var best, first candidate
	line := 1 + bytes.Count(head.Data[:from], []byte("\n"))
	read, lastLine := t.read, maxHeaderLine
	if t.Reading.HeaderHeight() > 0 {
		read, lastLine = t.readHeader, line
	}
	for p := from; p < len(head.Data) && line <= lastLine; line++ {
		for i := range len(seps) {
			c, err := read(head, p, seps[i])
			if err != nil {
				if errors.Is(err, format.ErrShort) && best.found == 0 {
					return err
				}
				continue
			}
			c.line = line
			if first.names == nil && len(c.names) > 0 {
				first = c
			}
			if c.found > best.found || c.found == best.found && c.found > 0 && c.line == best.line && len(c.names) > len(best.names) {
				best = c
			}
		}
		if best.found == t.own {
			break
		}
		p = lineEnd(head.Data, p, true)
	}
	if best.found == 0 && isJSON(head.Data) {
		return errJSON()
	}
	if best.found == 0 {
		return t.noHeader(first)
	}
	t.sep, t.spaced, t.text.Start = best.sep, best.spaced, best.end
	if len(best.names) == 1 {
		t.sep = t.alone(head, best.end, seps)
	}
	if best.line > 1 && best.line > 1+bytes.Count(head.Data[:from], []byte("\n")) {
		t.text.Notes = append(t.text.Notes, fmt.Sprintf("the header is in line %d", best.line))
	}
	return t.bind(best.names)
}

// read reads the record at p as a header.
func (t *Table) read(head format.Head, p int, sep byte) (candidate, error) {
	c := candidate{sep: sep}
	end, broken := recordEnd(head.Data, p, sep, head.Whole)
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
	spaces, others := 0, 0 // before unquoted names
	for i, f := range s.fields {
		switch {
		case i == 0 || s.quotes && s.quoted[i] || len(f) == 0:
		case f[0] == ' ':
			spaces++
		default:
			others++
		}
		c.names = append(c.names, strings.TrimSpace(string(f)))
	}
	c.spaced = spaces > 0 && others == 0
	if c.names[0] == "" && len(c.names) == 1 {
		c.names = nil
	}
	c.found = t.countWanted(c.names)
	return c, nil
}

// countWanted returns how many of the source's columns are among some names.
func (t *Table) countWanted(names []string) (n int) {
	have := map[string]bool{}
	for _, name := range names {
		have[plan.NameWords(name)] = true
	}
	for _, w := range t.Columns {
		if !w.InFolder() && have[plan.NameWords(w.Name)] {
			n++
		}
	}
	return n
}

// noHeader is the error of a file in which no line names a wanted column. It does not quote the
// first line, which may be a record.
func (t *Table) noHeader(first candidate) error {
	if first.names == nil {
		return errs.E(errs.Invalid, op, "the first line is no header: %w", errQuote).
			WithHint("the first line names the columns: %s", strings.Join(t.Names(), ","))
	}
	for _, sep := range separators {
		if t.Reading.Delimiter != "" {
			break
		}
		names := strings.Split(first.names[0], string(sep))
		if len(names) > 1 && slices.ContainsFunc(t.Names(), func(n string) bool { return plan.NameWords(n) == plan.NameWords(names[0]) }) {
			return errs.E(errs.Invalid, op, "the whole first line stands in quotes, so it is one field").
				WithHint("a program that took %q for no separator has saved the file: save it again with its columns, or take off the outer quotes", sep)
		}
	}
	if t.Reading.HeaderHeight() > 0 {
		return errs.E(errs.Invalid, op, "the header has none of the columns %s", format.Quote(t.Names())).WithHint("check header_row= and range= of @source: they count all lines of the file, from 1")
	}
	return errs.E(errs.Invalid, op, "the first line has none of the contract's columns %s", format.Quote(t.Names())).
		WithHint("if the file has no header, add header=false to @source: the columns are then the contract's, in its order; `runink show FILE` shows what the file has")
}

// bind finds the field of each column.
func (t *Table) bind(names []string) error {
	t.fields = len(names)
	if len(names) > 1 {
		t.header = names
		if names[0] != "" {
			t.begins = names[0][0]
		}
	}
	for i, n := range names {
		if n != "" {
			t.least = i + 1
		}
	}
	index, notes, err := t.Bind(op, names)
	t.index, t.text.Notes = index, append(t.text.Notes, notes...)
	return err
}

// byPosition takes the contract's columns in their order. The separator is the one under
// which the first record has as many fields.
func (t *Table) byPosition(head format.Head, from int, seps string) error {
	best, bad := candidate{}, error(nil)
	for i := range len(seps) {
		c, err := t.read(head, from, seps[i])
		if errors.Is(err, format.ErrShort) {
			return err
		}
		bad = cmp.Or(bad, err)
		if err == nil && (len(c.names) == t.own && len(best.names) != t.own || best.names == nil) {
			best = c
		}
	}
	if best.names == nil && bad != nil {
		return errs.E(errs.Invalid, op, "%w", bad).WithHint("without a header, the first record has the contract's columns in their order")
	}
	if len(best.names) < t.own {
		return errs.E(errs.Invalid, op, "the first record has %d fields, the contract %d", len(best.names), t.own).
			WithHint("without a header, a record has the contract's columns in their order")
	}
	t.sep, t.spaced, t.text.Start = best.sep, best.spaced, from
	t.fields, t.least = len(best.names), t.own
	at := 0
	for _, c := range t.Columns {
		if c.InFolder() {
			t.index = append(t.index, -1)
			continue
		}
		t.index = append(t.index, at)
		at++
	}
	return nil
}

// errHeader is the error of a record that is the header of another file.
var errHeader = errors.New("the record is the header once more, as in a file that was made of several")

// mayBeHeader reports whether a record's first field begins as the header's does. It is asked of every record.
func (t *Table) mayBeHeader(first []byte) bool {
	if len(first) == 0 {
		return t.begins == 0
	}
	return first[0] == t.begins || first[0] == 0xef // a byte order mark may stand before it
}

// isHeader reports whether a record has the names of the columns in their places.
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

// count checks the number of fields of a record. Empty ones behind the last column are no
// mistake: spreadsheets and some programs write them.
func (t *Table) count(fields [][]byte) error {
	n := len(fields)
	for n > t.fields && len(fields[n-1]) == 0 {
		n--
	}
	if n == 1 && t.fields > 1 && t.Reading.Form != "" {
		return errors.New("the line does not fit the columns of fixed width; widths= on @source says where they end")
	}
	if n > t.fields || n < t.least {
		return fmt.Errorf("the record has %d fields, the header %d", n, t.fields)
	}
	return nil
}

func isNull(b []byte, nulls [][]byte) bool {
	b = bytes.TrimSpace(b)
	return slices.ContainsFunc(nulls, func(n []byte) bool { return bytes.Equal(n, b) })
}

// why says what a value is not, and the key of @source that would make it one.
func (t *Table) why(b []byte, err error, not string) error {
	if errors.Is(err, text.ErrRange) {
		return err
	}
	if t.Reading.Inferred && code(b) {
		return errors.New("it may be a code and no number; write a contract that says what the column holds")
	}
	if t.mayBeThousands(b) {
		return errors.New(`it may be a thousand or a decimal number; say decimal=",", thousands="." or decimal="." on @source`)
	}
	if len(b) > 0 && len(b) <= 32 {
		comma := bytes.IndexByte(b, ',') >= 0
		switch {
		case comma && t.plainNumbers:
			return fmt.Errorf(`%s; if the file writes 1,5 or 1,000, add decimal="," or thousands="," to @source`, not)
		case isMissing(string(b)):
			return fmt.Errorf("%s; if it stands for a missing value, name it in null= of @source", not)
		}
	}
	return errors.New(not)
}

// isMissing reports whether a word usually stands for a missing value.
func isMissing(s string) bool {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "na", "n/a", "null", "none", "nan", "nil", "-", "--", `\n`, "#n/a", "?", ".":
		return true
	}
	return false
}
