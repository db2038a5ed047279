package runtime

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/operator"
)

// openStream returns the initial state for a slice of a streaming run. member is the slice's index in
// Spec.Members.
func (s *slice) openStream(ctx context.Context, member int, o *connect.Connectors, env *engine.Env) (*streaming.Stream, error) {
	link, slice := s.out.checkpoints[member], s.spec.Slice
	if member > 0 {
		slice = s.spec.Members[member].Slice
	}
	stream := &streaming.Stream{Store: link, Link: link, TimeScale: s.spec.TimeScale, Direct: map[string]*streaming.Publisher{}}
	f, err := link.requestFile(ctx, slicechan.FileRequest{Start: true})
	if err != nil {
		return nil, err
	}
	if err := errors.Join(json.NewDecoder(io.NewSectionReader(f, 0, math.MaxInt64)).Decode(&stream.Start), f.Close()); err != nil {
		return nil, errs.E(errs.Corrupt, "read the last checkpoint", "%w", err)
	}
	planned := s.plan.FindSlice(slice)
	if planned == nil {
		return stream, nil // the engine reports the unknown slice
	}
	for _, name := range planned.Blocks {
		if b := s.plan.Find(name); b.IsStreaming() && b.Flow.AtLeastOnce && b.Connector != nil {
			if stream.Direct[name], err = s.publisher(stream, b, o, env); err != nil {
				return nil, err
			}
		}
	}
	return stream, nil
}

func (s *slice) publisher(stream *streaming.Stream, b *plan.Block, o *connect.Connectors, env *engine.Env) (*streaming.Publisher, error) {
	uri, err := env.URI(b)
	return &streaming.Publisher{Stream: stream, Plan: s.plan, Block: b, URI: uri, Target: o.Target(b), Seal: sync.OnceValues(s.rowSealer), Log: s.log}, err
}

func closeDirect(stream *streaming.Stream) (err error) {
	for _, p := range stream.Direct {
		err = errors.Join(err, p.Close())
	}
	return err
}

// publishStream publishes the rows of each checkpoint to the slice's sinks until the run finishes.
func (s *slice) publishStream(ctx context.Context, o *connect.Connectors, env *engine.Env) (*slicechan.Done, error) {
	b := s.plan.Find(s.spec.Publish)
	if b == nil {
		return nil, errs.E(errs.Internal, "publish", "the plan has no sink %q", s.spec.Publish)
	}
	stream, err := s.openStream(ctx, 0, o, env)
	if err != nil {
		return nil, err
	}
	var group []*streaming.Publisher
	for _, name := range s.plan.SinkGroup(b.Name) {
		p, err := s.publisher(stream, s.plan.Find(name), o, env)
		if err != nil {
			return nil, err
		}
		group = append(group, p)
		if stream.Start.ReleaseOnly { // No rows will arrive, and the sink's table may already have been dropped.
			continue
		}
		// Fail early if the sink would not accept rows. If it is merely unavailable, continue, and try it again when the
		// first rows arrive.
		if err := o.Check(ctx, p.Block, p.URI); err != nil && !errors.Is(err, errs.Unavailable) {
			return nil, &operator.BlockError{Block: name, Err: err}
		}
	}
	p := group[0]
	p.Others = group[1:]
	return &slicechan.Done{}, errors.Join(p.Run(ctx), p.Close())
}
