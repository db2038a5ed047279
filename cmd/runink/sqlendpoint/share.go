package sqlendpoint

import (
	"context"
	"sync"
)

// share is what the processes of a session occupy. At most one has a place among the running queries. Each of the others
// belongs to an idle cursor, and has one of the herd's cursor slots, which bound the memory that idle cursors keep.
//
// The session's goroutine calls all methods but leave, which is called when a process has exited.
type share struct {
	server *Server
	herd   string

	mu           sync.Mutex
	running      *query // nil if the session has no place
	releasePlace func()
	idle         map[*query]func() // with the functions that release their slots
}

// enter waits for a place for a query that has no process yet.
func (s *share) enter(q *query) error {
	if err := s.pause(); err != nil {
		return err
	}
	release, err := s.awaitPlace(q.ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.releasePlace = q, release
	return nil
}

// resume gives a cursor a place again, unless its process has exited.
func (s *share) resume(q *query) error {
	if !s.needsPlace(q) {
		return nil
	}
	release, err := s.awaitPlace(q.ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	releaseSlot := s.idle[q]
	if releaseSlot == nil { // The process has exited meanwhile.
		release()
		return nil
	}
	releaseSlot()
	delete(s.idle, q)
	s.running, s.releasePlace = q, release
	return nil
}

// needsPlace reports whether q must wait for a place. If another cursor of the session has one, the two swap.
func (s *share) needsPlace(q *query) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	releaseSlot := s.idle[q]
	if releaseSlot == nil || s.running == nil {
		return releaseSlot != nil
	}
	delete(s.idle, q)
	s.idle[s.running] = releaseSlot
	s.running = q
	return false
}

func (s *share) awaitPlace(ctx context.Context) (release func(), _ error) {
	release, ok := s.server.running.take(ctx, s.herd)
	if !ok {
		return nil, failure(codeCanceled, "try again later, or raise --max-queries",
			"%v, while it waited for one of the %d places for running queries", context.Cause(ctx), s.server.MaxQueries)
	}
	return release, nil
}

// pause gives up the session's place. If that fails, the cursor keeps the place.
func (s *share) pause() error {
	const hint = "fetch or close the open cursors, or raise --max-cursors"
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		return nil
	}
	if limit := max(1, s.server.MaxCursors/2); len(s.idle) >= limit {
		return failure(codeLimit, hint, "the session has more than %d unfinished cursors", limit)
	}
	releaseSlot, ok := s.server.cursors.TryTake(s.herd)
	if !ok {
		return failure(codeLimit, hint, "herd %s has more than %d unfinished cursors", s.herd, s.server.MaxCursors)
	}
	s.idle[s.running] = releaseSlot
	s.running = nil
	s.releasePlace()
	return nil
}

// leave frees what a query occupies.
func (s *share) leave(q *query) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == q {
		s.running = nil
		s.releasePlace()
	} else {
		s.idle[q]()
		delete(s.idle, q)
	}
}
