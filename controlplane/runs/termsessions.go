package runs

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

// Each agent's reports are batched into at most one Raft entry per report interval. With few nodes the interval is
// short, because a slice's resources are freed only once its exit is recorded. The interval grows with the number of
// nodes, so that all agents together produce at most one entry per reportIntervalPerNode.
const (
	minReportInterval     = 10 * time.Millisecond
	maxReportInterval     = 50 * time.Millisecond
	reportIntervalPerNode = time.Millisecond
)

// attach makes s the node's current session. It first ends any older session of the node. An agent holds only one
// session at a time, so the older session's connection must be broken.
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
	t.peers.forget(s)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sessions[s.node] == s {
		delete(t.sessions, s.node)
	}
	t.logs.endNodeReaders(s.node)
}

// reportInterval returns the minimum time between two status entries of one agent, based on the number of sessions.
func (t *term) reportInterval() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return min(max(minReportInterval, time.Duration(len(t.sessions))*reportIntervalPerNode), maxReportInterval)
}

// isLargeCluster reports whether there are enough sessions that their work should be batched and spread over time.
func (t *term) isLargeCluster() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.sessions) >= nodecfg.LargeCluster
}

func (t *term) grantsLongLeases(v barn.View) bool {
	return model.HasLongLeases(v) || t.leases.count() >= longLeaseNodes
}

// reopenForLongLease returns an error if the cluster has outgrown a session's lease, because only a Welcome sets the
// lease. It does so at a random heartbeat, so that the nodes do not all reconnect at once. They need no Raft entries.
func (s *session) reopenForLongLease(ctx context.Context) error {
	const meanHeartbeats = 8
	if s.longLease || rand.N(meanHeartbeats) > 0 {
		return nil
	}
	if v, err := s.t.m.localView(ctx); err != nil || !s.t.grantsLongLeases(v) {
		return err
	}
	return errs.E(errs.Unavailable, "keep session", "the cluster has grown, so node %s needs a longer lease", s.node).WithHint("open a new session")
}

// batchHeartbeats delays a heartbeat in a large cluster, so that many heartbeats can share one leadership check. It
// waits until the clock reaches the next multiple of 1% of the lease duration.
func (t *term) batchHeartbeats(ctx context.Context) {
	if !t.isLargeCluster() {
		return
	}
	clock, interval := t.m.cfg.Clock, t.m.cfg.Timing.Lease/100
	select {
	case <-clock.After(interval - clock.Now()%interval):
	case <-ctx.Done():
	}
}

func (t *term) session(node string) *session {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sessions[node]
}

func (t *term) endSession(node string, cause error) {
	if s := t.session(node); s != nil {
		s.end(cause)
	}
}

// refreshSessions sends a new DesiredState to the given node, or to all nodes if node is "".
func (t *term) refreshSessions(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if node == "" {
		for _, s := range t.sessions {
			s.queueDesired()
		}
	} else if s := t.sessions[node]; s != nil {
		s.queueDesired()
	}
}

// closeSessions ends all sessions and waits for them to return.
func (t *term) closeSessions() {
	t.mu.Lock()
	var all []*session
	for _, s := range t.sessions {
		all = append(all, s)
	}
	t.mu.Unlock()
	for _, s := range all {
		s.end(errs.E(errs.Unavailable, "keep session", "this control node is no longer the leader").WithHint("try again"))
		<-s.done
	}
}
