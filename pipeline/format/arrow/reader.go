package arrow

import (
	"errors"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// partRows are the rows of a part.
const partRows = 8192

// maxBuffer is how many bytes the values of a column in a record batch can have. A few bytes can stand for more.
const maxBuffer = 2 << 30

// allocator bounds what a file has us allocate.
type allocator struct{ memory.GoAllocator }

// Allocate implements memory.Allocator. The library makes an error of its panic.
func (a *allocator) Allocate(size int) []byte {
	bound(size)
	return a.GoAllocator.Allocate(size)
}

// Reallocate implements memory.Allocator.
func (a *allocator) Reallocate(size int, b []byte) []byte {
	bound(size)
	return a.GoAllocator.Reallocate(size, b)
}

func bound(size int) {
	if size > maxBuffer {
		panic(fmt.Errorf("a column of a record batch has more than %d GiB", maxBuffer>>30))
	}
}

// whole makes an error of a panic, which the library and its arrays have for what no writer makes.
func whole(what string, err *error) {
	if p := recover(); p != nil {
		*err = damaged(what, fmt.Errorf("%v", p))
	}
}

// open reads the schema.
func open(in io.ReaderAt, size int64) (*stream, *ipc.Reader, error) {
	s, err := locate(in, size)
	if err != nil {
		return nil, nil, err
	}
	if err := s.heads(func(*head) bool { return false }); err != nil {
		return nil, nil, damaged("its schema", err)
	}
	r, err := s.batches(io.NewSectionReader(s.in, s.from, s.to-s.from))
	return s, r, err
}

// batches reads messages of the stream, of which the first is its schema.
func (s *stream) batches(messages io.Reader) (*ipc.Reader, error) {
	size := s.to - s.from
	r, err := ipc.NewReader(messages, ipc.WithAllocator(&allocator{}), ipc.WithBodySizeLimit(size), ipc.WithMetadataSizeLimit(size))
	if err != nil {
		return nil, damaged("its schema", err)
	}
	return r, nil
}

// reader is a file or stream that is read.
type reader struct {
	stream  *stream
	places  *places // nil until SeekRow needs them
	in      *ipc.Reader
	columns []*columns.Column // of the source, in its order
	index   []int             // of the file's columns; -1: it lacks the column
	notes   []string

	batch arrow.RecordBatch // that parts are made of
	at    int64             // its next row
	first int64             // number of that in the file
}

// Open implements format.Columnar.
func (Format) Open(src *format.Source, in io.ReaderAt, size int64) (out format.ColumnReader, err error) {
	defer whole("its schema", &err)
	s, batches, err := open(in, size)
	if err != nil {
		return nil, err
	}
	fields := batches.Schema().Fields()
	if n, err := s.count(fields); err != nil {
		return nil, damaged(fmt.Sprintf("the record batch of row %d", n.rows), err)
	}
	r := &reader{stream: s, in: batches}
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.Name
	}
	if r.index, r.notes, err = src.Bind(op, names); err != nil {
		return nil, err
	}
	for i, at := range r.index {
		c, err := columns.New(src, i)
		if err != nil {
			return nil, err
		}
		r.columns = append(r.columns, c)
		if at < 0 {
			continue
		}
		kind, err := kindOf(fields[at])
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "column %q %w, which this version cannot read", names[at], err).WithHint("leave it out of the contract")
		}
		if kind.Type == "" { // it has nulls only
			kind = columns.KindOf(c.Field.Type)
		}
		if err := c.From(op, names[at], kind); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// Notes implements format.ColumnReader.
func (r *reader) Notes() []string { return r.notes }

// Next implements format.ColumnReader.
func (r *reader) Next() (part format.ColumnPart, err error) {
	defer whole(fmt.Sprintf("the record batch of row %d", r.first), &err)
	for r.batch == nil || r.at == r.batch.NumRows() {
		b, err := r.in.Read()
		if errors.Is(err, io.EOF) {
			return nil, io.EOF
		}
		if err != nil {
			return nil, damaged(fmt.Sprintf("the record batch of row %d", r.first), err)
		}
		b.Retain() // the next Read gives it up; it is the garbage collector that frees it
		r.batch, r.at = b, 0
	}
	batch, from := r.batch, r.at
	to := min(from+partRows, batch.NumRows())
	p := &columns.Part{Number: r.first, Count: int(to - from)}
	p.Load = func() (*columns.Rows, error) { return r.load(batch, int(from), int(to), p.Number) }
	r.at, r.first = to, r.first+to-from
	return p, nil
}

// Close implements format.ColumnReader.
func (r *reader) Close() error { return nil }

// load reads the rows [from, to) of a record batch.
func (r *reader) load(batch arrow.RecordBatch, from, to int, number int64) (rows *columns.Rows, err error) {
	defer whole(fmt.Sprintf("the record batch of row %d", number), &err)
	rows = &columns.Rows{Columns: r.columns, Number: number, From: from, Pages: make([][]*columns.Page, len(r.columns))}
	for i, at := range r.index {
		if at < 0 {
			continue
		}
		c, err := cellsOf(batch.Schema().Field(at), batch.Column(at))
		if err != nil {
			return nil, damaged(fmt.Sprintf("column %q", r.columns[i].Name), err)
		}
		page := &columns.Page{From: from, To: to, Values: &columns.Values{}, There: make([]byte, to-from)}
		page.Values.Reset(&r.columns[i].Kind)
		for k := from; k < to; k++ {
			if !c.null(k) {
				page.There[k-from] = 1
				c.appendTo(page.Values, k)
			}
		}
		rows.Pages[i] = []*columns.Page{page}
	}
	return rows, nil
}
