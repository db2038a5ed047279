package connector

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"

	"github.com/runink/runink/sdk/connector/wire"
)

// Main serves Runink's requests until standard input is closed. If serving fails, it exits the process with status
// 1.
func Main(c Connector) {
	signal.Ignore(os.Interrupt) // a terminal sends SIGINT to all of a run's processes; the run shuts its connectors down itself
	if err := Serve(context.Background(), c, os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "connector:", err)
		os.Exit(1)
	}
}

// Serve is like Main but uses the given streams, for tests. It returns nil when in reaches EOF.
func Serve(ctx context.Context, c Connector, in io.Reader, out io.Writer) error {
	s := &service{c: c, in: bufio.NewReader(in), w: wire.NewWriter(out), files: map[int]*os.File{}}
	s.requests = json.NewDecoder(s.in)
	w := s.w
	for {
		if s.endRead != nil {
			<-s.endRead // a publication was answered early, so wait for its OpEnd request to be read
			s.endRead = nil
		}
		var req wire.Request
		if err := s.requests.Decode(&req); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read request: %w", err)
		}
		if err := s.readChunks(&req); err != nil {
			return err
		}
		result, err := s.handle(ctx, &req)
		if err != nil {
			err = w.End(wire.Failed, toFailure(err))
		} else {
			err = w.End(wire.Result, result)
		}
		if err != nil {
			return fmt.Errorf("write response: %w", err)
		}
		if req.Op == wire.OpStream {
			return nil
		}
	}
}

// service handles the requests from one input stream.
type service struct {
	c        Connector
	in       io.Reader
	requests *json.Decoder // reads from in
	w        *wire.Writer
	files    map[int]*os.File // cached by descriptor, because a second os.File for a descriptor would close it when finalized
	endRead  chan struct{}    // closed once OpEnd has been read; nil if no part is growing

	chunks    []Chunk // of the current request
	chunkData []byte  // holds their data, and is reused
}

func toFailure(err error) wire.Failure {
	f := wire.Failure{Message: err.Error(), Correctable: errors.Is(err, ErrCorrectable)}
	if e, ok := errors.AsType[*Error](err); ok {
		f.Hint, f.Field = e.Hint, e.Field
		f.Permanent, f.Stale, f.Lost = e.Permanent, e.Stale, e.Lost
	}
	return f
}

// errUnsupported returns the error for an operation that the connector does not implement.
func errUnsupported(operation string) error {
	return Invalid("see the connector's documentation for the supported operations", "this connector does not %s", operation)
}

func (s *service) handle(ctx context.Context, req *wire.Request) (any, error) {
	c, w := s.c, s.w
	e, err := decodeEndpoint(req.Endpoint)
	if err != nil {
		return nil, err
	}
	source, isSource := c.(Source)
	sink, isSink := c.(Sink)
	table, isTable := c.(Tabular)
	switch {
	case e.Sink && !isSink:
		return nil, errUnsupported("support writing: it can only be used as a source")
	case !e.Sink && !isSource:
		return nil, errUnsupported("support reading: it can only be used as a sink")
	}
	switch req.Op {
	case wire.OpPlan:
		facts, err := c.Plan(e)
		facts.Tabular = isTable && !e.Sink
		switch c.(type) {
		case Resumer, Continuer:
			facts.Resumes = true
		}
		_, facts.Streams = c.(Streamer)
		_, facts.Releases = c.(Releaser)
		if _, stages := c.(Stager); !stages || !e.Sink {
			facts.Staging = nil
		}
		return facts, err
	case wire.OpSplits:
		var l Listing
		var err error
		_, l.Ranges = c.(Ranges)
		if req.Position == nil {
			l.Splits, err = source.Splits(ctx, e)
		} else if r, ok := c.(Continuer); ok {
			var next Position
			l.Splits, next, err = r.Continue(ctx, e, Position{*req.Position, req.Note})
			l.Position, l.Note = next.At, next.Note
		} else if r, ok := c.(Resumer); ok {
			l.Splits, l.Position, err = r.Resume(ctx, e, *req.Position)
		} else {
			err = errUnsupported("support incremental reads")
		}
		if err == nil && isTable {
			err = l.addTable(ctx, table, e)
		}
		return l, err
	case wire.OpDeleted:
		var s Split
		if err := json.Unmarshal(req.Split, &s); err != nil {
			return nil, err
		}
		if !isTable || s.File == nil {
			return nil, errUnsupported("support deleted rows")
		}
		deleted, err := table.Deleted(ctx, e, s)
		if err == nil {
			_, err = w.Write(deleted)
		}
		return nil, err
	case wire.OpTypes:
		if t, ok := c.(Typed); ok {
			return t.Types(ctx, e)
		}
		return nil, nil
	case wire.OpRelations:
		if r, ok := c.(Relational); ok {
			return r.Relations(ctx, e)
		}
		return nil, nil
	case wire.OpRead:
		var s Split
		if err := json.Unmarshal(req.Split, &s); err != nil {
			return nil, err
		}
		if req.Range == nil {
			return nil, source.Read(ctx, e, s, w)
		}
		r, ok := c.(Ranges)
		if !ok {
			return nil, errUnsupported("support range reads")
		}
		return nil, r.ReadRange(ctx, e, s, req.Range[0], req.Range[1], w)
	case wire.OpCheck:
		if checker, ok := c.(Checker); ok {
			return nil, checker.Check(ctx, e)
		}
		return nil, nil
	case wire.OpStream:
		return nil, s.stream(ctx, e, req)
	case wire.OpRelease:
		if r, ok := c.(Releaser); ok && req.Stream != nil {
			return nil, r.Release(ctx, e, req.Stream.ID)
		}
		return nil, nil
	case wire.OpPublish:
		return nil, s.publish(ctx, sink, e, req)
	case wire.OpStage, wire.OpCommit, wire.OpAbort:
		return s.handleStaging(ctx, e, req)
	case wire.OpPublishGroup:
		return nil, s.publishGroup(ctx, req.Members)
	}
	return nil, fmt.Errorf("this connector does not support the request %q", req.Op)
}
