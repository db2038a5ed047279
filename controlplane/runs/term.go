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
	"github.com/runink/runink/controlplane/runs/endless"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/placement"
	"github.com/runink/runink/internal/errs"
)

// term is one leadership of this replica: leases, sessions, and the loops that only a
// leader runs. All of it ends with the leadership, and nothing in it is needed afterwards.
type term struct {
	m      *Manager
	ctx    context.Context
	leases *leases
	logs   *logRelay
	// watchers hear of what observe sees.
	watchers  watchers
	placement *placement.Loop
	endless   *endless.Coordinator

	clocks clocks
	idle   idleShares
	peers  peerList

	mu       sync.Mutex
	sessions map[string]*session // by node
}

// Lead runs the leader's loops until ctx, the leadership's, ends.
func (m *Manager) Lead(ctx context.Context) error {
	g, gctx := errgroup.WithContext(ctx)
	t := &term{
		m: m, ctx: gctx, leases: newLeases(m.cfg.Timing),
		logs: newLogRelay(), sessions: map[string]*session{}, placement: m.newLoop(),
		peers: peerList{changed: make(chan struct{}, 1)},
	}
	t.endless = t.newCoordinator()
	// From here on a silent node's time runs: the barrier is behind us.
	v, err := m.stale(ctx)
	if err != nil {
		return err
	}
	if err := t.watchNodes(v, m.cfg.Clock.Now()); err != nil {
		return err
	}
	g.Go(func() error { return ignoreEnd(gctx, t.placement.Run(gctx)) })
	g.Go(func() error { return t.endless.Run(gctx) })
	g.Go(func() error { return t.expire(gctx) })
	g.Go(func() error { return t.observe(gctx) })
	g.Go(func() error { return t.askNodes(gctx) })
	g.Go(func() error { return t.announcePeers(gctx) })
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
		Barn: m.cfg.Barn, Directory: m.cfg.Directory, Tables: &m.tables, Retry: m.scaled(time.Second), Log: m.log,
		Propose: m.proposeOwn,
	})
}

// Placement returns the placement loop. It knows of no run on a replica that does not lead, or only just began to.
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

// watchNodes begins the lease of each node that may run something.
func (t *term) watchNodes(v barn.View, now time.Duration) error {
	return model.Each(v, model.NodePrefix, func(key string, ns model.NodeState) error {
		name := strings.TrimPrefix(key, model.NodePrefix)
		busy := false
		v.Range(model.PlacedPrefix+name+"/", func(string, barn.Value) bool { busy = true; return false })
		if ns.Boot == "" || ns.State == model.NodeLost && !busy {
			return nil
		}
		t.leases.begin(name, ns.Boot, ns.Key, now)
		return nil
	})
}

// expire gives up the nodes whose lease ran out.
func (t *term) expire(ctx context.Context) error {
	tick := max(t.m.cfg.Timing.Lease/50, time.Millisecond)
	for {
		select {
		case <-t.m.cfg.Clock.After(tick):
		case <-ctx.Done():
			return nil
		}
		for _, g := range t.leases.expired(t.m.cfg.Clock.Now()) {
			t.endSession(g.node, errs.E(errs.Fenced, "keep session", "node %s was silent for %s and is given up for lost", g.node, g.silent.Round(time.Millisecond)))
			if err := t.giveUp(ctx, g); err != nil {
				t.m.log.Warn("node not yet recorded as lost", "node", g.node, "err", err)
			}
		}
	}
}

// giveUp records the loss of a node and ends its lease. Until it succeeded, the lease
// table names the node again and refuses its sessions.
func (t *term) giveUp(ctx context.Context, g gone) error {
	v, err := t.m.stale(ctx)
	if err != nil {
		return err
	}
	ns, ok, err := model.Get[model.NodeState](v, model.NodePrefix+g.node)
	if err != nil {
		return err
	}
	if ok && ns.State != model.NodeLost {
		// The boot as recorded: the entry of a newer one, refused or lost on its way, has
		// proved that the recorded one is over, too.
		t.m.log.Warn("node lost", "node", g.node, "silent", g.silent)
		if err := t.m.propose(ctx, lifecycle.Principal, lifecycle.CmdNodeLost, "", true, lifecycle.NodeGone{Node: g.node, Boot: ns.Boot, Why: "silent for longer than its lease"}, nil); err != nil {
			return err
		}
		if v, err = t.m.stale(ctx); err != nil {
			return err
		}
		if ns, _, err = model.Get[model.NodeState](v, model.NodePrefix+g.node); err != nil {
			return err
		}
		if ns.State != model.NodeLost {
			return errs.E(errs.Conflict, "give up node", "a session of another boot came in between")
		}
	}
	t.leases.forget(g.node)
	return nil
}

// observe follows every change and tells whoever has to act: sessions whose node's slices
// changed, all sessions when a node did, and the committer.
func (t *term) observe(ctx context.Context) error {
	c := &committer{t: t, busy: map[string]bool{}}
	defer c.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &publisher{t: t, next: map[string]time.Duration{}}
	c.wg.Go(func() { p.run(ctx) })
	for {
		v, err := t.m.stale(ctx)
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
		t.peers.outdate()
		t.watchers.tellAll()
		c.all(ctx, v)
		p.all(v)
		seen := neighbours{}
		v.Range(model.NodePrefix, func(key string, value barn.Value) bool {
			seen.changed(strings.TrimPrefix(key, model.NodePrefix), barn.Event{Value: value})
			return true
		})
		for {
			evs, _, err := w.Next(ctx)
			if errors.Is(err, barn.ErrCompacted) {
				break // list again
			}
			if err != nil {
				return ignoreEnd(ctx, err)
			}
			if err := t.shareIdle(ctx, evs); err != nil {
				return ignoreEnd(ctx, err)
			}
			for _, e := range evs {
				if run, ok := changedRun(e); ok {
					t.watchers.tell(run)
				}
				switch {
				case strings.HasPrefix(e.Key, model.PlacedPrefix):
					node, _, _ := model.SplitPlaced(e.Key)
					t.touchSessions(node)
				case strings.HasPrefix(e.Key, "/nodes/") && e.Deleted:
					node := strings.TrimPrefix(e.Key, "/nodes/")
					t.endSession(node, errs.E(errs.Denied, "keep session", "node %s was removed", node))
					t.peers.outdate()
				case strings.HasPrefix(e.Key, model.NodePrefix):
					node := strings.TrimPrefix(e.Key, model.NodePrefix)
					self, others := seen.changed(node, e)
					if others {
						t.peers.outdate()
					}
					if self {
						t.touchSessions(node)
					}
				case strings.HasPrefix(e.Key, "/nodes/"):
					t.peers.outdate()
				case e.Key == model.ReceiverKey:
					t.touchSessions("")
				case strings.HasPrefix(e.Key, model.StatePrefix) && !e.Deleted:
					c.changed(ctx, strings.TrimPrefix(e.Key, model.StatePrefix), e.Value.Data)
					p.changed(strings.TrimPrefix(e.Key, model.StatePrefix), e.Value.Data)
				}
			}
		}
	}
}

// neighbours is what DesiredStates say of nodes: a node's own whether it is drained, those of
// others how to reach it. Each placement writes its node's state, and most say nothing of that.
type neighbours map[string]neighbour

type neighbour struct {
	draining bool
	reach    string
	submits  bool
}

// changed takes over a node's state and says whose DesiredState it may change.
func (n neighbours) changed(node string, e barn.Event) (self, others bool) {
	var ns model.NodeState
	if e.Deleted || json.Unmarshal(e.Value.Data, &ns) != nil { // whoever reads it says why
		delete(n, node)
		return true, true
	}
	now := neighbour{ns.Draining, strings.Join(ns.Addresses, " ") + " " + string(ns.WireGuard), ns.Submits()}
	was, had := n[node]
	n[node] = now
	return !had || was.draining != now.draining, !had || was.reach != now.reach || was.submits != now.submits
}

func ignoreEnd(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}
