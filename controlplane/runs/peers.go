package runs

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

// If every node received a list of all other nodes, one join would cost the square of the cluster's size. So in a
// large cluster, a node receives a partial list: the nodes that its slices communicate with, and the submit hosts. An
// idle node receives nothing. The agent looks up any other node with FindPeer.
//
// Two kinds of node receive the complete list: submit hosts, which intercept connections to all node addresses,
// and the nodes of a small cluster, whose tunnels are then ready before a slice needs them.

// announceDelayPerPeer spreads announcements over time. While a whole rack is booting, the lists change constantly,
// and sending every version could delay heartbeats. A node that is assigned work gets its list immediately.
const announceDelayPerPeer = 20 * time.Microsecond

// peerLists computes the peer lists of all sessions, and tracks which changes each session must be told about.
type peerLists struct {
	changed chan struct{} // capacity 1; signals a change that has not been announced yet

	mu    sync.Mutex
	index peerIndex
	sent  map[*session]sentPeers // omits idle nodes with partial lists
}

// sentPeers describes the last list of a session.
type sentPeers struct {
	complete bool
	prefixes map[netip.Prefix]bool // the nodes that a partial list needs
}

func (p sentPeers) outdatedBy(c peerChanges) bool {
	if c.shared || p.complete && len(c.prefixes) > 0 {
		return true
	}
	for prefix := range p.prefixes {
		if c.prefixes[prefix] {
			return true
		}
	}
	return false
}

// addTo adds the peers to a desired state whose slices and SubmitHost are set.
func (l *peerLists) addTo(ctx context.Context, s *session, d *apiv1.DesiredState) error {
	prefixes := peerPrefixes(d.Slices)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.index.catchUp(ctx, s.t.m); err != nil {
		return err
	}
	d.PartialPeers = !d.SubmitHost && len(l.index.byName) >= nodecfg.LargeCluster
	switch {
	case !d.PartialPeers:
		d.Peers = slices.Clone(l.index.all())
		l.track(s, sentPeers{complete: true})
	case len(d.Slices) == 0:
		delete(l.sent, s)
	default:
		peers := maps.Clone(l.index.submitHosts)
		for prefix := range prefixes {
			if p := l.index.byPrefix[prefix]; p != nil {
				peers[p.Node] = p
			}
		}
		d.Peers, d.NodeNetworks = sortedPeers(peers), slices.Sorted(maps.Keys(l.index.networks))
		l.track(s, sentPeers{prefixes: prefixes})
	}
	d.Peers = slices.DeleteFunc(d.Peers, func(p *apiv1.Peer) bool { return p.Node == s.node })
	return nil
}

// peerPrefixes returns the prefixes of the nodes that the slices communicate with.
func peerPrefixes(assignments []*apiv1.SliceAssignment) map[netip.Prefix]bool {
	prefixes := map[netip.Prefix]bool{}
	for _, a := range assignments {
		texts := slices.Clone(a.JobPeers)
		for _, e := range a.Edges {
			texts = append(texts, e.PeerAddress)
		}
		for _, address := range nodecfg.ParseAddresses(texts) {
			prefixes[nodePrefixOf(address)] = true
		}
		for b := range slices.Chunk(a.GetScaling().GetPeers(), 16) {
			prefixes[nodePrefixOf(netip.AddrFrom16([16]byte(b)))] = true
		}
	}
	return prefixes
}

// track records what a session was sent. The caller must hold mu.
func (l *peerLists) track(s *session, p sentPeers) {
	mapsx.Set(&l.sent, s, p)
}

func (l *peerLists) forget(s *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.sent, s)
}

// outdated returns the sessions that are affected by the changes since the last call, and the sizes of their lists.
func (l *peerLists) outdated(ctx context.Context, m *Manager) (map[*session]int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.index.catchUp(ctx, m); err != nil {
		return nil, err
	}
	sizes := map[*session]int{}
	for s, p := range l.sent {
		switch {
		case !p.outdatedBy(l.index.changes):
		case p.complete:
			sizes[s] = len(l.index.byName)
		default:
			sizes[s] = len(p.prefixes) + len(l.index.submitHosts)
		}
	}
	l.index.changes = peerChanges{}
	return sizes, nil
}

// announcePeers sends a new desired state to each session whose peers have changed, until ctx is done.
func (t *term) announcePeers(ctx context.Context) error {
	for {
		select {
		case <-t.peers.changed:
		case <-ctx.Done():
			return nil
		}
		began := time.Now()
		sizes, err := t.peers.outdated(ctx, t.m)
		if err != nil {
			return ignoreIfDone(ctx, err)
		}
		// Finding the sessions takes time for each busy node, so the pause lets many changes share the next search.
		pause := min(20*time.Since(began), time.Second)
		for s, size := range sizes {
			s.queueDesired()
			retry.Sleep(ctx, time.Duration(size)*announceDelayPerPeer)
		}
		retry.Sleep(ctx, pause)
	}
}

// FindPeer returns the node that has the given address, or whose prefix contains it. It returns nil if there is no
// such node.
//
// Errors: errs.Invalid; errs.Unavailable if this replica is not the leader.
func (m *Manager) FindPeer(ctx context.Context, address string) (*apiv1.Peer, error) {
	const op = "find peer"
	a, err := netip.ParseAddr(address)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%.60q is not an IP address", address).WithField("address")
	}
	t, err := m.currentTerm(op)
	if err != nil {
		return nil, err
	}
	t.peers.mu.Lock()
	defer t.peers.mu.Unlock()
	if err := t.peers.index.catchUp(ctx, m); err != nil {
		return nil, err
	}
	return t.peers.index.owner(a.Unmap().WithZone("")), nil
}
