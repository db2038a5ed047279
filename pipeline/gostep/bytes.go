package gostep

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

const (
	chunkBytes = 256 << 10 // of the lines that one task decodes, at least
	batchRows  = 512
	// maxLine bounds the memory for a step that writes no line ends.
	maxLine = 16 << 20
)

// piping is a step over bytes. It keeps its input, so that one call sees all rows in their order.
type piping struct {
	operator.Ordering
	owner
	setup *operator.Setup
	fn    func(*sdk.Context, io.Reader, io.Writer) error
}

// Bytes binds a step that reads its rows as JSON lines, and writes JSON lines.
func Bytes(fn func(*sdk.Context, io.Reader, io.Writer) error) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		return &piping{Ordering: operator.Ordering{Fields: s.In(0)}, setup: s, fn: fn}, nil
	}
}

// Use implements operator.Operator.
func (p *piping) Use([]bool) [][]bool { return [][]bool{operator.Every(p.Fields)} }

// Drain implements operator.Holder.
func (p *piping) Drain(ctx context.Context, _ bool) (operator.Results, error) {
	if !p.Begin() {
		return nil, nil
	}
	schema, err := records.NewSchema(p.setup.Out(), nil, true)
	if err != nil {
		return nil, err
	}
	rows, err := p.Sorter.Read(ctx)
	if err != nil {
		return nil, err
	}
	keyed, block := slices.Clone(p.Fields), *p.setup.Block
	for i, key := range block.Step.Fields {
		keyed[i].Name = key
	}
	block.Contract = "its output" // so that a missing value is an error, and not a zero
	r, w := io.Pipe()
	in := &inputLines{rows: rows, json: records.NewWriter(keyed), columns: len(keyed)}
	out := &outputLines{in: in, pipe: r, text: bufio.NewReaderSize(r, chunkBytes), source: format.SourceOf(p.setup.Plan, &block), schema: schema}
	out.unhook = context.AfterFunc(ctx, func() { r.CloseWithError(context.Cause(ctx)) })
	go func() {
		buffered := &lockedWriter{w: bufio.NewWriterSize(w, chunkBytes)}
		err := errors.New("it has ended its goroutine")
		defer func() {
			if v := recover(); v != nil { // its text may quote a row, so only the log gets it
				fmt.Fprintf(os.Stderr, "panic: %v\n\n%s", v, debug.Stack())
				err = errors.New("panic; the log has its text and place")
			}
			w.CloseWithError(failed(err))
		}()
		err = errors.Join(p.fn(p.setup.Ctx, in, buffered), buffered.flush(), in.failure())
	}()
	return out, nil
}

// lockedWriter lets a step write from several goroutines.
type lockedWriter struct {
	mu sync.Mutex
	w  *bufio.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}

func (l *lockedWriter) flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Flush()
}

// inputLines is what the step reads.
type inputLines struct {
	mu      sync.Mutex
	rows    *spill.Reader
	json    *records.Writer
	columns int
	batch   vector.Batch
	text    []byte
	at      int
	err     error
}

func (in *inputLines) Read(p []byte) (int, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.at == len(in.text) && in.err == nil {
		in.text, in.at = in.text[:0], 0
		var piece *spill.Piece
		if piece, in.err = in.rows.Next(batchRows); in.err == nil {
			in.err = piece.Each(&in.batch, batchRows, in.add)
		}
	}
	if in.err != nil {
		return 0, in.err
	}
	n := copy(p, in.text[in.at:])
	in.at += n
	return n, nil
}

func (in *inputLines) add(numbered *vector.Batch) (err error) {
	b := &vector.Batch{Len: numbered.Len, Cols: numbered.Cols[:in.columns]}
	for row := range b.Len {
		if in.text, err = in.json.AppendJSON(in.text, b, row); err != nil {
			return errs.E(errs.Invalid, "", "a row of the input has a value that JSON lacks, such as NaN").WithHint("filter such rows out before the step")
		}
		in.text = append(bytes.TrimSuffix(in.text, []byte("\n")), '\n')
	}
	return nil
}

// failure returns why the input has ended early. json.Decoder.More hides that from a step.
func (in *inputLines) failure() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if errors.Is(in.err, io.EOF) {
		return nil
	}
	return in.err
}

// outputLines are the rows that the step writes.
type outputLines struct {
	in     *inputLines
	pipe   *io.PipeReader
	unhook func() bool
	text   *bufio.Reader
	source *format.Source
	schema *records.Schema
	table  *jsonl.Table
	line   int // how many were read
}

// Next implements operator.Results.
func (o *outputLines) Next() (operator.Task, error) {
	var chunk []byte
	first := o.line
	for whole := true; len(chunk) < chunkBytes || !whole; {
		part, err := o.text.ReadSlice('\n')
		if chunk, whole = append(chunk, part...), err == nil; whole {
			o.line++
		}
		if err == io.EOF && len(chunk) > 0 { // exactly: a step's own error may wrap it
			break
		}
		switch {
		case len(chunk) > chunkBytes+maxLine:
			return nil, errs.E(errs.Invalid, "", "line %d that the step has written is longer than 16 MiB", o.line+1).WithHint("write each row as one line of JSON")
		case err != io.EOF && errors.Is(err, io.EOF): // the engine would take it for the end
			return nil, errs.E(errs.Invalid, "", "%v", err)
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return nil, err
		}
	}
	if o.table == nil {
		var err error
		if o.table, err = jsonl.Open(o.source, format.Head{Data: chunk}); err != nil {
			return nil, err
		}
	}
	d := o.schema.JSON(o.table)
	return func(out operator.Output) error { return emitLines(d, chunk, first, out) }, nil
}

// emitLines passes on the rows of whole lines, behind so many others.
func emitLines(d *records.Decoder, chunk []byte, before int, out operator.Output) error {
	for at, seq := 0, uint64(before); at < len(chunk); seq++ {
		at += d.Decode(chunk[at:], int64(at), batchRows)
		if len(d.Rejects) > 0 {
			r, what := d.Rejects[0], "is no object of JSON"
			if r.Field != "" {
				what = fmt.Sprintf("has no fitting value for column %q", r.Field)
			}
			return errs.E(errs.Invalid, "", "line %d that the step has written %s", before+1+bytes.Count(chunk[:r.Origin.Offset], []byte("\n")), what).
				WithHint("write each row as one line of JSON, with the columns of the step's @contract, or else those of its input")
		}
		out.Made(&d.Rows, seq)
		if err := out.Emit(&d.Rows); err != nil {
			return err
		}
	}
	return nil
}

// Close implements operator.Results. A step that still runs gets errors from its reader and writer.
func (o *outputLines) Close() error {
	o.unhook()
	o.in.mu.Lock()
	defer o.in.mu.Unlock()
	o.in.err = io.ErrClosedPipe
	o.in.rows.Close()
	return o.pipe.Close()
}
