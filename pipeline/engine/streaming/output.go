package streaming

import (
	"bufio"
	"context"
	"errors"
	"io"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/planner"
)

// Output is a sink or dlq of a streaming run. It writes one part for each checkpoint that has rows.
type Output struct {
	s          *Runner
	b          *block
	direct     *Publisher // nil if parts are published only after their checkpoint
	newEncoder func(*planner.Block) (files.Encoder, error)
	enc        files.Encoder     // encoder for the next part; nil for a dlq
	part       *files.PartWriter // nil until the part's first row
	blob       blobWriter
	buffer     *bufio.Writer
	replaces   bool // the current part gets checkpoint.Part.Replaces
}

// AddOutput adds an output. newEncoder returns the encoder for a block, or nil if the block is not a sink.
func (s *Runner) AddOutput(b *planner.Block, newEncoder func(*planner.Block) (files.Encoder, error)) (*Output, error) {
	o := &Output{s: s, b: s.blocks[b.Number], newEncoder: newEncoder, direct: s.Direct[b.Name], blob: blobWriter{store: s.Store}}
	o.buffer, s.outputs = bufio.NewWriterSize(&o.blob, 64<<10), append(s.outputs, o)
	return o, o.prepareEncoder()
}

// prepareEncoder creates the encoder for the next part. The files in an archive are named after their checkpoint.
func (o *Output) prepareEncoder() (err error) {
	b := o.b.Block
	if len(b.Files) > 0 {
		named, planned := *b.Block, *b
		named.URI, planned.Block = plan.NumberedURI(b.URI, o.s.Start.ID, o.s.n+1), &named
		b = &planned
	} else if o.enc != nil {
		return nil
	}
	o.enc, err = o.newEncoder(b)
	return err
}

// Encoder returns the encoder for the current part. It can change between two rounds.
func (o *Output) Encoder() files.Encoder { return o.enc }

// Append adds the given number of encoded records to the current part.
func (o *Output) Append(ctx context.Context, records []byte, rows int64) error {
	if rows == 0 {
		return nil
	}
	if o.part == nil {
		if err := o.open(ctx); err != nil {
			return err
		}
	}
	return o.part.Append(records, rows)
}

func (o *Output) open(ctx context.Context) (err error) {
	o.blob.ctx = ctx
	if o.direct != nil {
		file, err := o.direct.emptyFile(ctx)
		if err != nil {
			return err
		}
		o.buffer.Reset(file)
	}
	o.part, err = files.NewPartWriter(o.b.Block.Block, o.buffer, o.enc, true)
	return err
}

// openEmpty is like open, but creates the blob even if the format writes no bytes without rows.
func (o *Output) openEmpty(ctx context.Context) error {
	if err := o.open(ctx); err != nil {
		return err
	}
	_, err := o.blob.Write(nil)
	return err
}

// finishPart finishes the current part. If the part has rows or is a replacement, the caller must close its blob.
func (o *Output) finishPart(ctx context.Context) (checkpoint.Part, blobFile, error) {
	if o.replaces && o.part == nil {
		if err := o.openEmpty(ctx); err != nil {
			return checkpoint.Part{}, blobFile{}, o.s.blockError(o.b, err)
		}
	}
	x, replaces := o.part, o.replaces
	o.part, o.replaces = nil, false
	if x == nil {
		return checkpoint.Part{}, blobFile{}, o.prepareEncoder()
	}
	if err := errors.Join(x.End(), o.buffer.Flush(), o.prepareEncoder()); err != nil {
		return checkpoint.Part{}, blobFile{}, o.s.blockError(o.b, err)
	}
	blob, written := o.blob.finish(), x.Part()
	return checkpoint.Part{Block: o.b.Name, Blob: blob.Blob, Rows: written.Rows, Header: written.Header, Replaces: replaces}, blob, nil
}

// flushDirect delivers the rows of the last round to a direct (at-least-once) sink.
func (o *Output) flushDirect(ctx context.Context) error {
	x := o.part
	if o.direct == nil || x == nil {
		return nil
	}
	o.part = nil
	if err := errors.Join(x.End(), o.buffer.Flush()); err != nil {
		return o.s.blockError(o.b, err)
	}
	refused, err := o.direct.deliverDirect(ctx, x.Part())
	if err != nil || len(refused.Rows) == 0 {
		return o.s.blockError(o.b, err)
	}
	write := func(w io.Writer) (checkpoint.Count, error) { return o.direct.writeDeadLetters(refused, w) }
	return o.s.blockError(o.b, o.s.engine.HandleRefused(ctx, o.b.Block, int64(len(refused.Rows)), write))
}

func (o *Output) release() (err error) {
	if o.part != nil {
		o.part.Discard()
	}
	if o.blob.file != nil {
		err = o.blob.file.Close()
	}
	return err
}
