package exchange

import (
	"context"
	"errors"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// Inbound is the reading end of an edge from another slice or from an earlier stage.
type Inbound struct {
	x      *Exchange
	e      *planner.Edge
	codec  vector.Codec
	from   Receiver      // nil for an edge within the slice
	spool  *spool        // nil for an unbounded edge
	client *recordClient // nil if the edge does not support record lookups
}

// Activate records that the reader of a bounded edge has started. From then on, the edge applies backpressure
// instead of spilling to disk.
func (in *Inbound) Activate() { in.spool.activate() }

// Next returns the next data frame of a bounded edge, or io.EOF.
func (in *Inbound) Next(ctx context.Context) ([]byte, error) {
	for {
		f, err := in.spool.Recv(ctx)
		if err != nil {
			return nil, err
		}
		h, err := frame.ParseHeader(f)
		if err != nil {
			return nil, errs.E(errs.Corrupt, "read edge", "%w", err)
		}
		if h.Kind == frame.Data { // skip the End frame of a spooled edge; the spool also returns io.EOF
			return f, nil
		}
	}
}

// SchemaHash returns the hash that the edge's data frames must carry.
func (in *Inbound) SchemaHash() uint64 { return in.x.schemaHash(in.e) }

// receive moves frames from the peer to the spool, and verifies the total row count.
func (in *Inbound) receive(ctx context.Context) error {
	e, s, client := in.e, in.spool, in.client
	corrupt := func(format string, args ...any) *errs.Error {
		return errs.E(errs.Corrupt, "receive edge", "%s to %s: "+format, append([]any{e.From, e.To}, args...)...)
	}
	rows, schema, lookupsActive, sawLast := int64(0), in.SchemaHash(), false, false
	for {
		h, f, err := in.ReceiveFrame(ctx)
		if err != nil {
			return err
		}
		if h.Kind == frame.Data {
			if e.Schema != "" && schema != h.Schema {
				return corrupt("the peer sent a different schema").WithHint("all slices of a run must come from the same bundle")
			}
			rows += int64(h.Rows)
			if !lookupsActive && h.Mark != 0 && client != nil {
				lookupsActive, client.active = true, true
			}
		}
		switch {
		case h.Kind == frame.Data && !lookupsActive && h.Mark == 0:
			err = s.Send(ctx, f)
		case h.Kind == frame.Data && lookupsActive && !sawLast && len(client.queued) < lookupWindow:
			client.queued <- f
		case h.Kind == frame.Records && lookupsActive && client.deliverResponse(h.Seq, f[frame.HeaderSize:]):
		case (h.Kind == frame.End || h.Kind == frame.Last) && h.Mark != rows:
			return corrupt("received %d rows, but %d were sent", rows, h.Mark)
		case h.Kind == frame.Last && lookupsActive && !sawLast:
			sawLast = true
			close(client.queued)
		case h.Kind == frame.End && sawLast:
			close(client.ended)
			return nil
		case h.Kind == frame.End && !lookupsActive:
			return s.Close(ctx)
		case h.Kind == frame.Barrier || h.Kind == frame.Watermark:
			return errs.E(errs.Unimplemented, "receive edge", "%s to %s: unexpected frame kind %d in a bounded run", e.From, e.To, h.Kind)
		default:
			return corrupt("out-of-order frame of kind %d", h.Kind)
		}
		if err != nil {
			return err
		}
	}
}

// ReceiveFrame returns the next frame from the peer, after checking that it is intact and belongs to this run, edge
// and epoch. Other packages call it only for unbounded edges, because Exchange.Start receives the bounded edges.
func (in *Inbound) ReceiveFrame(ctx context.Context) (frame.Header, []byte, error) {
	const op = "receive edge"
	e := in.e
	f, err := in.from.Recv(ctx)
	if errors.Is(err, io.EOF) {
		err = errs.E(errs.Unavailable, op, "%s to %s: the peer closed the edge before the end of the data", e.From, e.To)
	}
	if err != nil {
		return frame.Header{}, nil, err
	}
	h, _, err := frame.Parse(f)
	switch {
	case err != nil:
		err = errs.E(errs.Corrupt, op, "%s to %s: %w", e.From, e.To, err)
	case h.Run != frame.RunHash(in.x.Run) || h.Edge != uint32(e.ID):
		err = errs.E(errs.Denied, op, "%s to %s: the frame belongs to a different run or edge", e.From, e.To)
	case h.Epoch != in.x.Epoch:
		err = errs.E(errs.Fenced, op, "%s to %s: the frame is from epoch %d, but the current epoch is %d", e.From, e.To, h.Epoch, in.x.Epoch)
	}
	return h, f, err
}

// ResetSpool empties an edge within the slice, so that its stages can run again.
func (in *Inbound) ResetSpool() { in.spool.reset() }
