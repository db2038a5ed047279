package runs

import (
	"context"
	"time"

	"github.com/runink/runink/internal/errs"
)

// One agent's reports become at most one entry per pace, in which more of them gather. With few
// nodes that is short: the sooner an end is recorded, the sooner its place is taken again. With
// many it grows, so that the entries of all together stay below one in perNode.
const (
	shortestPace = 10 * time.Millisecond
	longestPace  = 50 * time.Millisecond
	perNode      = time.Millisecond
)

// attach makes s the node's session. An older one is ended first: the agent has only one,
// so what is left of the other is a broken connection.
func (t *term) attach(ctx context.Context, s *session) error {
	for {
		t.mu.Lock()
		old := t.sessions[s.node]
		if old == nil {
			t.sessions[s.node] = s
			t.mu.Unlock()
			return nil
		}
		t.mu.Unlock()
		old.end(errs.E(errs.Fenced, "keep session", "node %s opened a newer session", s.node))
		select {
		case <-old.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (t *term) detach(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sessions[s.node] == s {
		delete(t.sessions, s.node)
	}
	t.logs.lost(s.node)
}

// pace is the least time between two entries of one agent's reports, by how many agents there are.
func (t *term) pace() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return min(max(shortestPace, time.Duration(len(t.sessions))*perNode), longestPace)
}

// many reports whether the cluster is so large that work for its sessions is gathered and spread over time.
func (t *term) many() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.sessions) >= 100
}

// gatherBeats waits for the next hundredth of a lease, so that the heartbeats of a large cluster share leadership checks.
func (t *term) gatherBeats(ctx context.Context) {
	if !t.many() {
		return
	}
	clock, every := t.m.cfg.Clock, t.m.cfg.Timing.Lease/100
	select {
	case <-clock.After(every - clock.Now()%every):
	case <-ctx.Done():
	}
}

func (t *term) session(node string) *session {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sessions[node]
}

func (t *term) endSession(node string, why error) {
	if s := t.session(node); s != nil {
		s.end(why)
	}
}

// touchSessions refreshes one node's DesiredState, or everybody's.
func (t *term) touchSessions(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, s := range t.sessions {
		if node == "" || name == node {
			s.touch()
		}
	}
}

// closeSessions ends all sessions and waits for them.
func (t *term) closeSessions() {
	t.mu.Lock()
	var all []*session
	for _, s := range t.sessions {
		all = append(all, s)
	}
	t.mu.Unlock()
	for _, s := range all {
		s.end(errs.E(errs.Unavailable, "keep session", "this control node does not lead any more").WithHint("try again"))
		<-s.done
	}
}
