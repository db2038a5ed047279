package engine

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk"
)

// streamOutput is the exit of an output of an endless run. It writes a part for each checkpoint that has rows.
type streamOutput struct {
	s      *streaming
	b      *block
	direct *Publisher // nil: parts wait for their checkpoint
	enc    encoder    // of the next part; nil for a dead letter
	part   *fileExit  // nil before its first row
	blob   blobWriter
	buffer *bufio.Writer
}

func (s *streaming) newOutput(b *block) (*streamOutput, error) {
	o := &streamOutput{s: s, b: b, direct: s.Direct[b.Name], blob: blobWriter{store: s.Store}}
	o.buffer, s.outputs = bufio.NewWriterSize(&o.blob, 64<<10), append(s.outputs, o)
	return o, o.begin()
}

// begin makes the encoder of the next part. The files of an archive are named after their checkpoint.
func (o *streamOutput) begin() (err error) {
	b := o.b
	if len(b.Files) > 0 {
		named, planned := *b.Block.Block, *b.Block
		named.URI, planned.Block = plan.NumberedURI(b.URI, o.s.Start.ID, o.s.n+1), &named
		b = &block{Block: &planned}
	} else if o.enc != nil {
		return nil
	}
	o.enc, err = o.s.r.encoderOf(b)
	return err
}

func (o *streamOutput) encoder() encoder { return o.enc }

func (o *streamOutput) slot() slot { return &byteSlot{} }

func (o *streamOutput) commit(ctx context.Context, s slot) error {
	if s.(*byteSlot).rows == 0 {
		return nil
	}
	if o.part == nil {
		if err := o.open(ctx); err != nil {
			return err
		}
	}
	return o.part.commit(ctx, s)
}

func (o *streamOutput) open(ctx context.Context) (err error) {
	if o.blob.ctx = ctx; o.direct != nil {
		file, err := o.direct.emptyFile(ctx)
		if err != nil {
			return err
		}
		o.buffer.Reset(file)
	}
	o.part, err = newFileExit(o.b.Block.Block, o.buffer, o.enc, true)
	return err
}

// cut ends the part. The caller closes the blob of a part with rows.
func (o *streamOutput) cut() (checkpoint.Part, stored, error) {
	x := o.part
	if o.part = nil; x == nil {
		return checkpoint.Part{}, stored{}, o.begin()
	}
	if err := errors.Join(x.end(), o.buffer.Flush(), o.begin()); err != nil {
		return checkpoint.Part{}, stored{}, o.s.r.blockError(o.b, err)
	}
	blob := o.blob.take()
	return checkpoint.Part{Block: o.b.Name, Blob: blob.Blob, Rows: x.rows, Header: x.header}, blob, nil
}

// hand gives a direct sink the rows of the last round.
func (o *streamOutput) hand(ctx context.Context) error {
	x := o.part
	if o.direct == nil || x == nil {
		return nil
	}
	o.part = nil
	if err := errors.Join(x.end(), o.buffer.Flush()); err != nil {
		return o.s.r.blockError(o.b, err)
	}
	refused, err := o.direct.hand(ctx, x.part())
	if err != nil || len(refused.Rows) == 0 {
		return o.s.r.blockError(o.b, err)
	}
	return o.s.r.blockError(o.b, o.refuse(ctx, refused))
}

// refuse counts the rows that a direct sink's system has not taken, and writes them to its dead letter.
func (o *streamOutput) refuse(ctx context.Context, refused *Refusal) error {
	r, rows := o.s.r, int64(len(refused.Rows))
	deltas := make([]delta, len(r.g.blocks))
	deltas[o.b.Number].out, deltas[o.b.Number].rejected[kindIndex(sdk.KindRefused)] = -rows, rows
	defer r.counts.add(deltas, nil, time.Now())
	if o.b.DLQ == "" {
		return nil
	}
	letters := r.g.byName[o.b.DLQ]
	if letters == nil {
		return errs.E(errs.Invalid, "keep refused rows", "%s is in another slice", o.b.DLQ).WithHint("remove @requires and @affinity from it")
	}
	var lines bytes.Buffer
	c, err := o.direct.letters(refused, &lines)
	if err != nil {
		return err
	}
	deltas[letters.Number] = delta{in: rows, out: rows, bytes: c.Bytes}
	return r.exits[letters.exit].commit(ctx, &byteSlot{buf: lines.Bytes(), rows: rows})
}

func (o *streamOutput) release() (err error) {
	if o.part != nil {
		_ = o.part.end() // It waits for what still encodes. The part is of no use.
	}
	if o.blob.file != nil {
		err = o.blob.file.Close()
	}
	return err
}
