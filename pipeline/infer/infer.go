// Package infer detects the format, columns and column types of a file from the text of its first rows.
//
// A type is inferred only if it preserves both the meaning and the appearance of the sampled values. 01234 is not a
// number, and a value is a date only in a layout that reproduces it exactly. Ambiguous values, such as 1,234 or
// 01/02/2024, stay text, and a note explains why. Nothing beyond the sample is read.
package infer

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/fixed"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/format/xlsx"
	"github.com/runink/runink/pipeline/format/xmlrows"
	"github.com/runink/runink/sdk"
)

// SampleSize is the number of bytes that are sampled from a text file.
const SampleSize = 8 << 20

// Table describes the contents of a file.
type Table struct {
	// Listed is true if the columns come from the metadata of a connector's table. Sampled is then an estimate.
	Listed bool

	Format string       // as returned by NameOf
	Fields []plan.Field // the columns, in file order
	// ReadOptions holds the options that a source needs in order to read the values as the inferred types.
	ReadOptions plan.ReadOptions
	// EncodingGuessed is true if the encoding in ReadOptions is a guess.
	EncodingGuessed bool
	Notes           []format.Note
	// Rows holds the first rows. A missing value is nil.
	Rows [][]*string
	// Sampled is the number of sampled rows. Table.SampledAll is true if the sample covers all rows.
	Sampled    int
	SampledAll bool
	// Categories is described at format.Table.
	Categories map[string][]string

	base           string                // the format that is actually parsed; it differs from Format if the files are converted
	rowsFile       int                   // index of the file that Rows came from
	rejected       int                   // number of rows that a run would reject
	firstRejectErr error                 // error of the first rejected row
	valueless      map[string]bool       // columns without any value
	codes          map[string]bool       // columns with digit strings that are not numbers, such as 01234
	longIntegers   map[string]bool       // columns with an integer that a float cannot represent exactly
	hasSchema      bool                  // the file declares its column types
	separators     map[string]separators // by column: the decimal and thousands separators of its numbers

	numericText []string                   // text columns whose values all look like numbers
	declared    map[string]bool            // columns whose nullability a connector has declared
	markers     map[string]map[string]bool // by column: the values that may be null markers

	fileShapes     map[string]plan.Shape // see format.Table.Shapes
	omittedShapes  map[string]plan.Shape
	listsWithNulls []string
	hasNullRows    bool // a CSV record above the last one has only separators
	notations      map[string]*notation
	hasEmpty       map[string]bool // columns with an empty or blank string
	partitions     map[string]bool // partition columns from directory names
	revisedHeader  bool            // see plaintext.Findings.RevisedHeader
	shapes         *plan.XMLShapes // shapes of the sampled rows of an XML document

	tidyTypes  map[string]plan.Field // the types that columns have without their untidy values; see Tidy
	onlyBlanks map[string]bool       // columns without any other value
	rowText    map[string]bool       // see plaintext.Findings.RowText

	textNumbers     textNumbers
	header          []string        // the names of all fields of a CSV file, if the source has no other file
	isLargestSample bool            // see sampleText
	hasBareNaN      bool            // a JSON file has NaN without quotes
	hasWords        map[string]bool // text columns with a value that no number format explains
}

// ForContract returns the options that a source with a contract needs for the file. With a contract, null= applies
// to all columns, including text columns. An inferred null marker is therefore left out of null= if it is a real
// value in some text column, such as the country code NA. The markers that were left out are returned in omitted.
func (t *Table) ForContract() (opts plan.ReadOptions, omitted []string) {
	opts = t.ReadOptions
	opts.PartitionColumns, opts.SkipsPadding = nil, false
	opts.Null, opts.InferredNullMarkers, opts.Types, opts.XML = slices.Clone(opts.Null), nil, nil, nil
	opts.Bytes = slices.DeleteFunc(slices.Clone(opts.Bytes), func(name string) bool {
		f := t.findField(name)
		return f != nil && f.Stored == plan.Interval // Parquet stores it as bytes, but says what they are.
	})
	for _, n := range t.ReadOptions.InferredNullMarkers {
		if slices.ContainsFunc(t.Fields, func(f plan.Field) bool {
			s := cmp.Or(t.notations[f.Name], &notation{})
			return f.Type == "string" && !t.valueless[f.Name] && (t.markers[f.Name][n] || slices.Contains(s.blanks, n))
		}) {
			omitted = append(omitted, n)
		} else {
			opts.Null = append(opts.Null, n)
		}
	}
	slices.Sort(opts.Null)
	return opts, omitted
}

// WidenLists changes list columns with null elements to JSON, because lists in a contract do not allow nulls.
func (t *Table) WidenLists() {
	for _, name := range t.listsWithNulls {
		if f := t.findField(name); f != nil && strings.HasPrefix(f.Type, "[]") {
			f.Type, f.Stored = "json", f.Shape().StoredAs("json")
		}
	}
}

// File infers the table in a file. opts holds the options that the source already specifies, and rows limits the
// length of Table.Rows.
func File(name, formatName string, opts plan.ReadOptions, rows int) (*Table, error) {
	return readFile(name, formatName, opts, rows, SampleSize, false)
}

func readFile(name, formatName string, opts plan.ReadOptions, rows, size int, isTruncated bool) (*Table, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, errs.E(errs.NotFound, "read "+name, "%w", err).WithHint("check that the file exists")
	}
	t, err := read(f, formatName, opts, rows, size, isTruncated)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, wrapFileError(name, err)
	}
	return t, nil
}

// Read is like File, but reads the content from r. If formatName is "", the format is detected from the first
// character. A recognised magic number takes precedence over formatName.
func Read(r io.Reader, formatName string, opts plan.ReadOptions, rows int) (*Table, error) {
	return read(r, formatName, opts, rows, SampleSize, false)
}

// read implements Read, sampling size bytes of a text file.
func read(r io.Reader, formatName string, opts plan.ReadOptions, rows, size int, isTruncated bool) (*Table, error) {
	in := bufio.NewReader(r)
	head, err := in.Peek(max(formats.MagicSize(), 16))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, errs.E(errs.Unavailable, "read file", "%w", err)
	}
	def := defOf(head, formatName, &opts)
	if def != nil && def.Columns != nil {
		return readColumnar(def, r, in, opts, rows)
	}
	if def != nil && def.Converted {
		opts.SourceFormat = def.Name
	}
	if opts.SourceFormat == xmlrows.Def.Name && opts.XML == nil {
		opts.XML = &plan.XMLShapes{Infer: true}
	}
	plain, err := plaintext.Open(preferRandomAccess(r, in), &opts)
	if err != nil {
		return nil, err
	}
	t, err := sampleText(plain, size, isTruncated, func(sampled format.Head, isLargest bool) (*Table, error) {
		return fromSample(sampled, isLargest, def, plain, opts, rows)
	})
	if closeErr := plain.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return nil, err
	}
	return t, nil
}

// fromSample infers a table from the start of a text. def is nil if the format is unknown. It returns format.ErrShort if
// the sample ends before the first record does.
func fromSample(sampled format.Head, isLargest bool, def *format.Def, plain *plaintext.Text, opts plan.ReadOptions, rows int) (_ *Table, err error) {
	if def == nil {
		def = &csv.Def
		if start := strings.TrimLeft(string(sampled.Data[:min(len(sampled.Data), 1024)]), " \t\r\n"); strings.HasPrefix(start, "{") || strings.HasPrefix(start, "[") {
			def = &jsonl.Def
		}
	}
	if def == &csv.Def && opts.Delimiter == "" && !opts.NoHeader && fixed.Detect(sampled.Data) {
		def, opts.SourceFormat = &fixed.Def, fixed.Def.Name
		if sampled, err = convertFixedWidth(sampled, plain, &opts); err != nil {
			return nil, err
		}
	}
	opts.Unpack, opts.Element = opts.Unpack || plain.Unpacked, plain.Element
	t := &Table{Format: NameOf(def), base: cmp.Or(def.Base, def.Name), ReadOptions: opts, SampledAll: sampled.Complete, isLargestSample: isLargest}
	t.note(plain.Notes...)
	t.Notes = append(t.Notes, plain.LateNotes.All()...)
	t.revisedHeader = plain.RevisedHeader
	if plain.Shapes != nil {
		t.ReadOptions.XML, t.shapes, t.rowText = plain.UsedShapes, plain.Shapes(), plain.RowText
	}
	if t.ReadOptions.Encoding == "" {
		if enc, decoded := plaintext.GuessEncoding(sampled.Data); enc != "" {
			sampled.Data, t.ReadOptions.Encoding, t.EncodingGuessed = decoded, enc, true
			t.note("the text is not UTF-8; reading it as " + enc)
		}
	}
	cols := &columns{}
	if opts.SourceFormat == xlsx.Def.Name || opts.SourceFormat == xmlrows.Def.Name {
		cols.textStyles = candidateStyles(&opts)
	}
	switch {
	case t.base == csv.Def.Name:
		cols.styles = candidateStyles(&opts)
		err = t.sampleCSV(sampled, cols, rows)
	case t.base == jsonl.Def.Name:
		err = t.sampleJSON(sampled, jsonl.Format(), cols, rows)
	default:
		err = t.sampleJSON(sampled, jsonl.From(def.Lines), cols, rows)
	}
	if !sampled.Complete && t.Sampled+t.rejected == 0 && (err == nil || errors.Is(err, format.ErrEmpty)) {
		return nil, format.ErrShort
	}
	if err == nil && t.rejected > 0 && t.Sampled == 0 {
		err = errs.E(errs.Invalid, "read the rows", "all %d rows are invalid; first error: %w", t.rejected, t.firstRejectErr).
			WithHint("check that a CSV file starts with a header line, or that a JSON file contains objects")
	}
	if errors.Is(err, text.ErrUTF8) || errors.Is(err, text.ErrEncoding) {
		reason := "it is not UTF-8, and its encoding is unknown"
		if opts.Encoding != "" {
			reason = "it has bytes that are invalid in " + opts.Encoding
		}
		return nil, errs.E(errs.Invalid, "read the text", "%s", reason).
			WithHint("specify the encoding with --encoding, or with encoding= on @source: %s", strings.Join(plaintext.Encodings(), ", "))
	}
	if err != nil {
		return nil, err
	}
	if t.rejected > 0 {
		t.note(fmt.Sprintf("a run would reject %d of the rows; first error: %v", t.rejected, t.firstRejectErr))
	}
	if t.Sampled == 0 && len(cols.list) > 0 {
		t.warn(NoRowsWarning)
	}
	if t.revisedHeader && !opts.NoHeader && opts.HeaderHeight() == 0 {
		t.noteChosenReading("", "more than one row could be the header; set header_row= on @source to choose another")
	}
	for _, name := range plain.RepeatedLabels { // Taken literally, a repeated header is a row.
		column := cols.indexOf(name)
		cols.list[column].repeatsLabel, t.Sampled = true, max(t.Sampled, 1)
	}
	t.assignTypes(cols)
	t.findTextNumbers(cols)
	for _, name := range plain.Durations {
		if f, s := t.findField(name), t.notations[name]; s != nil && s.clocks == s.values {
			duration := plan.Field{Name: name, Type: "duration", Nullable: f.Nullable, Stored: plan.Elapsed}
			if slices.Contains(plain.RepeatedLabels, name) {
				t.tidyTypes[name] = duration
				continue
			}
			t.Retype(duration, "")
			if opts.Types[name] == "" {
				t.noteChosenReading(name, fmt.Sprintf(`column %[1]q is read as a duration; set types=["%[1]s=string"] on @source to read it as text`, name))
			}
		}
	}
	for _, f := range t.Fields {
		if t.Sampled == 1 && t.base != csv.Def.Name && f.Type == "json" {
			t.note(fmt.Sprintf("the file has only one row; if column %q is a list of rows, use an explode step to extract them", f.Name))
			break
		}
	}
	if len(t.Fields) == 0 && t.Sampled == 0 && opts.SourceFormat == "xlsx" {
		return nil, errs.E(errs.Invalid, "find columns", "%w: the sheet has no row below its header%s", format.ErrEmpty, plain.NameOtherSheets()).
			WithHint("select another sheet with sheet=, or write a contract")
	}
	if len(t.Fields) == 0 && t.Sampled == 0 && t.SampledAll { // an empty JSON lines file
		return nil, errs.E(errs.Invalid, "find columns", "%w", format.ErrEmpty).WithHint("check that a CSV file starts with a header line, or that a JSON file contains objects")
	}
	if len(t.Fields) == 0 {
		return nil, errs.E(errs.Invalid, "find columns", "no column in the file has a value").
			WithHint("check that a CSV file starts with a header line, or that a JSON file contains objects")
	}
	return t, nil
}

// preferRandomAccess returns a reader from the start of the file. If r is a regular file, the reader supports random
// access. Otherwise it returns fallback.
func preferRandomAccess(r, fallback io.Reader) io.Reader {
	if f, ok := r.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return io.NewSectionReader(f, 0, info.Size())
		}
	}
	return fallback
}

// convertFixedWidth converts a sample of fixed-width text to CSV.
func convertFixedWidth(head format.Head, t *plaintext.Text, opts *plan.ReadOptions) (format.Head, error) {
	if !head.Complete {
		head.Data = head.Data[:bytes.LastIndexByte(head.Data, '\n')+1]
	}
	t.InputLines = &plaintext.LineMap{} // A sample needs no line numbers.
	r, err := fixed.Convert(t, plaintext.File{Reader: bytes.NewReader(head.Data)}, opts)
	if err == nil {
		head.Data, err = io.ReadAll(r)
	}
	return head, err
}

// readColumnar inspects a columnar file. in is a buffered reader that has already read the start of r. A columnar
// file is read from its end, so the input is copied to a temporary file unless r is a regular file.
func readColumnar(def *format.Def, r, in io.Reader, opts plan.ReadOptions, rows int) (*Table, error) {
	op := "read " + def.Name + " file"
	file, ok := r.(*os.File)
	info, err := os.FileInfo(nil), error(nil)
	if ok {
		info, err = file.Stat()
	}
	if err == nil && (!ok || !info.Mode().IsRegular()) {
		if file, err = os.CreateTemp("", "runink-infer-*"); err != nil {
			return nil, errs.E(errs.Exhausted, op, "%w", err)
		}
		defer file.Close()
		if err = os.Remove(file.Name()); err == nil {
			_, err = io.Copy(file, in)
		}
		if err == nil {
			info, err = file.Stat()
		}
	}
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	return Columnar(def, file, info.Size(), opts, rows)
}

// Columnar is like Read for a file whose format is known and columnar.
func Columnar(def *format.Def, file io.ReaderAt, size int64, opts plan.ReadOptions, rows int) (*Table, error) {
	inspected, err := def.Columns.Inspect(file, size, rows)
	if err != nil {
		return nil, err
	}
	if err := format.CheckWidth(len(inspected.Fields)); err != nil {
		return nil, err
	}
	return withSchema(inspected, def.Name, opts), nil
}

// withSchema returns the table for data that declares its columns.
func withSchema(inspected *format.Table, formatName string, opts plan.ReadOptions) *Table {
	null := opts.Null
	for i := range inspected.Fields {
		f := &inspected.Fields[i]
		if slices.Contains(opts.Bytes, f.Name) {
			f.ReadAsBytes()
		}
		f.Nullable = f.Nullable || f.Type == "string" && len(null) > 0 || strings.HasPrefix(f.Type, "float") && slices.Contains(null, "NaN")
	}
	t := &Table{
		Format: formatName, Fields: inspected.Fields, Notes: inspected.Notes, Rows: inspected.Rows, Sampled: int(inspected.Total), SampledAll: true,
		ReadOptions: opts, hasSchema: true, valueless: map[string]bool{}, listsWithNulls: inspected.ListsWithNulls, Categories: inspected.Categories,
	}
	t.ReadOptions.Bytes, t.ReadOptions.Nested = union(opts.Bytes, inspected.ReadOptions.Bytes), inspected.ReadOptions.Nested
	t.fileShapes = parseShapes(inspected)
	t.omittedShapes = omittedShapes(inspected)
	for _, name := range inspected.Untyped {
		t.valueless[name] = true
	}
	return t
}

// reject counts a row that would become a dead letter in a run.
func (t *Table) reject(err error) {
	t.rejected++
	if t.firstRejectErr == nil {
		t.firstRejectErr = err
	}
}

func (t *Table) sampleJSON(head format.Head, jsonFormat format.Format[*jsonl.Table], cols *columns, rows int) error {
	data := head.Data
	if reshape := jsonFormat.Reshape(data[:min(len(data), 64<<10)]); reshape != nil {
		lines, err := io.ReadAll(reshape(strings.NewReader(string(data))))
		if err != nil && head.Complete {
			return err
		}
		data = lines
	}
	file, err := jsonl.Open(&format.Source{ReadOptions: t.ReadOptions}, format.Head{Data: data[:min(len(data), 64<<10)]})
	if err != nil {
		return err
	}
	t.note(file.Text().Notes...)
	if !head.Complete { // the last record is truncated
		end := file.Text().Next(data, max(len(data)-(64<<10), 0), false)
		if end < 0 {
			end = strings.LastIndexByte(string(data), '\n') + 1
		}
		data = data[:end]
	}
	s := jsonl.NewScanner(file)
	s.Reset(data, 0, &sdk.Slab{})
	var firstRows []map[int]string
	var raw [][]byte // the current row's values, by column
	var keys []int
	isXML := t.ReadOptions.SourceFormat == xmlrows.Def.Name
	for s.NextLine() {
		keys = keys[:0]
		nextCol := 0
		for s.NextKey() {
			col := nextCol
			if col == len(cols.list) || cols.list[col].name != string(s.Key()) {
				col = cols.indexOf(string(s.Key()))
				if err := format.CheckWidth(len(cols.list)); err != nil {
					return err
				}
			}
			nextCol = col + 1
			if v := s.Raw(); v != nil {
				raw = append(raw, make([][]byte, len(cols.list)-len(raw))...)
				raw[col] = v
				keys = append(keys, col)
			}
		}
		if _, err := s.EndLine(); err != nil {
			if errors.Is(err, jsonl.ErrNaN) { // Python writes NaN for a missing number
				t.ReadOptions.InferredNullMarkers, t.hasBareNaN = append(slices.Clone(t.ReadOptions.InferredNullMarkers), "NaN"), true
				*cols, t.Sampled, t.rejected, t.firstRejectErr = columns{textStyles: cols.textStyles}, 0, 0, nil
				return t.sampleJSON(head, jsonFormat, cols, rows)
			}
			t.reject(err)
			continue
		}
		for _, col := range keys {
			cols.list[col].addJSON(raw[col], isXML)
			cols.list[col].notation.addJSON(raw[col], isXML)
			if null := t.ReadOptions.Null; len(null) > 0 && raw[col][0] == '"' && slices.Contains(null, textOf(raw[col])) {
				cols.list[col].hasListedNull = true
			}
		}
		t.Sampled++
		if len(firstRows) < rows {
			row := map[int]string{}
			for _, col := range keys {
				row[col] = textOf(raw[col])
			}
			firstRows = append(firstRows, row)
		}
	}
	for _, c := range cols.list {
		c.missing = t.Sampled - c.values - c.markerCount - len(c.untidy)
	}
	for _, row := range firstRows {
		values := make([]*string, len(cols.list))
		for i := range values {
			if v, ok := row[i]; ok {
				values[i] = &v
			}
		}
		t.Rows = append(t.Rows, values)
	}
	return nil
}
