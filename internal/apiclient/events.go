package apiclient

import (
	"context"
	"errors"
	"io"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// eventRetryTimeout limits how long Events looks for a control node to resume from, before applying TimeScale. It
// allows for an election or a restart of all control nodes.
const eventRetryTimeout = 2 * time.Minute

// Events streams the cluster's events and calls handle for each, in order and exactly once. After a leader change or
// restart, it resumes after the last event that handle accepted. It returns the cursor from which to continue, which
// is empty if no control node ever responded.
//
// Errors: Timeout if ctx is done; any error from handle; Conflict and Invalid from the API (see EventService);
// Unavailable if no control node responds for two minutes.
func (c *Client) Events(ctx context.Context, req *v1.WatchEventsRequest, handle func(*v1.Event) error) (cursor string, err error) {
	q := &v1.WatchEventsRequest{Since: req.GetSince(), Follow: req.GetFollow(), Herd: req.GetHerd(), Kinds: req.GetKinds(), Last: req.GetLast()}
	var silentSince time.Time // start of the current period without a response
	for {
		answered, err := c.eventStream(ctx, q, &cursor, handle)
		handlerErr, fromHandler := errors.AsType[*handlerError](err)
		switch {
		case fromHandler:
			return cursor, handlerErr.err
		case ctx.Err() != nil:
			return cursor, errs.E(errs.Timeout, "follow events", "%w", context.Cause(ctx))
		case err == nil && !q.Follow:
			return cursor, nil
		case err != nil && !errs.IsTransient(err):
			return cursor, err
		}
		if answered || silentSince.IsZero() {
			silentSince = time.Now()
		} else if time.Since(silentSince) > c.cfg.TimeScale.Apply(eventRetryTimeout) {
			return cursor, err
		}
		select {
		case <-time.After(c.cfg.TimeScale.Apply(200 * time.Millisecond)):
		case <-ctx.Done():
		}
	}
}

// eventStream reads one stream until it ends, keeping q and cursor at the current position. answered reports whether
// any message arrived.
func (c *Client) eventStream(ctx context.Context, q *v1.WatchEventsRequest, cursor *string, handle func(*v1.Event) error) (answered bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := v1.NewEventServiceClient(c).Watch(ctx, q)
	if err != nil {
		return false, err
	}
	for {
		m, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return answered, nil
		}
		if err != nil {
			return answered, err
		}
		answered, q.Last = true, 0 // clear Last, because a resumed stream would otherwise return only the newest events and skip earlier ones
		for _, e := range m.GetEvents() {
			if err := handle(e); err != nil {
				return true, &handlerError{err}
			}
			*cursor, q.Since = e.GetCursor(), e.GetCursor()
		}
		*cursor, q.Since = m.GetCursor(), m.GetCursor()
	}
}

// handlerError distinguishes an error returned by the handler from a stream error.
type handlerError struct{ err error }

func (t *handlerError) Error() string { return t.err.Error() }
