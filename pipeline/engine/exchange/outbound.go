package exchange

import (
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// Frames collects the frames for a typed edge, or the dead letter lines for an edge of rejected rows.
type Frames struct {
	frames [][]byte
	lines  [][]byte
	rows   int64
}

// Add adds a frame with the given number of rows.
func (s *Frames) Add(f []byte, rows int) {
	s.frames = append(s.frames, f)
	s.rows += int64(rows)
}

// AddDeadLetter adds the line of one rejected row.
func (s *Frames) AddDeadLetter(line []byte) {
	s.lines = append(s.lines, line)
	s.rows++
}

// Reset empties s for the next chunk.
func (s *Frames) Reset() {
	clear(s.frames) // the sender owns them now
	clear(s.lines)
	s.frames, s.lines, s.rows = s.frames[:0], s.lines[:0], 0
}

// Outbound sends frames to another slice or to a spool.
type Outbound struct {
	x       *Exchange
	e       *planner.Edge
	spooled bool // the edge connects two stages of this slice
	to      Sender
	codec   vector.Codec
	hash    uint64 // schema hash
	base    frame.Header
	rows    atomic.Int64

	layouts      *files.LayoutTable // nil if frames carry no layouts
	recordServer *recordServer      // nil if the peer cannot request records
}

// Encode encodes a batch as a frame. The rows must be loaded and in the edge's schema. Workers call it concurrently.
func (o *Outbound) Encode(b *vector.Batch, buf *Buffers) ([]byte, error) {
	offsets, originals := &buf.outgoing[0], &buf.outgoing[1]
	h, from := o.base, *b.From
	h.Kind, h.Schema, h.Seq, h.Split, h.Rows = frame.Data, o.hash, from.Seq, uint32(o.x.blockNumber[from.Source])<<16|uint32(from.Split)&0xffff, uint32(b.Len)
	h.Flags = frame.HasOrigins
	if !o.e.NeedsOriginal || !o.spooled && o.recordServer == nil {
		from.Store = 0
	}
	h.Mark = int64(from.Store)
	rows := vector.Batch{Len: b.Len, From: &from, Index: b.Index}
	if err := rows.Detach(offsets, originals, o.e.NeedsOriginal); err != nil {
		return nil, err
	}
	raw := o.e.NeedsOriginal && (!o.spooled && from.Store == 0 || len(originals.Data) > 0)
	if raw {
		h.Flags |= frame.HasRaw
	}
	if from.Marks != nil {
		h.Flags |= frame.HasMarks
	}
	if from.Retracts {
		h.Flags |= frame.Retracts
	}
	var fileNames []byte
	if names := o.x.sentNames(); names != nil && !o.spooled {
		if fileNames = encodeFileNames(names, from.Source, offsets.N); fileNames != nil {
			h.Flags |= frame.HasFiles
		}
	}
	size := frame.HeaderSize + len(fileNames) + b.Len*12*(len(o.codec)+1) + len(originals.Data)
	size += 8 * len(offsets.Hi)
	for _, v := range b.Cols {
		if v != nil {
			size += v.TextSize(nil)
		}
	}
	f := append(frame.Append(make([]byte, 0, size), h), fileNames...)
	f = vector.AppendColumn(o.codec.Append(f, b), offsets, o.x.offsetType(h))
	if raw {
		f = vector.AppendColumn(f, originals, vector.Type{Kind: vector.Text})
		if o.layouts != nil {
			f = appendLayouts(o.layouts, f, from.Source, offsets.N)
		}
	}
	for row := 0; row < b.Len && from.Marks != nil; row++ {
		f = binary.LittleEndian.AppendUint64(f, uint64(b.Mark(row)))
	}
	return f, frame.Seal(f, 0)
}

// Send sends the output of one chunk. Only one goroutine may call it at a time.
func (o *Outbound) Send(ctx context.Context, frames *Frames) error {
	for _, f := range frames.frames {
		if o.recordServer != nil {
			if err := o.recordServer.admit(ctx, f); err != nil {
				return err
			}
		}
		if err := o.to.Send(ctx, f); err != nil {
			return err
		}
	}
	o.rows.Add(frames.rows)
	if len(frames.lines) == 0 {
		return nil
	}
	h := o.base
	h.Kind, h.Rows = frame.Data, uint32(len(frames.lines))
	f := frame.Append(nil, h)
	for _, l := range frames.lines {
		f = frame.AppendU32(f, uint32(len(l)))
	}
	f = append(f, slices.Concat(frames.lines...)...)
	if err := frame.Seal(f, 0); err != nil {
		return err
	}
	return o.to.Send(ctx, f)
}

// End tells the peer that no more rows follow.
func (o *Outbound) End(ctx context.Context) error {
	if o.recordServer != nil && o.recordServer.active {
		return o.sendEndMarker(ctx, frame.Last)
	}
	return o.Close(ctx)
}

// Close tells the peer that no more frames follow, and waits until it has received all of them.
func (o *Outbound) Close(ctx context.Context) error {
	if err := o.sendEndMarker(ctx, frame.End); err != nil {
		return err
	}
	return o.to.Close(ctx)
}

func (o *Outbound) sendEndMarker(ctx context.Context, kind frame.Kind) error {
	return o.SendControl(ctx, kind, o.rows.Load(), 0)
}

// SendControl sends a frame that carries no rows, such as a barrier or a watermark.
func (o *Outbound) SendControl(ctx context.Context, kind frame.Kind, mark int64, flags uint64) error {
	h := o.base
	h.Kind, h.Mark, h.Seq = kind, mark, flags
	f := frame.Append(nil, h)
	if err := frame.Seal(f, 0); err != nil {
		return err
	}
	return o.to.Send(ctx, f)
}
