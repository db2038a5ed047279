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
	chunkBytes = 256 << 10 // minimum size of the chunk of lines that one task decodes
	batchRows  = 512
	// maxLine limits memory use if a step never writes a newline.
	maxLine = 16 << 20
)

// bytesStep is a step that reads and writes byte streams. It buffers its entire input, so that a single call sees
// all rows in order.
type bytesStep struct {
	operator.Ordering
	receiver
	setup *operator.Setup
	fn    func(*sdk.Context, io.Reader, io.Writer) error
}

// Bytes binds a step that reads its input as JSON lines and writes its output as JSON lines.
func Bytes(fn func(*sdk.Context, io.Reader, io.Writer) error) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		return &bytesStep{Fields: s.In(0), setup: s, fn: fn}, nil
	}
}

// Use implements operator.Operator.
func (p *bytesStep) Use([]bool) [][]bool { return [][]bool{operator.AllColumns(p.Fields)} }

// Drain implements operator.Holder.
func (p *bytesStep) Drain(ctx context.Context, _ bool) (operator.Results, error) {
	if !p.BeginDrain() {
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
	jsonFields, block := slices.Clone(p.Fields), *p.setup.Block
	for i, key := range block.Step.Fields {
		jsonFields[i].Name = key
	}
	block.Contract = "its output" // with a contract set, a missing value is an error instead of a zero value
	r, w := io.Pipe()
	in := &inputLines{rows: rows, json: records.NewWriter(jsonFields), columns: len(jsonFields)}
	out := &outputLines{in: in, pipe: r, text: bufio.NewReaderSize(r, chunkBytes), source: format.SourceOf(p.setup.Plan, &block), schema: schema}
	out.stopWatching = context.AfterFunc(ctx, func() { r.CloseWithError(context.Cause(ctx)) })
	go func() {
		buffered := &lockedWriter{w: bufio.NewWriterSize(w, chunkBytes)}
		err := errors.New("the step's goroutine exited without returning")
		defer func() {
			if v := recover(); v != nil { // the panic message may quote a row, so it goes only to the log
				fmt.Fprintf(os.Stderr, "panic: %v\n\n%s", v, debug.Stack())
				err = errors.New("the step panicked; see the log for the message and stack trace")
			}
			w.CloseWithError(runError(err))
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

// inputLines is the io.Reader from which the step reads its rows as JSON lines.
type inputLines struct {
	mu      sync.Mutex
	rows    *spill.Reader
	json    *records.Writer
	columns int
	batch   vector.Batch
	text    []byte
	offset  int
	err     error
}

func (in *inputLines) Read(p []byte) (int, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.offset == len(in.text) && in.err == nil {
		in.text, in.offset = in.text[:0], 0
		var chunk spill.Chunk
		if chunk, in.err = in.rows.Next(batchRows); in.err == nil {
			in.err = chunk.Each(&in.batch, batchRows, in.add)
		}
	}
	if in.err != nil {
		return 0, in.err
	}
	n := copy(p, in.text[in.offset:])
	in.offset += n
	return n, nil
}

func (in *inputLines) add(numbered *vector.Batch) (err error) {
	b := &vector.Batch{Len: numbered.Len, Cols: numbered.Cols[:in.columns]}
	for row := range b.Len {
		if in.text, err = in.json.AppendJSON(in.text, b, row); err != nil {
			return errs.E(errs.Invalid, "", "an input row has a value that JSON cannot represent, such as NaN").WithHint("filter such rows out before the step")
		}
		in.text = append(bytes.TrimSuffix(in.text, []byte("\n")), '\n')
	}
	return nil
}

// failure returns the error that ended the input early, if any. json.Decoder.More hides such an error from the step.
func (in *inputLines) failure() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if errors.Is(in.err, io.EOF) {
		return nil
	}
	return in.err
}

// outputLines decodes the JSON lines that the step writes into rows.
type outputLines struct {
	in           *inputLines
	pipe         *io.PipeReader
	stopWatching func() bool
	text         *bufio.Reader
	source       *format.Source
	schema       *records.Schema
	table        *jsonl.Table
	line         int // number of lines read so far
}

// Next implements operator.Results.
func (o *outputLines) Next() (operator.Task, error) {
	var chunk []byte
	first := o.line
	for atLineEnd := true; len(chunk) < chunkBytes || !atLineEnd; {
		part, err := o.text.ReadSlice('\n')
		chunk, atLineEnd = append(chunk, part...), err == nil
		if atLineEnd {
			o.line++
		}
		if err == io.EOF && len(chunk) > 0 { // not errors.Is, because the step's own error may wrap io.EOF
			break
		}
		switch {
		case len(chunk) > chunkBytes+maxLine:
			return nil, errs.E(errs.Invalid, "", "line %d of the step's output is longer than 16 MiB", o.line+1).WithHint("write each row as one line of JSON")
		case err != io.EOF && errors.Is(err, io.EOF): // do not wrap, or the engine would treat it as the end of the output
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

// emitLines decodes a chunk of complete lines and emits their rows. linesBefore is the number of lines that precede
// the chunk.
func emitLines(d *records.Decoder, chunk []byte, linesBefore int, out operator.Output) error {
	for offset, seq := 0, uint64(linesBefore); offset < len(chunk); seq++ {
		offset += d.Decode(chunk[offset:], int64(offset), batchRows)
		if len(d.Rejects) > 0 {
			r, problem := d.Rejects[0], "is not a JSON object"
			if r.Field != "" {
				problem = fmt.Sprintf("has a missing or invalid value for column %q", r.Field)
			}
			return errs.E(errs.Invalid, "", "line %d of the step's output %s", linesBefore+1+bytes.Count(chunk[:r.Origin.Offset], []byte("\n")), problem).
				WithHint("write each row as one line of JSON, with the columns of the step's @contract, or the input columns if it has none")
		}
		out.SetOrigins(&d.Rows, seq)
		if err := out.Emit(&d.Rows); err != nil {
			return err
		}
	}
	return nil
}

// Close implements operator.Results. If the step is still running, its reader and writer return errors from then on.
func (o *outputLines) Close() error {
	o.stopWatching()
	o.in.mu.Lock()
	defer o.in.mu.Unlock()
	o.in.err = io.ErrClosedPipe
	o.in.rows.Close()
	return o.pipe.Close()
}
