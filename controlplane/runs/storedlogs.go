package runs

import (
	"compress/gzip"
	"context"
	"errors"
	"io"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// WantsLog returns the herd that a log belongs to which a node has to store, and whether it is stored already.
//
// Errors: NotFound (there is nothing to keep it with); Invalid; Unavailable (not yet).
func (m *Manager) WantsLog(ctx context.Context, node string, req *apiv1.StoreLogRequest) (herd string, stored bool, err error) {
	if _, err := lifecycle.StoredLogOf(req); err != nil {
		return "", false, err
	}
	v, err := m.cfg.Barn.View(ctx, barn.Linearizable) // the node takes "no" for the last word
	if err != nil {
		return "", false, err
	}
	if v.StateVersion() < 2 {
		return "", false, errs.E(errs.Unavailable, "store log", "a control node runs a release that stores no logs").WithHint("upgrade every control node")
	}
	return lifecycle.LogWanted(v, node, req.Key.Run, req.Key.Slice, req.Key.Epoch)
}

// StoreLog records a log whose blob a node has uploaded.
func (m *Manager) StoreLog(ctx context.Context, node string, req *apiv1.StoreLogRequest) error {
	l, err := lifecycle.StoredLogOf(req)
	if err != nil {
		return err
	}
	return m.propose(ctx, "node:"+node, lifecycle.CmdLog, "", false, lifecycle.LogStorage{Node: node, Run: req.Key.Run, Slice: req.Key.Slice, Epoch: req.Key.Epoch, Log: l}, nil)
}

// stored finds what is kept of an attempt's log apart from its node; nil: nothing yet. Of an attempt that wrote
// nothing that is a log without streams.
func (l *runLog) stored(ctx context.Context, epoch uint64) (*lifecycle.StoredLog, error) {
	v, err := l.t.m.stale(ctx)
	if err != nil {
		return nil, err
	}
	kept, ok, err := model.Get[lifecycle.StoredLog](v, lifecycle.LogKey(l.run, l.slice, epoch))
	if err != nil || ok {
		return &kept, err
	}
	s, _, err := model.Get[model.SliceState](v, model.SliceKey(l.run, l.slice))
	if err != nil || !s.SilentAt(epoch) {
		return nil, err
	}
	return &kept, nil
}

// read hands on what an attempt wrote from an offset on: by its node while that is there, else from what the node
// stored with the run. The offsets are the same, so a reader may begin with one and go on with the other.
func (l *runLog) read(ctx context.Context, node string, epoch uint64, at int64, follow bool) (int64, error) {
	send := func(c *apiv1.LogChunk) error {
		return l.send(&apiv1.RunLogChunk{Slice: l.slice, Epoch: epoch, Stream: l.stream, Data: c.Data, Offset: c.Offset})
	}
	kept, err := l.stored(ctx, epoch)
	if err != nil {
		return at, err
	}
	if kept == nil || l.t.session(node) != nil {
		var away error
		at, away = l.t.readLog(ctx, node, &apiv1.SliceKey{Run: l.run, Slice: l.slice, Epoch: epoch}, l.stream, at, follow, send)
		if !errors.Is(away, errs.Unavailable) && !errors.Is(away, errs.NotFound) || ctx.Err() != nil {
			return at, away
		}
		if kept, err = l.stored(ctx, epoch); err != nil {
			return at, err
		}
		if kept == nil {
			return at, away
		}
	}
	return l.t.m.readStored(ctx, kept, l.stream, at, send)
}

// storedPiece is how much of a stored log one message carries.
const storedPiece = 64 << 10

// readStored hands on one stream of a stored log from offset on, and returns the offset reached.
func (m *Manager) readStored(ctx context.Context, kept *lifecycle.StoredLog, stream string, offset int64, send func(*apiv1.LogChunk) error) (int64, error) {
	const op = "read stored log"
	var before int64 // in the blob
	var s lifecycle.StoredStream
	for _, s = range kept.Streams {
		if s.Stream == stream {
			break
		}
		before += s.Packed
	}
	end := s.Offset + s.Bytes
	if s.Stream != stream || offset >= end {
		return offset, nil
	}
	blob, err := m.cfg.Blobs.Open(ctx, kept.Digest)
	if err != nil {
		return offset, err
	}
	defer blob.Close()
	broken := func(err error) error { return errs.E(errs.Corrupt, op, "%s of %s: %w", stream, kept.Digest, err) }
	if _, err := io.CopyN(io.Discard, blob, before); err != nil {
		return offset, broken(err)
	}
	text, err := gzip.NewReader(io.LimitReader(blob, s.Packed))
	if err != nil {
		return offset, broken(err)
	}
	offset = max(offset, s.Offset)
	if _, err := io.CopyN(io.Discard, text, offset-s.Offset); err != nil {
		return offset, broken(err)
	}
	for offset < end {
		piece := make([]byte, min(storedPiece, end-offset)) // its own: who gets it may keep it
		if _, err := io.ReadFull(text, piece); err != nil {
			return offset, broken(err)
		}
		if err := send(&apiv1.LogChunk{Stream: stream, Data: piece, Offset: offset}); err != nil {
			return offset, err
		}
		offset += int64(len(piece))
	}
	return offset, nil
}
