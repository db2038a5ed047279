package engine

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/frame"
)

// startEdges starts the goroutines of the edges from and to other slices. They end with ctx, and call fail with their errors.
func (r *Run) startEdges(ctx context.Context, wg *sync.WaitGroup, fail func(error)) {
	start := func(do func() error) {
		wg.Go(func() {
			if err := do(); err != nil {
				fail(err)
			}
		})
	}
	in := r.shareMemory()
	for _, e := range r.g.edges {
		if e.from != nil {
			continue
		}
		if e.endless {
			start(func() error { return e.input.receive(ctx) })
			continue
		}
		s := newSpool(r.job.Scratch)
		r.spools[e] = s
		s.Share(in)
		var b *borrower
		if back, ok := r.job.Receive[e.ID].(teller); ok && e.Original {
			b = r.newBorrower(ctx, back)
			r.borrowers[e] = b
			start(func() error { return b.pass(ctx, s) })
		}
		start(func() error { return r.receive(ctx, e, s, b) })
	}
	for _, x := range r.exits {
		if x, ok := x.(*edgeExit); ok && x.lender != nil {
			start(func() error { return r.serve(ctx, x, fail) })
		}
	}
}

// receive moves frames from a peer to the spool, and checks their number of rows. b is nil if the edge cannot be lent.
func (r *Run) receive(ctx context.Context, e *edge, s *spool, b *borrower) error {
	corrupt := func(format string, args ...any) *errs.Error {
		return errs.E(errs.Corrupt, "receive edge", "%s to %s: "+format, append([]any{e.From, e.To}, args...)...)
	}
	rows, schema, lent, last := int64(0), r.schemaHash(e), false, false
	for {
		h, f, err := r.receiveFrame(ctx, e)
		if err != nil {
			return err
		}
		if h.Kind == frame.Data {
			if e.Schema != "" && schema != h.Schema {
				return corrupt("the peer sends another schema").WithHint("the slices of one run must be of one bundle")
			}
			if rows += int64(h.Rows); !lent && h.Mark != 0 && b != nil {
				lent, b.lent = true, true
			}
		}
		switch {
		case h.Kind == frame.Data && !lent && h.Mark == 0:
			err = s.Send(ctx, f)
		case h.Kind == frame.Data && lent && !last && len(b.waiting) < lentWindow:
			b.waiting <- f
		case h.Kind == frame.Records && lent && b.answered(h.Seq, f[frame.HeaderSize:]):
		case (h.Kind == frame.End || h.Kind == frame.Last) && h.Mark != rows:
			return corrupt("%d rows arrived, %d were sent", rows, h.Mark)
		case h.Kind == frame.Last && lent && !last:
			last = true
			close(b.waiting)
		case h.Kind == frame.End && last:
			close(b.ended)
			return nil
		case h.Kind == frame.End && !lent:
			return s.Close(ctx)
		case h.Kind == frame.Barrier || h.Kind == frame.Watermark:
			return errs.E(errs.Unimplemented, "receive edge", "%s to %s: frame kind %d in a bounded run", e.From, e.To, h.Kind)
		default:
			return corrupt("a frame of kind %d is out of order", h.Kind)
		}
		if err != nil {
			return err
		}
	}
}

// receiveFrame returns the next frame of an edge, if it is whole and of this attempt.
func (r *Run) receiveFrame(ctx context.Context, e *edge) (frame.Header, []byte, error) {
	const op = "receive edge"
	f, err := r.job.Receive[e.ID].Recv(ctx)
	if errors.Is(err, io.EOF) {
		err = errs.E(errs.Unavailable, op, "%s to %s: the peer closed before its end", e.From, e.To)
	}
	if err != nil {
		return frame.Header{}, nil, err
	}
	h, _, err := frame.Parse(f)
	switch {
	case err != nil:
		err = errs.E(errs.Corrupt, op, "%s to %s: %w", e.From, e.To, err)
	case h.Run != frame.RunHash(r.job.Run) || h.Edge != uint32(e.ID):
		err = errs.E(errs.Denied, op, "%s to %s: a frame of another run or edge", e.From, e.To)
	case h.Epoch != r.job.Epoch:
		err = errs.E(errs.Fenced, op, "%s to %s: a frame of epoch %d, this is %d", e.From, e.To, h.Epoch, r.job.Epoch)
	}
	return h, f, err
}
