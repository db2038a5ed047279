package runs

import (
	"compress/gzip"
	"context"
	"io"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// WantsLog checks a node's request to store a log. It returns the herd that owns the log and whether the log is
// already stored.
//
// Errors: NotFound if the run or attempt does not exist; Invalid; Unavailable if the cluster cannot store logs yet.
func (m *Manager) WantsLog(ctx context.Context, node string, req *apiv1.StoreLogRequest) (herd string, stored bool, err error) {
	if _, err := lifecycle.ParseStoredLog(req); err != nil {
		return "", false, err
	}
	v, err := m.cfg.Barn.View(ctx, barn.Linearizable) // not a stale read, because the node never retries after a rejection
	if err != nil {
		return "", false, err
	}
	return lifecycle.LogWanted(v, node, req.Key.Run, req.Key.Slice, req.Key.Epoch)
}

// StoreLog records a log whose blob a node has uploaded.
func (m *Manager) StoreLog(ctx context.Context, node string, req *apiv1.StoreLogRequest) error {
	l, err := lifecycle.ParseStoredLog(req)
	if err != nil {
		return err
	}
	return m.propose(ctx, "node:"+node, lifecycle.CmdLog, "", false, lifecycle.LogStorage{Node: node, Run: req.Key.Run, Slice: req.Key.Slice, Epoch: req.Key.Epoch, Log: l}, nil)
}

// storedLog returns the record of an attempt's uploaded log, or nil if it has not been uploaded yet. For an attempt
// that wrote nothing, it returns a log without streams.
func (l *runLog) storedLog(ctx context.Context, epoch uint64) (*lifecycle.StoredLog, error) {
	v, err := l.t.m.localView(ctx)
	if err != nil {
		return nil, err
	}
	stored, ok, err := barn.Get[lifecycle.StoredLog](v, lifecycle.LogKey(l.run, l.slice, epoch))
	if err != nil || ok {
		return &stored, err
	}
	s, _, err := barn.Get[model.SliceState](v, model.SliceKey(l.run, l.slice))
	if err != nil || !s.HasEmptyLog(epoch) {
		return nil, err
	}
	return &stored, nil
}

// read sends an attempt's output starting at offset. It reads from the node while the node is reachable, and
// otherwise from the log that the node uploaded. Both copies use the same offsets, so a read can switch between
// them.
func (l *runLog) read(ctx context.Context, node string, epoch uint64, offset int64, follow bool) (int64, error) {
	send := func(c *apiv1.LogChunk) error {
		return l.send(&apiv1.RunLogChunk{Slice: l.slice, Epoch: epoch, Stream: l.stream, Data: c.Data, Offset: c.Offset})
	}
	stored, err := l.storedLog(ctx, epoch)
	if err != nil {
		return offset, err
	}
	if stored == nil || len(stored.Streams) > 0 && l.t.session(node) != nil {
		var nodeErr error
		offset, nodeErr = l.t.readLog(ctx, node, &apiv1.SliceKey{Run: l.run, Slice: l.slice, Epoch: epoch}, l.stream, offset, follow, send)
		if !errs.IsAny(nodeErr, errs.Unavailable, errs.NotFound) || ctx.Err() != nil {
			return offset, nodeErr
		}
		if stored, err = l.storedLog(ctx, epoch); err != nil {
			return offset, err
		}
		if stored == nil {
			return offset, nodeErr
		}
	}
	return l.t.m.readStored(ctx, stored, l.stream, offset, send)
}

// storedLogChunkSize is the number of bytes of a stored log in one message.
const storedLogChunkSize = 64 << 10

// readStored sends one stream of a stored log starting at offset, and returns the offset reached.
func (m *Manager) readStored(ctx context.Context, stored *lifecycle.StoredLog, stream string, offset int64, send func(*apiv1.LogChunk) error) (int64, error) {
	const op = "read stored log"
	var start int64 // position of the stream in the blob
	var s lifecycle.StoredStream
	for _, s = range stored.Streams {
		if s.Stream == stream {
			break
		}
		start += s.Packed
	}
	end := s.Offset + s.Bytes
	if s.Stream != stream || offset >= end {
		return offset, nil
	}
	blob, err := m.cfg.Blobs.Open(ctx, stored.Digest)
	if err != nil {
		return offset, err
	}
	defer blob.Close()
	corrupt := func(err error) error { return errs.E(errs.Corrupt, op, "%s of %s: %w", stream, stored.Digest, err) }
	if _, err := io.CopyN(io.Discard, blob, start); err != nil {
		return offset, corrupt(err)
	}
	text, err := gzip.NewReader(io.LimitReader(blob, s.Packed))
	if err != nil {
		return offset, corrupt(err)
	}
	offset = max(offset, s.Offset)
	if _, err := io.CopyN(io.Discard, text, offset-s.Offset); err != nil {
		return offset, corrupt(err)
	}
	for offset < end {
		chunk := make([]byte, min(storedLogChunkSize, end-offset)) // a new buffer each time, because the receiver may retain it
		if _, err := io.ReadFull(text, chunk); err != nil {
			return offset, corrupt(err)
		}
		if err := send(&apiv1.LogChunk{Stream: stream, Data: chunk, Offset: offset}); err != nil {
			return offset, err
		}
		offset += int64(len(chunk))
	}
	return offset, nil
}
