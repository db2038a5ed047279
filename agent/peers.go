package agent

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
)

const (
	// tunnelLinger is the minimum time for which a tunnel is kept after its peer has left a partial list. If only one
	// end discarded the tunnel between two jobs, the other end would keep sending with the old session key, and the
	// second job would stall for 15 s. WireGuard stops using a key after 180 s (Reject-After-Time).
	tunnelLinger = 4 * time.Minute
	// lookupTTL is how long the leader's answers to FindPeer are current, and maxLookups is how many are cached.
	lookupTTL  = 10 * time.Second
	maxLookups = 4096
	// refreshTimeout is how long a connection waits for the leader before it uses an outdated answer.
	refreshTimeout = 2 * time.Second
)

// peerTable holds what this node knows about the other nodes. The zero value is ready to use, and it is safe for
// concurrent use.
type peerTable struct {
	mu       sync.Mutex
	listed   []*apiv1.Peer
	partial  bool
	networks []string // see DesiredState.node_networks
	unlisted map[*apiv1.Peer]time.Time

	lookups map[netip.Addr]peerLookup
}

// peerLookup is the leader's answer to FindPeer.
type peerLookup struct {
	peer *apiv1.Peer // nil for an address that belongs to no node
	at   time.Time
}

// update stores the peers of a desired state, and returns the peers that need a tunnel.
func (t *peerTable) update(d *apiv1.DesiredState) []*apiv1.Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous := t.listed
	t.listed, t.partial, t.networks = d.Peers, d.PartialPeers, d.NodeNetworks
	if !t.partial {
		t.unlisted = nil
		return d.Peers
	}
	mapsx.Init(&t.unlisted)
	for _, p := range previous {
		t.unlisted[p] = time.Now()
	}
	prefixes, keys := map[string]bool{}, map[string]bool{}
	for _, p := range d.Peers {
		prefixes[p.Prefix], keys[string(p.WireguardKey)] = true, true
	}
	maps.DeleteFunc(t.unlisted, func(p *apiv1.Peer, since time.Time) bool {
		return prefixes[p.Prefix] || keys[string(p.WireguardKey)] || time.Since(since) > tunnelLinger
	})
	tunnels := slices.AppendSeq(slices.Clone(d.Peers), maps.Keys(t.unlisted))
	slices.SortFunc(tunnels, func(a, b *apiv1.Peer) int { return strings.Compare(a.Node, b.Node) })
	return tunnels
}

// list returns the peers of the last desired state. The caller must not modify them.
func (t *peerTable) list() []*apiv1.Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.listed
}

func (t *peerTable) isLargeCluster() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.partial || len(t.listed) >= nodecfg.LargeCluster
}

// findUnlisted implements workload.Node.FindUnlistedPeer. Without a leader it uses outdated answers, so that a running
// job can still reconnect to its servers.
func (t *peerTable) findUnlisted(ctx context.Context, leader grpc.ClientConnInterface, connected bool, a netip.Addr) (*apiv1.Peer, error) {
	last, known := t.cached(a)
	if known && (!connected || time.Since(last.at) <= lookupTTL) {
		return last.peer, nil
	}
	if known {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, refreshTimeout)
		defer cancel()
	}
	resp, err := apiv1.NewAgentServiceClient(leader).FindPeer(ctx, &apiv1.FindPeerRequest{Address: a.String()})
	switch {
	case err != nil && known:
		return last.peer, nil
	case err != nil:
		return nil, errs.E(errs.Unavailable, "ask the leader whether "+a.String()+" belongs to a node", "%w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lookups == nil || len(t.lookups) >= maxLookups {
		t.lookups = map[netip.Addr]peerLookup{}
	}
	t.lookups[a] = peerLookup{resp.Peer, time.Now()}
	return resp.Peer, nil
}

// cached returns what is known about an address without asking the leader.
func (t *peerTable) cached(a netip.Addr) (peerLookup, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	mayContain := func(text string) bool {
		network, err := netip.ParsePrefix(text)
		return err != nil || network.Contains(a)
	}
	if !t.partial || len(t.networks) > 0 && !slices.ContainsFunc(t.networks, mayContain) {
		return peerLookup{at: time.Now()}, true
	}
	p, ok := t.lookups[a]
	return p, ok
}
