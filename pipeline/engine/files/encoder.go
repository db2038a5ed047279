package files

import (
	"cmp"
	"encoding/binary"
	"io"
	"slices"

	"github.com/runink/runink/internal/data/spreadsheet"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
)

// Encoder writes rows in the format of a sink.
type Encoder interface {
	// header returns the bytes that precede the first row, or nil if the format has no header.
	header() []byte
	// Encode appends the encoded rows to dst, and calls reject for each row that the format cannot represent.
	// Workers call it concurrently.
	Encode(dst []byte, b *vector.Batch, reject func(row int, err error)) []byte
	// fileWriter returns nil if a file is simply the concatenated output of Encode. Otherwise it returns a writer
	// that accepts that output in order and writes the file to w. Closing the writer finishes the file and leaves w
	// open.
	fileWriter(w io.Writer) (io.WriteCloser, error)
}

// NewEncoder returns the encoder of sink b. fields holds the sink's fields as they are stored, and may be modified.
// f defines the sink's format; it is not used for CSV and JSON lines. params holds the parameters for the file
// names. A sink with many files spills to space; nil means memory.
func NewEncoder(b *planner.Block, fields []plan.Field, f *format.Def, params map[string]string, space scratch.Space) (Encoder, error) {
	var enc Encoder
	if b.OmitsPartitionColumns() {
		fields = slices.DeleteFunc(fields, func(f plan.Field) bool { return slices.Contains(b.PartitionColumns(), f.Name) })
	}
	w := records.NewWriter(fields)
	w.EscapesDocuments = b.FileOptions().LogicalTypes
	switch {
	case b.Format == csv.Def.Name:
		sep := Separator(b.Block)
		w.MarksNullRows = b.Connector == nil || b.Connector.Replaces // A database would refuse the mark.
		enc = &lineEncoder{head: w.Header(sep), appendRow: func(dst []byte, b *vector.Batch, row int) ([]byte, error) { return w.AppendCSV(dst, b, row, sep) }}
		if b.FileOptions().EscapesFormulas {
			enc = formulaEscaper{enc, sep}
		}
	case b.Format == jsonl.Def.Name:
		enc = &lineEncoder{appendRow: w.AppendJSON}
	case f == nil:
		return nil, errs.E(errs.Unimplemented, "write sink", "this binary does not support format %q", b.Format)
	case f.Columns != nil:
		options := b.FileOptions().TableOptions
		fields = options.StoredFields(fields)
		columnar := &columnEncoder{fields: fields, codec: vector.NewCodec(fields, nil), format: f.Columns.ForSink(options)}
		if f.LacksInfinity != nil {
			columnar.infinities = stored.NewInfinityFinder(fields, f.LacksInfinity)
		}
		enc = columnar
	case f.Lines.WriteTyped != nil:
		enc = &lineEncoder{appendRow: w.AppendJSON, newFile: func(out io.Writer) io.WriteCloser { return f.Lines.WriteTyped(out, fields, b.FileOptions()) }}
	default:
		enc = &lineEncoder{appendRow: w.AppendJSON, newFile: f.Lines.Write}
	}
	var err error
	if len(b.Files) > 0 {
		enc, err = newMultiFileEncoder(b, enc, params, space)
	}
	if b.FileOptions().FullIntervals {
		enc = withFullIntervals(enc, b.Fields)
	}
	return enc, err
}

// lineEncoder writes one line per row.
type lineEncoder struct {
	head      []byte
	appendRow func(dst []byte, b *vector.Batch, row int) ([]byte, error)
	newFile   func(io.Writer) io.WriteCloser // nil if the file is just the lines
}

func (e *lineEncoder) header() []byte { return e.head }

func (e *lineEncoder) Encode(dst []byte, b *vector.Batch, reject func(int, error)) []byte {
	for row := range b.Len {
		if line, err := e.appendRow(dst, b, row); err != nil {
			reject(row, err)
		} else {
			dst = append(line, '\n')
		}
	}
	return dst
}

func (e *lineEncoder) fileWriter(w io.Writer) (io.WriteCloser, error) {
	if e.newFile == nil {
		return nil, nil
	}
	return e.newFile(w), nil
}

// formulaEscaper is the encoder of a CSV sink with spreadsheet=true.
type formulaEscaper struct {
	Encoder
	separator byte
}

func (e formulaEscaper) header() []byte {
	return spreadsheet.Append(nil, e.Encoder.header(), e.separator)
}

func (e formulaEscaper) Encode(dst []byte, b *vector.Batch, reject func(int, error)) []byte {
	return spreadsheet.Append(dst, e.Encoder.Encode(nil, b, reject), e.separator)
}

// columnEncoder is the encoder for columnar formats. Workers encode rows as columns of package frame, and a
// columnFileWriter consumes them in order.
type columnEncoder struct {
	fields     []plan.Field
	codec      vector.Codec
	format     format.Columnar
	infinities stored.InfinityFinder
}

func (e *columnEncoder) header() []byte { return nil }

// batchHeaderSize is the size of the header before each encoded batch, which holds the row count and the byte count.
const batchHeaderSize = 8

func (e *columnEncoder) Encode(dst []byte, b *vector.Batch, reject func(int, error)) []byte {
	at := len(dst)
	dst = e.codec.Append(append(dst, make([]byte, batchHeaderSize)...), b)
	rowErrs, err := e.format.CheckRows(dst[at+batchHeaderSize:], b.Len, e.fields)
	if err != nil { // cannot happen: the columns were encoded just above
		panic(err)
	}
	if infinite := e.infinities.Find(b); infinite != nil {
		for row, err := range rowErrs {
			infinite[row] = cmp.Or(infinite[row], err)
		}
		rowErrs = infinite
	}
	if rowErrs != nil {
		var validRows []int32
		for row, err := range rowErrs {
			if err != nil {
				reject(row, err)
			} else {
				validRows = append(validRows, int32(row))
			}
		}
		if len(validRows) == 0 {
			return dst[:at]
		}
		b = new(vector.Batch).Keep(b, validRows, nil)
		dst = e.codec.Append(dst[:at+batchHeaderSize], b)
	}
	binary.LittleEndian.PutUint32(dst[at:], uint32(b.Len))
	binary.LittleEndian.PutUint32(dst[at+4:], uint32(len(dst)-at-batchHeaderSize))
	return dst
}

func (e *columnEncoder) fileWriter(w io.Writer) (io.WriteCloser, error) {
	f, err := e.format.Create(w, e.fields)
	return &columnFileWriter{f}, err
}

// columnFileWriter writes the output of columnEncoder.Encode to a columnar file.
type columnFileWriter struct{ format.ColumnWriter }

// Write implements io.Writer.
func (p *columnFileWriter) Write(data []byte) (int, error) {
	if err := p.eachBatch(data, p.ColumnWriter.Write); err != nil {
		return 0, err
	}
	return len(data), nil
}

// eachBatch passes the batches of rows in data to write, and appends the row groups between them.
func (p *columnFileWriter) eachBatch(data []byte, write func(columns []byte, rows int) error) (err error) {
	for len(data) > 0 && err == nil {
		if len(data) < batchHeaderSize {
			return errs.E(errs.Internal, "write columns", "%d trailing bytes", len(data))
		}
		rows, size := binary.LittleEndian.Uint32(data), binary.LittleEndian.Uint32(data[4:])
		body := data[batchHeaderSize:][:size]
		data = data[batchHeaderSize+len(body):]
		if rows == encodedGroup {
			err = p.appendGroup(body)
		} else {
			err = write(body, int(rows))
		}
	}
	return err
}
