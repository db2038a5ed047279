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

// Main answers Runink's requests until there are no more, and ends the program.
func Main(c Connector) {
	signal.Ignore(os.Interrupt) // a terminal sends it to all processes of a run, which itself ends this one
	if err := Serve(context.Background(), c, os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "connector:", err)
		os.Exit(1)
	}
}

// Serve is Main with streams of the caller's choice, for tests. It returns nil when in ends.
func Serve(ctx context.Context, c Connector, in io.Reader, out io.Writer) error {
	s := &service{c: c, requests: json.NewDecoder(bufio.NewReader(in)), w: wire.NewWriter(out), files: map[int]*os.File{}}
	w := s.w
	for {
		if s.ended != nil {
			<-s.ended // the request after a publication that was answered early
			s.ended = nil
		}
		var req wire.Request
		if err := s.requests.Decode(&req); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read a request: %w", err)
		}
		result, err := s.answer(ctx, &req)
		if err != nil {
			err = w.End(wire.Failed, failure(err))
		} else {
			err = w.End(wire.Result, result)
		}
		if err != nil {
			return fmt.Errorf("answer a request: %w", err)
		}
		if req.Op == wire.OpStream {
			return nil
		}
	}
}

// service answers the requests of one stream.
type service struct {
	c        Connector
	requests *json.Decoder
	w        *wire.Writer
	files    map[int]*os.File // inherited; a second File of a descriptor would close it when it is collected
	ended    chan struct{}    // closed when the end of a growing part was read; nil: there is none
}

func failure(err error) wire.Failure {
	f := wire.Failure{Message: err.Error()}
	if e, ok := errors.AsType[*Error](err); ok {
		f.Hint, f.Field, f.Permanent = e.Hint, e.Field, e.Permanent
	}
	return f
}

// errCannot refuses an endpoint of the kind that a connector lacks.
func errCannot(what string) error {
	return Invalid("see the connector's documentation for what it does", "this connector does not %s", what)
}

func (s *service) answer(ctx context.Context, req *wire.Request) (any, error) {
	c, w := s.c, s.w
	e, err := decodeEndpoint(req.Endpoint)
	if err != nil {
		return nil, err
	}
	source, reads := c.(Source)
	sink, writes := c.(Sink)
	switch {
	case e.Sink && !writes:
		return nil, errCannot("write: it is for sources only")
	case !e.Sink && !reads:
		return nil, errCannot("read: it is for sinks only")
	}
	switch req.Op {
	case wire.OpPlan:
		facts, err := c.Plan(e)
		switch c.(type) {
		case Resumer, Continuer:
			facts.Resumes = true
		}
		_, facts.Streams = c.(Streamer)
		_, facts.Releases = c.(Releaser)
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
			err = errCannot("know what was read before")
		}
		return l, err
	case wire.OpTypes:
		if t, ok := c.(Typed); ok {
			return t.Types(ctx, e)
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
			return nil, errCannot("read a part of a file")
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
	}
	return nil, fmt.Errorf("%q is no request that this connector knows", req.Op)
}
