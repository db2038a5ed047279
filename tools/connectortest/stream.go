package connectortest

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Stream is a streaming source that a test reads the way the engine does. The connector blocks while the test is not
// reading.
type Stream struct {
	// Splits is the most recently announced list of splits, and Positions holds the latest position of each split.
	Splits    []string
	Positions map[string]string

	t        *testing.T
	requests *io.PipeWriter
	frames   *io.PipeReader
	response *wire.Reader
	ended    chan struct{}
}

// streamTimeout limits how long a test may read one stream, so that a test does not wait forever for data that never
// arrives.
const streamTimeout = 2 * time.Minute

// Follow starts a stream, which is closed when the test ends.
func Follow(t *testing.T, c connector.Streamer, e connector.Endpoint, from wire.Stream) *Stream {
	t.Helper()
	e.Follow = true
	endpoint, err := json.Marshal(e)
	if err != nil {
		t.Fatal(err)
	}
	in, requests := io.Pipe()
	frames, out := io.Pipe()
	s := &Stream{Positions: map[string]string{}, t: t, requests: requests, frames: frames, response: wire.NewReader(frames), ended: make(chan struct{})}
	maps.Copy(s.Positions, from.From)
	go func() {
		defer close(s.ended)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), streamTimeout)
		defer cancel()
		out.CloseWithError(connector.Serve(ctx, c, in, out))
	}()
	t.Cleanup(s.Close)
	s.send(wire.Request{Op: wire.OpStream, Endpoint: endpoint, Stream: &from})
	return s
}

func (s *Stream) send(r wire.Request) {
	s.t.Helper()
	if err := json.NewEncoder(s.requests).Encode(r); err != nil {
		s.t.Fatal(err)
	}
}

// Close closes the stream and waits for the connector to return.
func (s *Stream) Close() {
	if err := errors.Join(s.requests.Close(), s.frames.Close()); err != nil {
		s.t.Error(err)
	}
	<-s.ended
}

// Commit notifies the connector that Positions have been committed.
func (s *Stream) Commit() {
	s.t.Helper()
	s.send(wire.Request{Op: wire.OpAck, Stream: &wire.Stream{From: s.Positions}})
}

// frame returns the next frame or the connector's error.
func (s *Stream) frame() (wire.PieceHead, []byte, *connector.Error) {
	s.t.Helper()
	head, data, err := s.response.Piece()
	if errors.Is(err, io.EOF) {
		f, err := s.response.End(nil)
		if f == nil || err != nil {
			s.t.Fatalf("the stream ended without reporting a failure: %v", err)
		}
		return head, nil, &connector.Error{Err: errors.New(f.Message), Hint: f.Hint, Field: f.Field, Permanent: f.Permanent}
	}
	if err != nil {
		s.t.Fatal(err)
	}
	if head.Sections == nil && len(data) > 0 && data[len(data)-1] != '\n' {
		s.t.Fatalf("chunk ends in the middle of a line: %q", data)
	}
	if head.Splits != nil {
		s.Splits = *head.Splits
	} else if head.Position != "" {
		s.Positions[head.Split] = head.Position
	}
	return head, data, nil
}

// Next returns the next frame, which is either a data chunk or a list of splits.
func (s *Stream) Next() (wire.PieceHead, string) {
	s.t.Helper()
	head, data, failure := s.frame()
	if failure != nil {
		s.t.Fatalf("the stream failed: %v", failure)
	}
	return head, string(data)
}

// Rows reads at least n rows and stops at the next frame that carries a position.
func (s *Stream) Rows(n int) string {
	s.t.Helper()
	var rows strings.Builder
	for {
		head, data := s.Next()
		rows.WriteString(data)
		if n -= strings.Count(data, "\n"); n <= 0 && head.Position != "" {
			return rows.String()
		}
	}
}

// ToEnd reads until every split has reached its end.
func (s *Stream) ToEnd() string {
	s.t.Helper()
	var rows strings.Builder
	for atEnd := map[string]bool{}; len(atEnd) == 0 || len(atEnd) < len(s.Splits); {
		head, data := s.Next()
		rows.WriteString(data)
		if head.AtEnd {
			atEnd[head.Split] = true
		} else {
			delete(atEnd, head.Split)
		}
	}
	return rows.String()
}

// Failure reads until the stream fails.
func (s *Stream) Failure() *connector.Error {
	s.t.Helper()
	for {
		if _, _, failure := s.frame(); failure != nil {
			return failure
		}
	}
}
