package parquet

import (
	"errors"
	"io"
	"runtime/debug"
	"sync"

	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/parallel"
)

const writeOp = "write Parquet file"

// fileWriter writes a Parquet file. Borrow only assigns rows to row groups. Full row groups are encoded
// concurrently and written in order. The output bytes depend only on the rows and on the calls to Flush.
type fileWriter struct {
	w      io.Writer
	index  io.Writer // set for a segment, which has neither magic bytes nor a footer
	fields []field
	footer footer
	size   int64 // bytes written
	err    error // the first error, after which nothing more is written

	copies   *[]byte // the block to which Write copies; may be nil
	filling  *rowGroup
	encoding []*rowGroup // row groups that are being encoded, oldest first
	free     []*rowGroup
}

// Create implements format.Columnar.
func (f Format) Create(w io.Writer, fields []plan.Field) (format.ColumnWriter, error) {
	return f.newWriter(w, fields), nil
}

func (f Format) newWriter(w io.Writer, fields []plan.Field) *fileWriter {
	return &fileWriter{w: w, footer: footer{sink: f.sink}, fields: fieldsOf(fields)}
}

// copyBlockBytes is the size of the blocks to which Write copies rows.
const copyBlockBytes = 1 << 20

var idleCopyBlocks = sync.Pool{New: func() any { return new(make([]byte, 0, copyBlockBytes)) }}

// Write implements format.ColumnWriter.
func (w *fileWriter) Write(body []byte, rows int) error {
	if w.copies != nil && len(*w.copies)+len(body) > cap(*w.copies) {
		w.releaseCopies()
	}
	if w.copies == nil {
		w.copies = idleCopyBlocks.Get().(*[]byte)
	}
	start := len(*w.copies)
	*w.copies = append(*w.copies, body...)
	return w.Borrow((*w.copies)[start:], rows)
}

func (w *fileWriter) releaseCopies() {
	block := w.copies
	if block == nil {
		return
	}
	w.copies = nil
	if cap(*block) > copyBlockBytes { // It has grown for a single large body.
		return
	}
	w.AfterUse(func() {
		*block = (*block)[:0]
		idleCopyBlocks.Put(block)
	})
}

var _ format.Borrower = (*fileWriter)(nil)

// Borrow implements format.Borrower.
func (w *fileWriter) Borrow(body []byte, rows int) error {
	var columns []columnBytes // only for a body that several groups share
	for from := 0; from < rows && w.err == nil; {
		if w.filling == nil {
			w.filling = w.emptyGroup()
		}
		to, size := rows, len(body)
		if from > 0 || !w.filling.hasRoomFor(body, rows) {
			if from == 0 {
				columns = make([]columnBytes, len(w.fields))
				if err := splitColumns(columns, body, rows, w.fields); err != nil {
					return w.fail(err)
				}
			}
			to, size = w.filling.rowsThatFit(columns, from, rows, w.fields)
		}
		w.filling.add(body, rows, from, to, size)
		from = to
		if w.filling.full() {
			w.startEncoding()
		}
	}
	return w.err
}

// AfterUse implements format.Borrower.
func (w *fileWriter) AfterUse(release func()) {
	switch {
	case w.filling != nil:
		w.filling.releases = append(w.filling.releases, release)
	case len(w.encoding) > 0:
		newest := w.encoding[len(w.encoding)-1]
		newest.releases = append(newest.releases, release)
	default:
		release()
	}
}

func (w *fileWriter) emptyGroup() *rowGroup {
	if len(w.free) == 0 {
		return newRowGroup()
	}
	g := w.free[len(w.free)-1]
	w.free = w.free[:len(w.free)-1]
	return g
}

// maxBackgroundGroups returns how many row groups may be encoded while the next one is being filled. The limit is
// one per CPU, provided that all groups fit in a quarter of the process's memory limit. A row group with its pages
// and encoder takes up to twice groupBytes.
func maxBackgroundGroups() int {
	return int(max(0, min(int64(parallel.Workers()), debug.SetMemoryLimit(-1)/4/(2*groupBytes)-1)))
}

// startEncoding starts encoding the row group that was being filled.
func (w *fileWriter) startEncoding() {
	g := w.filling
	w.filling, w.encoding = nil, append(w.encoding, g)
	g.done = parallel.Go(func() error { return g.encode(w.fields) })
	for limit := maxBackgroundGroups(); len(w.encoding) > limit; {
		w.writeOldest()
	}
}

// writeOldest waits until the oldest row group is encoded and writes it.
func (w *fileWriter) writeOldest() {
	g := w.encoding[0]
	w.encoding = append(w.encoding[:0], w.encoding[1:]...)
	if w.fail(g.done.Wait()) == nil {
		w.writeGroup(g.chunks, g.rows, g.pages)
	}
	g.reset()
	w.free = append(w.free, g)
}

// writeGroup writes a row group. The offsets in chunks are relative to the start of pages.
func (w *fileWriter) writeGroup(chunks []pqformat.ColumnChunk, rows int, pages []byte) {
	var offset int64
	if w.index == nil {
		w.writeMagicOnce()
		offset = w.size
	}
	if w.fail(w.footer.add(chunks, rows, offset)) == nil {
		w.write(pages)
	}
	if w.index != nil && w.err == nil {
		_, err := w.index.Write(w.footer.groups)
		w.footer.groups, w.err = w.footer.groups[:0], writeError(err)
	}
}

func (w *fileWriter) writeMagicOnce() {
	if w.size == 0 {
		w.write([]byte(Magic))
	}
}

func (w *fileWriter) write(b []byte) {
	if w.err != nil {
		return
	}
	n, err := w.w.Write(b)
	w.size += int64(n)
	w.err = writeError(err)
}

// fail records err if it is the first error, and returns the first error.
func (w *fileWriter) fail(err error) error {
	if w.err == nil {
		w.err = writeError(err)
	}
	return w.err
}

// Flush implements format.ColumnWriter. It also releases the buffers to save memory, because a sink can have
// thousands of files open.
func (w *fileWriter) Flush() error {
	w.releaseCopies()
	if w.filling != nil {
		w.startEncoding()
	}
	for len(w.encoding) > 0 {
		w.writeOldest()
	}
	for _, g := range w.free {
		idleGroups.Put(g)
	}
	w.encoding, w.free = nil, nil
	return w.err
}

// Close implements format.ColumnWriter.
func (w *fileWriter) Close() error {
	if err := w.Flush(); err != nil || w.index != nil {
		return err
	}
	trailer, err := w.footer.encode(w.fields)
	if err != nil {
		return w.fail(err)
	}
	w.writeMagicOnce()
	w.write(trailer)
	return w.err
}

// writeError wraps err as an internal error, unless it is already an *errs.Error, such as an error from the output
// file.
func writeError(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	return errs.E(errs.Internal, writeOp, "%w", err)
}
