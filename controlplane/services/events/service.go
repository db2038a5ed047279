// Package events serves EventService, which streams what happens in the cluster.
package events

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// Service defines EventService.
func Service() service.Definition {
	return service.Definition{
		Desc: &v1.EventService_ServiceDesc,
		REST: v1.RegisterEventServiceHandler,
		Rules: map[string]service.Rule{
			v1.EventService_Watch_FullMethodName: {Allow: service.AtLeast(service.Viewer), Herd: service.InRequest},
		},
		New: func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
	}
}

// server tells Barn's events in the words of the API. What an event says depends on its
// entry alone, so that every replica says the same, and a stream that goes on from a cursor says
// what it would have said.
type server struct {
	v1.UnimplementedEventServiceServer
	h     *service.Host
	words eventWords
}

const (
	sinceNow    = "now"
	sinceOldest = "oldest"
	// eventPulse is how often a stream without events sends its cursor, before the time
	// scale. With each message the caller is looked at again, and the leadership with each.
	eventPulse = 2 * time.Second
	// eventPause is how long a stream gathers events after it read some: with many streams, most
	// of what each costs is to be woken and to send a message.
	eventPause = 100 * time.Millisecond
)

// Watch implements EventService.
func (s *server) Watch(req *v1.WatchEventsRequest, stream grpc.ServerStreamingServer[v1.WatchEventsResponse]) error {
	ctx := stream.Context()
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	w, err := s.watcher(ctx, v, req.GetSince())
	if err != nil {
		return err
	}
	defer s.words.open()()
	end := v.Cursor() // not v itself below: a stream that lasts would keep that state in memory
	newest, err := s.newest(ctx, req, w, end)
	if err != nil {
		return err
	}
	if err := stream.Send(&v1.WatchEventsResponse{Cursor: w.Cursor().String(), Events: newest}); err != nil {
		return err
	}
	pulse := time.Duration(float64(eventPulse) * s.h.TimeScale)
	sent := time.Now()
	for {
		evs, err := s.next(ctx, w, end, req.GetFollow(), pulse)
		if errors.Is(err, barn.ErrCompacted) {
			return compactedEvents(w.Cursor())
		}
		if err != nil {
			return err
		}
		out := &v1.WatchEventsResponse{Cursor: w.Cursor().String()}
		if out.Events, err = s.tell(ctx, req, evs); err != nil {
			return err
		}
		if len(out.Events) > 0 || time.Since(sent) >= pulse || !req.GetFollow() {
			if err := stream.Send(out); err != nil {
				return err
			}
			sent = time.Now()
		}
		if !req.GetFollow() && !w.Cursor().Before(end) {
			return nil
		}
		if req.GetFollow() && len(evs) > 0 {
			service.Wait(ctx, eventPause)
		}
	}
}

// newest moves w to end and returns the last req.Last events; with 0 it does nothing. It decodes backwards and stops
// when it has enough, because decoding is most of the cost.
func (s *server) newest(ctx context.Context, req *v1.WatchEventsRequest, w *barn.Watcher, end barn.Cursor) ([]*v1.Event, error) {
	limit := int(req.GetLast())
	var batches [][]barn.Event
	for limit > 0 && w.Cursor().Before(end) {
		evs, err := s.next(ctx, w, end, false, 0)
		if errors.Is(err, barn.ErrCompacted) {
			return nil, compactedEvents(w.Cursor())
		}
		if err != nil {
			return nil, err
		}
		batches = slices.AppendSeq(batches, slices.Chunk(evs, 256))
	}
	var out []*v1.Event
	for _, batch := range slices.Backward(batches) {
		older, err := s.tell(ctx, req, batch)
		if err != nil {
			return nil, err
		}
		if out = append(older, out...); len(out) >= limit {
			return out[len(out)-limit:], nil
		}
	}
	return out, nil
}

// watcher begins where the caller says.
func (s *server) watcher(ctx context.Context, v barn.View, since string) (*barn.Watcher, error) {
	from := v.Cursor()
	switch since {
	case "", sinceOldest:
		return s.h.Barn.WatchKept(ctx, "/")
	case sinceNow:
	default:
		var err error
		if from, err = barn.ParseCursor(since); err != nil {
			return nil, errs.E(errs.Invalid, "watch events", "%q is no cursor", since).WithField("since").WithHint("give one that an event has, or now, or oldest")
		}
		// Nobody was told of an entry that the leader does not have.
		if from.Index > v.Index() {
			return nil, errs.E(errs.Invalid, "watch events", "cursor %s is ahead of this cluster, which is at %d", since, v.Index()).WithField("since").
				WithHint("it is of another cluster, or of before a restore: begin again with now or oldest")
		}
	}
	w, err := s.h.Barn.Watch(ctx, "/", from)
	if errors.Is(err, barn.ErrCompacted) {
		return nil, compactedEvents(from)
	}
	return w, err
}

func compactedEvents(c barn.Cursor) error {
	return errs.E(errs.Conflict, "watch events", "what happened after %s is no longer kept: %w", c, barn.ErrCompacted).WithField("since").
		WithHint("look at how things are (runink node list, runink ps --all) and go on with `runink events --follow --since now`; --since oldest begins with what is still kept")
}

// next waits for events, for a pulse at most; without follow it takes what is there.
func (s *server) next(ctx context.Context, w *barn.Watcher, end barn.Cursor, follow bool, pulse time.Duration) ([]barn.Event, error) {
	if !follow {
		evs, at, err := w.Poll()
		if err != nil || len(evs) > 0 || !at.Before(end) {
			return evs, err
		}
		pulse = time.Millisecond // a state is published a moment before its events
	}
	if !s.h.Barn.IsLeader() {
		return nil, errs.E(errs.Unavailable, "watch events", "this control node does not lead any more").WithHint("try again")
	}
	wctx, cancel := context.WithTimeout(ctx, pulse)
	defer cancel()
	evs, _, err := w.Next(wctx)
	if err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		return nil, nil
	}
	return evs, err
}

// tell puts events into words and leaves out what the caller did not ask for, or must not
// see.
func (s *server) tell(ctx context.Context, req *v1.WatchEventsRequest, evs []barn.Event) ([]*v1.Event, error) {
	if len(evs) == 0 {
		return nil, nil
	}
	v, err := s.h.Barn.View(ctx, barn.Stale) // which is not older than its events
	if err != nil {
		return nil, err
	}
	all, err := s.words.of(v, evs)
	if err != nil {
		return nil, err
	}
	p := service.CallerOf(ctx)
	var out []*v1.Event
	for i, said := range all {
		if said == nil {
			continue
		}
		x := said.others
		if p.Role == service.Operator {
			x = said.operator
		} else if p.InHerd(x.Herd) && evs[i].Cursor.Index < identity.HerdMade(v, x.Herd) {
			continue // of a former herd with that name
		}
		if !seesEvent(p, x) || req.GetHerd() != "" && x.Herd != req.GetHerd() || len(req.GetKinds()) > 0 && !slices.Contains(req.GetKinds(), x.Kind) {
			continue
		}
		out = append(out, x)
	}
	return out, nil
}

// seesEvent: operators see everything, an API key what is of its herd, and of the herd's
// secrets and keys only if it may list those.
func seesEvent(p service.Caller, e *v1.Event) bool {
	switch {
	case p.Role == service.Operator:
		return true
	case e.Herd == "" || !p.InHerd(e.Herd):
		return false
	case e.Kind == "secret" || e.Kind == "apikey":
		return p.Choose(e.Herd).Role == service.Admin
	}
	return true
}
