// Package events serves EventService, which streams cluster events.
package events

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// Service defines EventService.
func Service() service.Definition {
	return service.Definition{
		Desc: &v1.EventService_ServiceDesc,
		REST: v1.RegisterEventServiceHandler,
		Rules: map[string]service.Rule{
			v1.EventService_Watch_FullMethodName: {Allow: service.AtLeast(service.Viewer), Herd: service.InRequest},
		},
		New: func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
	}
}

// server converts Barn events to API events. An event's content depends only on its Raft entry. Every replica
// therefore produces the same events, and a stream that resumes from a cursor returns the same events as an
// uninterrupted one.
type server struct {
	v1.UnimplementedEventServiceServer
	h     *service.Host
	runs  *runs.Manager
	cache eventCache
}

const (
	sinceNow    = "now"
	sinceOldest = "oldest"
	// heartbeatInterval is how often an idle stream sends its cursor. It is multiplied by the time scale. The
	// caller's authorization and this node's leadership are checked again for each message.
	heartbeatInterval = 2 * time.Second
	// batchDelay is how long a stream waits to collect more events after it has read some. Batching saves CPU time
	// when many streams are open, because most of a stream's cost is in waking up and sending a message.
	batchDelay = 100 * time.Millisecond
)

// Watch implements EventService.
func (s *server) Watch(req *v1.WatchEventsRequest, stream grpc.ServerStreamingServer[v1.WatchEventsResponse]) error {
	ctx := stream.Context()
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	w, err := s.openWatcher(ctx, v, req.GetSince())
	if err != nil {
		return err
	}
	defer s.cache.open()()
	end := v.Cursor() // do not use v below; a long-lived stream would pin that state in memory
	recent, err := s.lastEvents(ctx, req, w, end)
	if err != nil {
		return err
	}
	if err := stream.Send(&v1.WatchEventsResponse{Cursor: w.Cursor().String(), Events: recent}); err != nil {
		return err
	}
	heartbeat := s.h.TimeScale.Apply(heartbeatInterval)
	lastSent := time.Now()
	for {
		evs, err := s.nextEvents(ctx, w, end, req.GetFollow(), heartbeat)
		if errors.Is(err, barn.ErrCompacted) {
			return compactedError(w.Cursor())
		}
		if err != nil {
			return err
		}
		out := &v1.WatchEventsResponse{Cursor: w.Cursor().String()}
		if out.Events, err = s.visibleEvents(ctx, req, evs); err != nil {
			return err
		}
		if len(out.Events) > 0 || time.Since(lastSent) >= heartbeat || !req.GetFollow() {
			if err := stream.Send(out); err != nil {
				return err
			}
			lastSent = time.Now()
		}
		if !req.GetFollow() && !w.Cursor().Before(end) {
			return nil
		}
		if req.GetFollow() && len(evs) > 0 {
			retry.Sleep(ctx, batchDelay)
		}
	}
}

// lastEvents advances w to end and returns the last req.Last events. It does nothing if req.Last is 0. Decoding is
// most of the cost, so it decodes from the end and stops when it has enough events.
func (s *server) lastEvents(ctx context.Context, req *v1.WatchEventsRequest, w *barn.Watcher, end barn.Cursor) ([]*v1.Event, error) {
	limit := int(req.GetLast())
	var batches [][]barn.Event
	for limit > 0 && w.Cursor().Before(end) {
		evs, err := s.nextEvents(ctx, w, end, false, 0)
		if errors.Is(err, barn.ErrCompacted) {
			return nil, compactedError(w.Cursor())
		}
		if err != nil {
			return nil, err
		}
		batches = slices.AppendSeq(batches, slices.Chunk(evs, 256))
	}
	var out []*v1.Event
	for _, batch := range slices.Backward(batches) {
		older, err := s.visibleEvents(ctx, req, batch)
		if err != nil {
			return nil, err
		}
		out = append(older, out...)
		if len(out) >= limit {
			return out[len(out)-limit:], nil
		}
	}
	return out, nil
}

// openWatcher returns a watcher that starts at the position given by since.
func (s *server) openWatcher(ctx context.Context, v barn.View, since string) (*barn.Watcher, error) {
	from := v.Cursor()
	switch since {
	case "", sinceOldest:
		return s.h.Barn.WatchFromOldest(ctx, "/")
	case sinceNow:
	default:
		var err error
		if from, err = barn.ParseCursor(since); err != nil {
			return nil, errs.E(errs.Invalid, "watch events", "invalid cursor %q", since).WithField("since").WithHint("use the cursor of an event, \"now\" or \"oldest\"")
		}
		// A valid cursor is never ahead of the leader's log.
		if from.Index > v.Index() {
			return nil, errs.E(errs.Invalid, "watch events", "cursor %s is ahead of this cluster, which is at index %d", since, v.Index()).WithField("since").
				WithHint("the cursor is from another cluster or from before a restore; start again with \"now\" or \"oldest\"")
		}
	}
	w, err := s.h.Barn.Watch(ctx, "/", from)
	if errors.Is(err, barn.ErrCompacted) {
		return nil, compactedError(from)
	}
	return w, err
}

func compactedError(c barn.Cursor) error {
	return errs.E(errs.Conflict, "watch events", "cannot resume from cursor %s: %w", c, barn.ErrCompacted).WithField("since").
		WithHint("check the current state (runink node list, runink ps --all) and continue with `runink events --follow --since now`; --since oldest starts from the oldest retained event")
}

// nextEvents waits up to timeout for events. If follow is false, it returns the events that are already available.
func (s *server) nextEvents(ctx context.Context, w *barn.Watcher, end barn.Cursor, follow bool, timeout time.Duration) ([]barn.Event, error) {
	if !follow {
		evs, cursor, err := w.Poll()
		if err != nil || len(evs) > 0 || !cursor.Before(end) {
			return evs, err
		}
		timeout = time.Millisecond // A view can show a change shortly before the watcher receives its events, so wait briefly.
	}
	if !s.h.Barn.IsLeader() {
		return nil, errs.E(errs.Unavailable, "watch events", "this control node is no longer the leader").WithHint("try again")
	}
	wctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	evs, _, err := w.Next(wctx)
	if err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		return nil, nil
	}
	return evs, err
}

// visibleEvents converts Barn events to API events, and omits those that the caller did not request or may not see.
func (s *server) visibleEvents(ctx context.Context, req *v1.WatchEventsRequest, evs []barn.Event) ([]*v1.Event, error) {
	if len(evs) == 0 {
		return nil, nil
	}
	v, err := s.h.Barn.View(ctx, barn.Stale) // even a stale view is at least as recent as the events
	if err != nil {
		return nil, err
	}
	all, err := s.cache.convert(v, evs)
	if err != nil {
		return nil, err
	}
	caller := service.CallerOf(ctx)
	viewer, err := site.JobViewerOf(v, caller)
	if err != nil {
		return nil, err
	}
	var out []*v1.Event
	for i, converted := range all {
		if converted == nil {
			continue
		}
		x := converted.redacted
		if caller.Role == service.Operator {
			x = converted.forOperators
		} else if caller.InHerd(x.Herd) && evs[i].Cursor.Index < identity.HerdCreatedIndex(v, x.Herd) {
			continue // the event belongs to a deleted herd with the same name
		}
		if !mayViewEvent(caller, x) || req.GetHerd() != "" && x.Herd != req.GetHerd() || len(req.GetKinds()) > 0 && !slices.Contains(req.GetKinds(), x.Kind) {
			continue
		}
		isPrivate, err := s.concernsPrivateJob(v, viewer, x)
		if err != nil {
			return nil, err
		}
		if !isPrivate {
			out = append(out, x)
		}
	}
	return out, nil
}

// concernsPrivateJob reports whether an event may be about a job that the viewer must not see. That includes all
// deleted runs, whose owners are unknown.
func (s *server) concernsPrivateJob(v barn.View, viewer site.JobViewer, e *v1.Event) (bool, error) {
	if e.Kind != "run" && e.Kind != "slice" || viewer.SeesAll(e.Herd) {
		return false, nil
	}
	run, _, _ := strings.Cut(e.Name, "/")
	isShown, err := s.runs.IsShown(v, run, viewer.SeesRunsOfJobs)
	return !isShown, err
}

// mayViewEvent reports whether the caller may see an event. Operators see all events. An API key sees the events of
// its herd, but needs the admin role to see events about secrets and API keys.
func mayViewEvent(caller service.Caller, e *v1.Event) bool {
	switch {
	case caller.Role == service.Operator:
		return true
	case e.Herd == "" || !caller.InHerd(e.Herd):
		return false
	case e.Kind == "secret" || e.Kind == "apikey":
		return caller.RestrictToHerd(e.Herd).Role == service.Admin
	}
	return true
}
