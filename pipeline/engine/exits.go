package engine

import (
	"context"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/planner"
)

// An exit is a point where rows leave a stage: an output, or an edge to another slice or stage. Workers fill one
// slot per chunk and exit. commit is called with the slots in chunk order, by one goroutine at a time.
type exit interface {
	slot() slot
	commit(ctx context.Context, s slot) error
}

// slot buffers the output of one chunk for one exit.
type slot interface{ Reset() }

// byteSlot collects encoded records.
type byteSlot struct {
	buf  []byte
	rows int64
}

func (s *byteSlot) Reset() {
	if cap(s.buf) > 2*bufferedPerWorker {
		s.buf = nil
	}
	s.buf, s.rows = s.buf[:0], 0
}

// fileExit is the exit for an output of a bounded run.
type fileExit struct{ *files.PartWriter }

func (x *fileExit) slot() slot { return &byteSlot{} }

func (x *fileExit) commit(_ context.Context, s slot) (err error) {
	b := s.(*byteSlot)
	b.buf, err = x.HandOver(b.buf, b.rows)
	return err
}

// streamExit is the exit for an output of a streaming run.
type streamExit struct{ *streaming.Output }

func (x *streamExit) slot() slot { return &byteSlot{} }

func (x *streamExit) commit(ctx context.Context, s slot) error {
	b := s.(*byteSlot)
	return x.Append(ctx, b.buf, b.rows)
}

// edgeExit is the exit for an edge to another slice or stage.
type edgeExit struct{ e *edge }

func (x *edgeExit) slot() slot { return &exchange.Frames{} }

func (x *edgeExit) commit(ctx context.Context, s slot) error {
	return x.e.outbound.Send(ctx, s.(*exchange.Frames))
}

// encoderOf returns the encoder of a sink, or nil for other outputs.
func (r *Run) encoderOf(b *planner.Block) (files.Encoder, error) {
	if b.Kind != plan.KindSink {
		return nil, nil
	}
	var params map[string]string
	if r.job.Env != nil {
		params = r.job.Env.params
	}
	return files.NewEncoder(b, r.storedFields(b), r.job.Program.format(b.Format), params, r.job.Scratch)
}

// errMissingIO reports a bug in the caller: the Job lacks an input, output or edge that the slice needs.
func errMissingIO(kind, name string) error {
	return errs.E(errs.Invalid, "prepare slice", "no %s for %q", kind, name).WithField(name)
}
