package runs

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// pausePerPeer spreads an announcement over time. Each node is told of all others, so while a rack boots the lists would
// take the time that heartbeats need. A node that is given work gets the newest list at once.
const pausePerPeer = 20 * time.Microsecond

// peerList holds all admitted nodes as peers, for all sessions together.
type peerList struct {
	changed chan struct{} // capacity 1: the sessions have not been told
	current atomic.Bool

	mu  sync.Mutex
	all []*apiv1.Peer
	// serves is the time until which idle nodes may get an outdated list. The next announcement corrects it.
	serves time.Time
}

func (l *peerList) outdate() {
	l.current.Store(false)
	signal(l.changed)
}

// announcePeers tells all sessions of each change of the list, until ctx ends.
func (t *term) announcePeers(ctx context.Context) error {
	for {
		select {
		case <-t.peers.changed:
		case <-ctx.Done():
			return nil
		}
		t.peers.mu.Lock()
		t.peers.serves = time.Time{}
		t.peers.mu.Unlock()
		t.mu.Lock()
		all := slices.Collect(maps.Values(t.sessions))
		t.mu.Unlock()
		for _, s := range all {
			s.touch()
			select {
			case <-time.After(time.Duration(len(all)) * pausePerPeer):
			case <-ctx.Done():
				return nil
			}
		}
	}
}

// peersOf lists the other admitted nodes. The caller does not change them.
func (t *term) peersOf(ctx context.Context, node string, idle bool) ([]*apiv1.Peer, error) {
	l := &t.peers
	l.mu.Lock()
	defer l.mu.Unlock()
	// It is marked before Barn is read, so that a change meanwhile outdates the result.
	if began := time.Now(); (!idle || began.After(l.serves)) && !l.current.Swap(true) {
		all, err := t.readPeers(ctx)
		if err != nil {
			l.current.Store(false)
			return nil, err
		}
		l.all, l.serves = all, began.Add(20*time.Since(began))
	}
	return slices.DeleteFunc(slices.Clone(l.all), func(p *apiv1.Peer) bool { return p.Node == node }), nil
}

// readPeers prefers what a node's session says of its addresses, which is newer than its admission.
func (t *term) readPeers(ctx context.Context) ([]*apiv1.Peer, error) {
	v, err := t.m.stale(ctx)
	if err != nil {
		return nil, err
	}
	all, err := t.m.cfg.Directory.Nodes(v)
	if err != nil {
		return nil, err
	}
	var out []*apiv1.Peer
	for _, m := range all {
		ns, _, err := t.m.tables.Node(v, m.Name)
		if err != nil {
			return nil, err
		}
		p := &apiv1.Peer{Node: m.Name, WireguardKey: m.WireGuard, Addresses: m.Addresses, Prefix: m.Prefix.String(), SubmitHost: ns.Submits()}
		if len(ns.Addresses) > 0 {
			p.Addresses = ns.Addresses
		}
		if len(ns.WireGuard) > 0 {
			p.WireguardKey = ns.WireGuard
		}
		out = append(out, p)
	}
	return out, nil
}
