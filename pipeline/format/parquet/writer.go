package parquet

import (
	"errors"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

const writeOp = "write Parquet file"

// fileWriter writes a file. Write only copies rows into a row group. Full row groups are encoded at the
// same time and written in order. The bytes of the file depend on the rows and on calls of Flush only.
type fileWriter struct {
	w      io.Writer
	fields []field
	footer footer
	size   int64 // bytes written
	err    error // the first failure, after which nothing is written

	given   []columnBytes // the columns of the call of Write
	filling *rowGroup
	busy    []*rowGroup // are encoded; the oldest is first
	free    []*rowGroup
}

// Create implements format.Columnar.
func (Format) Create(w io.Writer, fields []plan.Field) (format.ColumnWriter, error) {
	return &fileWriter{w: w, fields: fieldsOf(fields), given: make([]columnBytes, len(fields))}, nil
}

// Write implements format.ColumnWriter.
func (w *fileWriter) Write(body []byte, rows int) error {
	if w.err != nil {
		return w.err
	}
	if err := split(w.given, body, rows, w.fields); err != nil {
		return w.fail(err)
	}
	for rows > 0 && w.err == nil {
		if w.filling == nil {
			w.filling = w.emptyGroup()
		}
		rows -= w.filling.take(w.given, rows, w.fields)
		if w.filling.full() {
			w.encode()
		}
	}
	clear(w.given)
	return w.err
}

func (w *fileWriter) emptyGroup() *rowGroup {
	if len(w.free) == 0 {
		return newRowGroup(len(w.fields))
	}
	g := w.free[len(w.free)-1]
	w.free = w.free[:len(w.free)-1]
	return g
}

// background is how many row groups are encoded while the next one is filled: one for each processor, as far as all
// fit into a quarter of the memory of the process. A row group with its pages and its encoder takes up to twice groupBytes.
func background() int {
	return int(max(0, min(int64(runtime.GOMAXPROCS(0)), debug.SetMemoryLimit(-1)/4/(2*groupBytes)-1)))
}

// encode begins to encode the row group that was filled.
func (w *fileWriter) encode() {
	g := w.filling
	w.filling, w.busy = nil, append(w.busy, g)
	go func() { g.done <- g.encode(w.fields) }()
	for most := background(); len(w.busy) > most; {
		w.commit()
	}
}

// commit waits for the oldest row group and writes it.
func (w *fileWriter) commit() {
	g := w.busy[0]
	w.busy = append(w.busy[:0], w.busy[1:]...)
	if w.fail(<-g.done) == nil {
		w.begin()
		if w.fail(w.footer.add(g.chunks, g.rows, w.size)) == nil {
			w.write(g.pages)
		}
	}
	g.reset()
	w.free = append(w.free, g)
}

func (w *fileWriter) begin() {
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

// fail records a failure, if err is one, and returns the first.
func (w *fileWriter) fail(err error) error {
	if w.err == nil {
		w.err = writeError(err)
	}
	return w.err
}

// Flush implements format.ColumnWriter. It gives the buffers back, because a sink can have thousands of open files.
func (w *fileWriter) Flush() error {
	if w.filling != nil {
		w.encode()
	}
	for len(w.busy) > 0 {
		w.commit()
	}
	w.busy, w.free = nil, nil
	return w.err
}

// Close implements format.ColumnWriter.
func (w *fileWriter) Close() error {
	if err := w.Flush(); err != nil {
		return err
	}
	end, err := w.footer.encode(w.fields)
	if err != nil {
		return w.fail(err)
	}
	w.begin()
	w.write(end)
	return w.err
}

// writeError keeps the error of the file that is written to.
func writeError(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	return errs.E(errs.Internal, writeOp, "%w", err)
}
