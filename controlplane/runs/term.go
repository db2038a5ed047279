package runs

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/placement"
	"github.com/runink/runink/controlplane/runs/streaming"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/wake"
)

// term holds the state that this replica keeps during one term as leader: leases, sessions and the leader-only
// loops. All of it is discarded when the term ends, and the next leader needs none of it.
type term struct {
	m      *Manager
	ctx    context.Context
	leases *leaseTable
	logs   *logRelay
	// watchers are notified of the run changes that observe sees.
	watchers    watchers
	placement   *placement.Loop
	coordinator *streaming.Coordinator

	// elected is false if Lead was restarted after an error. Its earlier proposals may then still be in flight.
	elected bool
	// uncertain has the names of the nodes for which a proposal failed. The proposal may still be committed.
	uncertain sync.Map

	// duplicates maps a node's name to the duplicate that was last refused.
	duplicates sync.Map

	massLoss *massLoss
	clocks   nodeClocks
	idle     idleShares
	peers    peerLists
	workers  workerChanges

	mu       sync.Mutex
	sessions map[string]*session // by node
}

// Lead runs the leader's loops until ctx is done. ctx must be cancelled when this replica stops being the leader.
func (m *Manager) Lead(ctx context.Context) error {
	g, gctx := errgroup.WithContext(ctx)
	t := &term{
		m: m, ctx: gctx, leases: newLeaseTable(m.cfg.Timing), massLoss: newMassLoss(m.cfg.Timing),
		logs: newLogRelay(), sessions: map[string]*session{}, placement: m.newLoop(),
		peers:   peerLists{changed: make(chan struct{}, 1)},
		workers: workerChanges{ready: make(chan struct{}, 1), runs: map[string]bool{}},
	}
	leadership, _ := m.cfg.Barn.Leadership()
	t.elected = m.ledTerm.Swap(leadership.Term) != leadership.Term
	t.coordinator = t.newCoordinator()
	// The Raft barrier has completed, so the previous leader can no longer renew leases. Start every node's lease
	// from now.
	v, err := m.localView(ctx)
	if err != nil {
		return err
	}
	if err := t.inheritLeases(v, m.cfg.Clock.Now()); err != nil {
		return err
	}
	g.Go(func() error { return ignoreIfDone(gctx, t.placement.Run(gctx)) })
	g.Go(func() error { return t.coordinator.Run(gctx) })
	g.Go(func() error { return t.expireLeases(gctx) })
	g.Go(func() error { return t.observe(gctx) })
	g.Go(func() error { return t.syncClock(gctx) })
	g.Go(func() error { return t.announcePeers(gctx) })
	g.Go(func() error { return t.announceWorkers(gctx) })
	m.setTerm(t)
	err = g.Wait()
	m.setTerm(nil)
	t.closeSessions()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (m *Manager) newLoop() *placement.Loop {
	return placement.NewLoop(placement.Config{
		Barn: m.cfg.Barn, Directory: m.cfg.Directory, Tables: &m.tables, Retry: m.cfg.TimeScale.Apply(time.Second), Log: m.log,
		Propose:       m.proposeAsLeader,
		Demand:        m.demandOf,
		ReportedUntil: m.reportedUntil,
	})
}

// Placement returns the placement loop. If this replica is not the leader or is still taking over, it returns an
// empty loop.
func (m *Manager) Placement() *placement.Loop {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.term == nil {
		return m.newLoop()
	}
	return m.term.placement
}

func (m *Manager) setTerm(t *term) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.term = t
}

// inheritLeases starts a lease for every node that may still be running slices.
func (t *term) inheritLeases(v barn.View, now time.Duration) error {
	if model.HasLongLeases(v) {
		t.leases.lengthen()
	}
	return barn.Each(v, model.NodePrefix, func(key string, ns model.NodeState) error {
		name := strings.TrimPrefix(key, model.NodePrefix)
		busy := model.HasPlacedSlices(v, name)
		if ns.Boot == "" || ns.State == model.NodeLost && !busy {
			return nil
		}
		t.leases.inherit(name, ns.Boot, ns.Key, now)
		return nil
	})
}

// observe watches all of Barn and dispatches each change. It refreshes a node's session when the node's slices
// change, wakes announcePeers when a peer changes, and passes run states to the committer and the publishRetrier.
func (t *term) observe(ctx context.Context) error {
	c := &committer{t: t, inFlight: map[string]bool{}}
	defer c.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &publishRetrier{t: t, nextRetry: map[string]time.Duration{}}
	c.wg.Go(func() { p.run(ctx) })
	for {
		v, err := t.m.localView(ctx)
		if err != nil {
			return err
		}
		w, err := t.m.cfg.Barn.Watch(ctx, "/", v.Cursor())
		if err != nil {
			return err
		}
		if err := t.idle.reset(v, t.m); err != nil {
			return err
		}
		t.refreshSessions("") // events may have been missed
		t.watchers.notifyAll()
		c.scan(ctx, v)
		p.scan(v)
		summaries := nodeSummaries{}
		for key, value := range barn.Scan(v, model.NodePrefix) {
			summaries.update(strings.TrimPrefix(key, model.NodePrefix), barn.Event{Value: value})
		}
		for {
			evs, _, err := w.Next(ctx)
			if errors.Is(err, barn.ErrCompacted) {
				break // start over from a new view
			}
			if err != nil {
				return ignoreIfDone(ctx, err)
			}
			if err := t.updateIdleShares(ctx, evs); err != nil {
				return ignoreIfDone(ctx, err)
			}
			for _, e := range evs {
				if run, ok := changedRun(e); ok {
					t.watchers.notify(run)
				}
				if err := t.workers.observe(e); err != nil {
					return err
				}
				switch {
				case strings.HasPrefix(e.Key, model.PlacedPrefix):
					node, _, _ := model.SplitPlaced(e.Key)
					t.refreshSessions(node)
				case strings.HasPrefix(e.Key, "/nodes/") && e.Deleted:
					node := strings.TrimPrefix(e.Key, "/nodes/")
					t.endSession(node, errs.E(errs.Denied, "keep session", "node %s was removed", node))
					t.massLoss.forget(node)
					wake.Up(t.peers.changed)
				case strings.HasPrefix(e.Key, model.NodePrefix):
					node := strings.TrimPrefix(e.Key, model.NodePrefix)
					affectsSelf, affectsPeers := summaries.update(node, e)
					if summaries[node].draining {
						t.massLoss.forget(node)
					}
					if affectsPeers {
						wake.Up(t.peers.changed)
					}
					if affectsSelf {
						t.refreshSessions(node)
					}
				case strings.HasPrefix(e.Key, "/nodes/"):
					wake.Up(t.peers.changed)
				case e.Key == model.ReceiverKey, e.Key == model.PurgeKey:
					t.refreshSessions("")
				case strings.HasPrefix(e.Key, model.StatePrefix) && !e.Deleted:
					c.handleState(ctx, strings.TrimPrefix(e.Key, model.StatePrefix), e.Value.Data)
					p.handleState(strings.TrimPrefix(e.Key, model.StatePrefix), e.Value.Data)
				}
			}
		}
	}
}

// nodeSummaries caches, by node, the fields of a NodeState that appear in desired states. The drain status appears
// in the node's own DesiredState, and the endpoints appear in the DesiredStates of its peers. Every placement
// rewrites the node's state without changing these fields. By comparing them with the cache, observe can skip most
// updates.
type nodeSummaries map[string]nodeSummary

type nodeSummary struct {
	draining   bool
	endpoints  string
	submitHost bool
}

// update stores a node's new state. It reports whether the change affects the node's own DesiredState, and whether
// it affects the DesiredStates of the node's peers.
func (n nodeSummaries) update(node string, e barn.Event) (affectsSelf, affectsPeers bool) {
	var ns model.NodeState
	if e.Deleted || json.Unmarshal(e.Value.Data, &ns) != nil { // the next reader of the state reports a decoding error
		delete(n, node)
		return true, true
	}
	current := nodeSummary{ns.Draining, strings.Join(ns.Addresses, " ") + " " + string(ns.WireGuard), ns.IsSubmitHost()}
	previous, found := n[node]
	n[node] = current
	return !found || previous.draining != current.draining || previous.submitHost != current.submitHost,
		!found || previous.endpoints != current.endpoints || previous.submitHost != current.submitHost
}

func ignoreIfDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}
