package replica

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// Peers manages the connections to the other control nodes, which are authenticated with this node's certificate.
type Peers struct {
	barn    *barn.Barn
	roots   pki.RootsFunc
	cert    func() (*tls.Certificate, error)
	now     func() time.Time                // for checking certificate expiry
	trusts  func([]*x509.Certificate) error // pki.NodeDir.Trusts
	scale   retry.Scale
	options []grpc.DialOption
	nodes   identity.NodeCache // each forwarded call polls the leader's record

	locations locations

	mu    sync.Mutex
	conns map[string]peerConn // by node name
}

type peerConn struct {
	addr string
	key  string // fingerprint
	cc   *grpc.ClientConn
}

// NewPeers returns a Peers that has no connections yet.
func NewPeers(b *barn.Barn, roots pki.RootsFunc, cert func() (*tls.Certificate, error), now func() time.Time, trusts func([]*x509.Certificate) error, scale retry.Scale, options ...grpc.DialOption) *Peers {
	return &Peers{barn: b, roots: roots, cert: cert, now: now, trusts: trusts, scale: scale, options: options, conns: map[string]peerConn{}}
}

// Close closes all connections.
func (p *Peers) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.cc.Close()
	}
	clear(p.conns)
}

// Conn returns the connection to a control node. It reconnects if the node's address or key has changed.
func (p *Peers) Conn(node string) (grpc.ClientConnInterface, error) {
	const op = "connect to control node"
	v, err := p.barn.View(context.Background(), barn.Stale)
	if err != nil {
		return nil, err
	}
	n, ok, err := identity.ReadNode(v, node)
	if err != nil {
		return nil, err
	}
	if !ok || !n.Control() || len(n.Addresses) == 0 {
		return nil, errs.E(errs.NotFound, op, "control node %q does not exist or has no address", node)
	}
	addr, key := APIAddresses(p.locations.apply(n))[0], n.Key
	p.mu.Lock()
	defer p.mu.Unlock()
	if c, ok := p.conns[node]; ok {
		if c.addr == addr && c.key == key {
			return c.cc, nil
		}
		c.cc.Close()
		delete(p.conns, node)
	}
	cfg := pki.ClientTLS(pki.ClientOptions{
		Roots: p.roots, Certificate: p.cert, Now: p.now, AllowExpiredCA: true,
		Trusts: func(chain []*x509.Certificate) error {
			if got := pki.CertFingerprint(chain[0]); got != key {
				return errs.E(errs.Unauthenticated, "verify peer", "node %s has key %s on record, but the peer presented %s", node, key, got)
			}
			return p.trusts(chain)
		},
		Accept: func(id pki.Identity) error {
			if id.Name != node {
				return errs.E(errs.Unauthenticated, "verify peer", "%s responded at the address of node %s", id, node)
			}
			return pki.ControlNode(id)
		},
	})
	cc, err := apiclient.Dial(addr, credentials.NewTLS(cfg), "", p.scale, p.options...)
	if err != nil {
		return nil, err
	}
	p.conns[node] = peerConn{addr, key, cc}
	return cc, nil
}

// LeaderConn returns the leader's node name and the connection to it.
func (p *Peers) LeaderConn() (string, grpc.ClientConnInterface, error) {
	n, ok := p.LeaderNode()
	if !ok {
		return "", nil, errs.E(errs.Unavailable, "forward", "there is currently no leader").WithHint("try again; an election takes a few seconds, and needs a majority of the control nodes")
	}
	cc, err := p.Conn(n.Name)
	return n.Name, cc, err
}

// cancelOnLeaderChange returns a context that is cancelled once the given node is known to have been replaced as
// leader. A leader that loses power never responds, and its connection takes much longer to fail than an election
// takes. The cancelled request is safe to retry: if the old leader had already applied it, the new leader finds the
// result by the request ID. The caller must call stop.
func cancelOnLeaderChange(ctx context.Context, leader string, currentLeader func() (identity.Node, bool), interval time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if n, ok := currentLeader(); ok && n.Name != leader {
				cancel(errs.E(errs.Unavailable, "forward", "node %s lost leadership before it responded", leader).WithHint("try again"))
				return
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		wg.Wait()
	}
}

// leaderPollInterval is how often a forwarded RPC checks whether the leader has changed while it waits for the
// response. It is multiplied by the time scale.
const leaderPollInterval = 100 * time.Millisecond

// Leader returns the leader's name and addresses, as a hint for callers that can connect to it directly. It returns
// nil if no leader is known.
func (p *Peers) Leader() *v1.LeaderHint {
	n, ok := p.LeaderNode()
	if !ok {
		return nil
	}
	return &v1.LeaderHint{Node: n.Name, Addresses: APIAddresses(n)}
}

// LeaderNode returns the leader's node record, if this replica knows the leader.
func (p *Peers) LeaderNode() (identity.Node, bool) {
	id := p.barn.Leader()
	return p.ByRaftID(id)
}

// ByRaftID returns the node with the given Raft ID, at the address that it last announced.
func (p *Peers) ByRaftID(id string) (identity.Node, bool) {
	if id == "" {
		return identity.Node{}, false
	}
	v, err := p.barn.View(context.Background(), barn.Stale)
	if err != nil {
		return identity.Node{}, false
	}
	n, ok, err := p.nodes.ByRaftID(v, id)
	return p.locations.apply(n), ok && err == nil
}

// Members returns the node names of all Raft group members. A member may have no node record on this replica,
// because the node was removed or has rejoined, or because this replica is behind. Such a member is listed under its
// Raft ID. It is unreachable, but still counts towards the size of a majority.
func (p *Peers) Members() []string { return p.namesOf(p.barn.Members()) }

// Voters is like Members, but omits those that do not vote.
func (p *Peers) Voters() []string {
	return p.namesOf(slices.DeleteFunc(p.barn.Members(), func(m barn.Member) bool { return !m.Voter }))
}

func (p *Peers) namesOf(members []barn.Member) (out []string) {
	for _, m := range members {
		name := m.ID
		if n, ok := p.ByRaftID(m.ID); ok {
			name = n.Name
		}
		out = append(out, name)
	}
	return out
}

// ControlAddresses returns one API address of each member of the Raft group, sorted.
func (p *Peers) ControlAddresses() (all []string) {
	for _, m := range p.barn.Members() {
		if n, ok := p.ByRaftID(m.ID); ok && len(n.Addresses) > 0 {
			all = append(all, APIAddresses(n)[0])
		}
	}
	slices.Sort(all)
	return all
}

// APIAddresses returns the host:port addresses of a control node's API.
func APIAddresses(n identity.Node) []string {
	return hostPorts(n.Addresses, n.APIPort, nodecfg.PortAPI)
}

// RaftAddresses returns the host:port addresses of a control node's Raft port.
func RaftAddresses(n identity.Node) []string {
	return hostPorts(n.Addresses, n.RaftPort, nodecfg.PortRaft)
}

func hostPorts(hosts []string, port uint16, defaultPort int) []string {
	if port == 0 {
		port = uint16(defaultPort)
	}
	out := make([]string, len(hosts))
	for i, h := range hosts {
		out[i] = net.JoinHostPort(h, strconv.Itoa(int(port)))
	}
	return out
}

// CancelOnLeaderChange returns a context that is cancelled once the given node is known to have been replaced as
// leader. The caller must call stop.
func (p *Peers) CancelOnLeaderChange(ctx context.Context, leader string) (_ context.Context, stop func()) {
	return cancelOnLeaderChange(ctx, leader, p.LeaderNode, p.scale.Apply(leaderPollInterval))
}

// StatusOf requests the status of a control node. The timeout is multiplied by the time scale.
func (p *Peers) StatusOf(ctx context.Context, node string, timeout time.Duration) (*v1.ClusterStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, p.scale.Apply(timeout))
	defer cancel()
	cc, err := p.Conn(node)
	if err != nil {
		return nil, err
	}
	return v1.NewClusterServiceClient(cc).Status(ctx, &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
}
