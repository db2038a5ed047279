package connect

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

var (
	_ streaming.Feeder   = (*Source)(nil)
	_ streaming.Releaser = (*Source)(nil)
	_ streaming.Sharer   = (*Source)(nil)
	_ streaming.Poller   = (*Source)(nil)
	_ files.Relister     = (*Source)(nil)
)

// Feed implements streaming.Feeder. Each call uses a new connector process.
func (s *Source) Feed(ctx context.Context, from wire.Stream, committed <-chan map[string]string, emit func(wire.PieceHead, []byte) error) (err error) {
	if err := s.stopConnector(); err != nil { // Stop any earlier process. It may have served the compiler, and may still hold a transaction.
		return err
	}
	c := s.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.request(wire.Request{Op: wire.OpStream, Stream: &from}); err != nil {
		return err
	}
	process, requests := c.cmd.Process, c.in
	feeding, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	var grace atomic.Int64
	context.AfterFunc(feeding, func() {
		time.AfterFunc(time.Duration(grace.Load()), func() { _ = process.Kill() }) // The process may have exited already.
	})
	go func() {
		defer close(done)
		forwardCommits(feeding, committed, requests)
	}()
	defer func() {
		stop()
		<-done
		for open := grace.Load() > 0; open; {
			_, _, err := c.out.Piece()
			open = err == nil
		}
		err = errors.Join(err, c.kill())
	}()
	for {
		head, data, err := c.out.Piece()
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, io.EOF):
			if err := c.finish(nil); err != nil {
				return err
			}
			return c.exitError(io.ErrUnexpectedEOF)
		case err != nil:
			return c.exitError(err)
		}
		if head.Awaited {
			grace.Store(int64(exitTimeout))
		}
		if err := emit(head, data); err != nil {
			return err
		}
	}
}

// exitTimeout is how long a connector that has sent an awaited piece may take to act on the final checkpoint.
const exitTimeout = 3 * time.Second

// forwardCommits sends committed positions to a connector until ctx is done, and then closes the connector's input.
func forwardCommits(ctx context.Context, committed <-chan map[string]string, requests io.WriteCloser) {
	defer requests.Close()
	for acks := json.NewEncoder(requests); ctx.Err() == nil || len(committed) > 0; {
		select {
		case positions := <-committed:
			// If the connector has exited, the read loop reports the cause.
			_ = acks.Encode(wire.Request{Op: wire.OpAck, Stream: &wire.Stream{From: positions}})
		case <-ctx.Done():
		}
	}
}

// Share implements streaming.Sharer.
func (s *Source) Share() (json.RawMessage, error) { return s.client.endpoint, s.stopConnector() }

// Release implements streaming.Releaser.
func (s *Source) Release(ctx context.Context, stream string) error {
	return errors.Join(s.client.call(ctx, wire.Request{Op: wire.OpRelease, Stream: &wire.Stream{ID: stream}}, nil), s.stopConnector())
}

// Poll implements streaming.Poller.
func (s *Source) Poll(ctx context.Context, from connector.Position) (connector.Listing, error) {
	if err := s.closePrefetched(); err != nil {
		return connector.Listing{}, err
	}
	l, err := s.client.Resume(ctx, from)
	if err != nil {
		err = errors.Join(err, s.client.Close())
	}
	return l, err
}

// Relist implements files.Relister.
func (s *Source) Relist() {
	s.list.mu.Lock()
	defer s.list.mu.Unlock()
	s.list.known, s.list.active[s] = false, true
}

// ReleaseResources implements files.Relister. The connector process that created the listing holds the snapshot that
// all readers of the source use. No connector process is therefore stopped until the last reader is done.
func (s *Source) ReleaseResources() (err error) {
	l := s.list
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active[s] = false
	if slices.Contains(slices.Collect(maps.Values(l.active)), true) {
		return nil
	}
	for reader := range l.active {
		err = errors.Join(err, reader.stopConnector())
	}
	return err
}

// stopConnector stops the connector process. The next request starts a new one.
func (s *Source) stopConnector() error { return errors.Join(s.closePrefetched(), s.client.Close()) }
