package arrow

import (
	"errors"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// partRows is the maximum number of rows in a part.
const partRows = 8192

// maxBuffer is the maximum size in bytes of one column's values in a record batch. The limit is needed because a
// small file can declare a huge buffer, or decompress to one.
const maxBuffer = 2 << 30

// allocator limits the size of the allocations that a file can cause.
type allocator struct{ memory.GoAllocator }

// Allocate implements memory.Allocator. It panics if size is too large, and arrow-go converts the panic to an error.
func (a *allocator) Allocate(size int) []byte {
	checkBufferSize(size)
	return a.GoAllocator.Allocate(size)
}

// Reallocate implements memory.Allocator.
func (a *allocator) Reallocate(size int, b []byte) []byte {
	checkBufferSize(size)
	return a.GoAllocator.Reallocate(size, b)
}

func checkBufferSize(size int) {
	if size > maxBuffer {
		panic(fmt.Errorf("record batch column exceeds %d GiB", maxBuffer>>30))
	}
}

// recoverCorrupt converts a panic to a corruption error, because arrow-go panics on malformed input. Call it with
// defer.
func recoverCorrupt(section string, err *error) {
	if p := recover(); p != nil {
		*err = corruptError(section, fmt.Errorf("%v", p))
	}
}

// open locates the stream and reads its schema.
func open(in io.ReaderAt, size int64) (*stream, *ipc.Reader, error) {
	s, err := locateStream(in, size)
	if err != nil {
		return nil, nil, err
	}
	if err := s.scanHeaders(func(*messageHeader) bool { return false }); err != nil {
		return nil, nil, corruptError("schema", err)
	}
	r, err := s.newBatchReader(io.NewSectionReader(s.in, s.from, s.to-s.from))
	return s, r, err
}

// newBatchReader returns a record batch reader for a sequence of the stream's messages. The first message must be
// the schema.
func (s *stream) newBatchReader(messages io.Reader) (*ipc.Reader, error) {
	size := s.to - s.from
	r, err := ipc.NewReader(messages, ipc.WithAllocator(&allocator{}), ipc.WithBodySizeLimit(size), ipc.WithMetadataSizeLimit(size))
	if err != nil {
		return nil, corruptError("schema", err)
	}
	return r, nil
}

// reader reads one Arrow file or stream.
type reader struct {
	stream   *stream
	messages *messageIndex // nil until the first call to SeekRow
	batches  *ipc.Reader
	columns  []*columns.Column // the source's columns, in source order
	index    []int             // file column index of each source column, or -1 if the file does not have it
	notes    []string
	// asReleased holds the source columns that ask for their releasedKind.
	asReleased map[int]bool

	batch    arrow.RecordBatch // the batch that is being split into parts
	batchRow int64             // index of the next row within batch
	nextRow  int64             // number of the next row in the file
}

// Open implements format.Columnar.
func (Format) Open(src *format.Source, in io.ReaderAt, size int64) (out format.ColumnReader, err error) {
	defer recoverCorrupt("schema", &err)
	s, batches, err := open(in, size)
	if err != nil {
		return nil, err
	}
	fields := batches.Schema().Fields()
	if stats, err := s.readBatchStats(fields); err != nil {
		return nil, corruptError(fmt.Sprintf("record batch at row %d", stats.rows), err)
	}
	r := &reader{stream: s, batches: batches, asReleased: map[int]bool{}}
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.Name
	}
	if r.index, r.notes, err = src.Bind(op, names); err != nil {
		return nil, err
	}
	for i, fileColumn := range r.index {
		c, err := columns.New(src, i)
		if err != nil {
			return nil, err
		}
		r.columns = append(r.columns, c)
		if fileColumn < 0 {
			continue
		}
		kind, err := kindOf(fields[fileColumn])
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "column %q %w, which this version cannot read", names[fileColumn], err).WithHint("remove the column from the contract")
		}
		if released, differs := releasedKind(fields[fileColumn], kind); differs && released.Shape("").String() == c.Field.Shape().String() {
			kind = released
			r.asReleased[i] = true
		}
		if kind.Type == "" { // the column has the null type
			kind = columns.KindOf(c.Field.Type)
		}
		if err := c.Bind(op, names[fileColumn], kind); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// Notes implements format.ColumnReader.
func (r *reader) Notes() []string { return r.notes }

// Next implements format.ColumnReader.
func (r *reader) Next() (part format.ColumnPart, err error) {
	defer recoverCorrupt(fmt.Sprintf("record batch at row %d", r.nextRow), &err)
	for r.batch == nil || r.batchRow == r.batch.NumRows() {
		b, err := r.batches.Read()
		if errors.Is(err, io.EOF) {
			return nil, io.EOF
		}
		if err != nil {
			return nil, corruptError(fmt.Sprintf("record batch at row %d", r.nextRow), err)
		}
		b.Retain() // otherwise the next Read would release the batch; the garbage collector frees it
		r.batch, r.batchRow = b, 0
	}
	batch, from := r.batch, r.batchRow
	to := min(from+partRows, batch.NumRows())
	p := &columns.Part{FirstRow: r.nextRow, Count: int(to - from)}
	p.Load = func() (*columns.Rows, error) { return r.load(batch, int(from), int(to), p.FirstRow) }
	r.batchRow, r.nextRow = to, r.nextRow+to-from
	return p, nil
}

// Close implements format.ColumnReader.
func (r *reader) Close() error { return nil }

// load reads the rows [from, to) of a record batch.
func (r *reader) load(batch arrow.RecordBatch, from, to int, firstRow int64) (rows *columns.Rows, err error) {
	defer recoverCorrupt(fmt.Sprintf("record batch at row %d", firstRow), &err)
	rows = &columns.Rows{Columns: r.columns, FirstRow: firstRow, From: from, Pages: make([][]*columns.Page, len(r.columns))}
	for i, fileColumn := range r.index {
		if fileColumn < 0 {
			continue
		}
		column := batch.Column(fileColumn)
		if r.asReleased[i] {
			column = array.MakeFromData(withPlainElements(column.Data()))
		}
		c, err := newFieldReader(batch.Schema().Field(fileColumn), column)
		if err != nil {
			return nil, corruptError(fmt.Sprintf("column %q", r.columns[i].Name), err)
		}
		if values := wholeValues(batch.Column(fileColumn), from, to); values != nil {
			rows.Pages[i] = []*columns.Page{{From: from, To: to, Values: values}}
			continue
		}
		page := &columns.Page{From: from, To: to, Values: &columns.Values{}, Present: make([]byte, to-from)}
		page.Values.Reset(&r.columns[i].Kind)
		allNull := batch.Column(fileColumn).NullN() == int(batch.NumRows())
		page.Values.ValidUTF8 = allNull
		for k := from; k < to && !allNull; k++ {
			if !c.isNull(k) {
				page.Present[k-from] = 1
				c.appendTo(page.Values, k)
			}
		}
		rows.Pages[i] = []*columns.Page{page}
	}
	return rows, nil
}
