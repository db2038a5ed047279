package engine

import (
	"encoding/binary"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/vector"
)

// encoder writes rows in the format of a sink.
type encoder interface {
	// header is written once, before the first row; nil if the format has none.
	header() []byte
	// encode appends the rows that can be written, and refuses the others. Workers call it concurrently.
	encode(dst []byte, b *vector.Batch, refuse func(row int, err error)) []byte
	// pack begins a file that is more than what encode returns, and else returns nil. That is written to the result in
	// order; Close writes the end of the file and leaves w open.
	pack(w io.Writer) (io.WriteCloser, error)
}

// encoderOf returns that of a sink, and nil for other outputs.
func (r *Run) encoderOf(b *block) (enc encoder, _ error) {
	if b.Kind != plan.KindSink {
		return nil, nil
	}
	fields := r.storedFields(b)
	if b.OmitsPartitionColumns() {
		fields = slices.DeleteFunc(fields, func(f plan.Field) bool { return slices.Contains(b.PartitionColumns(), f.Name) })
	}
	w := records.NewWriter(fields)
	switch f := r.job.Program.format(b.Format); {
	case b.Format == csv.Def.Name:
		sep := Separator(b.Block.Block)
		enc = &lineEncoder{head: w.Header(sep), put: func(dst []byte, b *vector.Batch, row int) ([]byte, error) { return w.AppendCSV(dst, b, row, sep) }}
	case b.Format == jsonl.Def.Name:
		enc = &lineEncoder{put: w.AppendJSON}
	case f == nil:
		return nil, errs.E(errs.Unimplemented, "write sink", "this program has no format %q", b.Format)
	case f.Columns != nil:
		enc = &columnEncoder{fields: fields, codec: vector.NewCodec(fields, nil), format: f.Columns}
	case f.Lines.WriteTyped != nil:
		enc = &lineEncoder{put: w.AppendJSON, file: func(out io.Writer) io.WriteCloser { return f.Lines.WriteTyped(out, fields, b.How()) }}
	default:
		enc = &lineEncoder{put: w.AppendJSON, file: f.Lines.Write}
	}
	if len(b.Files) > 0 {
		return newManyFiles(r.job.Env, b, enc)
	}
	return enc, nil
}

// lineEncoder writes a line for each row.
type lineEncoder struct {
	head []byte
	put  func(dst []byte, b *vector.Batch, row int) ([]byte, error)
	file func(io.Writer) io.WriteCloser // nil where the lines are the file
}

func (e *lineEncoder) header() []byte { return e.head }

func (e *lineEncoder) encode(dst []byte, b *vector.Batch, refuse func(int, error)) []byte {
	for row := range b.Len {
		if line, err := e.put(dst, b, row); err != nil {
			refuse(row, err)
		} else {
			dst = append(line, '\n')
		}
	}
	return dst
}

func (e *lineEncoder) pack(w io.Writer) (io.WriteCloser, error) {
	if e.file == nil {
		return nil, nil
	}
	return e.file(w), nil
}

// columnEncoder is that of a format whose files hold columns. Workers make columns of package frame; what writes the file
// takes them in order.
type columnEncoder struct {
	fields []plan.Field
	codec  vector.Codec
	format format.Columnar
}

func (e *columnEncoder) header() []byte { return nil }

// pieceHead is what stands before the columns of some rows: their number, and that of the bytes.
const pieceHead = 8

func (e *columnEncoder) encode(dst []byte, b *vector.Batch, refuse func(int, error)) []byte {
	at := len(dst)
	dst = e.codec.Append(append(dst, make([]byte, pieceHead)...), b)
	bad, err := e.format.Refuse(dst[at+pieceHead:], b.Len, e.fields)
	if err != nil { // the columns are our own
		panic(err)
	}
	if bad != nil {
		var good []int32
		for row, err := range bad {
			if err != nil {
				refuse(row, err)
			} else {
				good = append(good, int32(row))
			}
		}
		if len(good) == 0 {
			return dst[:at]
		}
		b = new(vector.Batch).Keep(b, good, nil)
		dst = e.codec.Append(dst[:at+pieceHead], b)
	}
	binary.LittleEndian.PutUint32(dst[at:], uint32(b.Len))
	binary.LittleEndian.PutUint32(dst[at+4:], uint32(len(dst)-at-pieceHead))
	return dst
}

func (e *columnEncoder) pack(w io.Writer) (io.WriteCloser, error) {
	f, err := e.format.Create(w, e.fields)
	return &columnPacker{f}, err
}

// columnPacker takes what encode made.
type columnPacker struct{ format.ColumnWriter }

// Write implements io.Writer.
func (p *columnPacker) Write(data []byte) (int, error) {
	for b := data; len(b) > 0; {
		if len(b) < pieceHead {
			return 0, errs.E(errs.Internal, "write columns", "%d bytes are left", len(b))
		}
		rows, size := binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:])
		b = b[pieceHead:]
		if err := p.ColumnWriter.Write(b[:size], int(rows)); err != nil {
			return 0, err
		}
		b = b[size:]
	}
	return len(data), nil
}
