package replica

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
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
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/pki"
)

// Peers are the other control nodes, as this one reaches them with its own certificate.
type Peers struct {
	barn   *barn.Barn
	roots  pki.RootsFunc
	cert   func() (*tls.Certificate, error)
	now    func() time.Time                // for the end of certificates
	trusts func([]*x509.Certificate) error // pki.NodeDir.Trusts
	scale  float64

	mu    sync.Mutex
	conns map[string]peerConn // by node
}

type peerConn struct {
	addr string
	key  string // fingerprint
	cc   *grpc.ClientConn
}

// NewPeers connects to nobody yet.
func NewPeers(b *barn.Barn, roots pki.RootsFunc, cert func() (*tls.Certificate, error), now func() time.Time, trusts func([]*x509.Certificate) error, scale float64) *Peers {
	return &Peers{barn: b, roots: roots, cert: cert, now: now, trusts: trusts, scale: scale, conns: map[string]peerConn{}}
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

// Conn returns the connection to a control node. When the node's address changes, it is
// made anew.
func (p *Peers) Conn(node string) (grpc.ClientConnInterface, error) {
	const op = "reach control node"
	v, err := p.barn.View(context.Background(), barn.Stale)
	if err != nil {
		return nil, err
	}
	n, ok, err := identity.ReadNode(v, node)
	if err != nil {
		return nil, err
	}
	if !ok || !n.Control() || len(n.Addresses) == 0 {
		return nil, errs.E(errs.NotFound, op, "there is no control node %q with an address", node)
	}
	addr, key := APIAddresses(n)[0], n.Key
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
		Roots: p.roots, Certificate: p.cert, Now: p.now,
		Trusts: func(chain []*x509.Certificate) error {
			if got := pki.CertFingerprint(chain[0]); got != key {
				return errs.E(errs.Unauthenticated, "verify peer", "the key of node %s is %s on record, and %s answers", node, key, got)
			}
			return p.trusts(chain)
		},
		Accept: func(id pki.Identity) error {
			if id.Name != node {
				return errs.E(errs.Unauthenticated, "verify peer", "%s answers at the address of node %s", id, node)
			}
			return pki.ControlNode(id)
		},
	})
	cc, err := apiclient.Dial(addr, credentials.NewTLS(cfg), "", p.scale)
	if err != nil {
		return nil, err
	}
	p.conns[node] = peerConn{addr, key, cc}
	return cc, nil
}

// LeaderConn returns the connection to the leader, and its node's name.
func (p *Peers) LeaderConn() (string, grpc.ClientConnInterface, error) {
	n, ok := p.LeaderNode()
	if !ok {
		return "", nil, errs.E(errs.Unavailable, "forward", "there is no leader at present").WithHint("try again; an election takes a few seconds, and needs a majority of the control nodes")
	}
	cc, err := p.Conn(n.Name)
	return n.Name, cc, err
}

// whileLeads ends ctx when another than leader is known to lead: one that lost its power
// answers no more, and its connection tells so only much later. What it may have done
// meanwhile is found by the request's id. stop must be called.
func whileLeads(ctx context.Context, leader string, leads func() (identity.Node, bool), every time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		look := time.NewTicker(every)
		defer look.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-look.C:
			}
			if n, ok := leads(); ok && n.Name != leader {
				cancel(errs.E(errs.Unavailable, "forward", "node %s leads no more, and has not answered", leader).WithHint("try again"))
				return
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		wg.Wait()
	}
}

// lookAtLeader is how often an RPC that waits for the leader looks who that is, before the
// time scale.
const lookAtLeader = 100 * time.Millisecond

func (p *Peers) scaled(d time.Duration) time.Duration { return time.Duration(float64(d) * p.scale) }

// Leader is the hint for callers that can go there themselves.
func (p *Peers) Leader() *v1.LeaderHint {
	n, ok := p.LeaderNode()
	if !ok {
		return nil
	}
	return &v1.LeaderHint{Node: n.Name, Addresses: APIAddresses(n)}
}

// LeaderNode returns the node that leads, if this replica knows one.
func (p *Peers) LeaderNode() (identity.Node, bool) {
	id, _ := p.barn.Leader()
	return p.ByRaftID(id)
}

// ByRaftID returns the node of a member of the Raft group.
func (p *Peers) ByRaftID(id string) (identity.Node, bool) {
	if id == "" {
		return identity.Node{}, false
	}
	v, err := p.barn.View(context.Background(), barn.Stale)
	if err != nil {
		return identity.Node{}, false
	}
	n, ok, err := identity.NodeOfRaftID(v, id)
	return n, ok && err == nil
}

// Members names the nodes of the Raft group. One without a record here (its node was removed
// or joined anew, or this replica is behind) is in it under its Raft id, and cannot be
// reached: whoever counts a majority has to count it.
func (p *Peers) Members() []string {
	var out []string
	for _, m := range p.barn.Members() {
		name := m.ID
		if n, ok := p.ByRaftID(m.ID); ok {
			name = n.Name
		}
		out = append(out, name)
	}
	return out
}

// APIAddresses are where a control node's API listens, host:port.
func APIAddresses(n identity.Node) []string {
	return hostPorts(n.Addresses, n.APIPort, nodecfg.PortAPI)
}

// RaftAddresses are where a control node's Raft port is.
func RaftAddresses(n identity.Node) []string {
	return hostPorts(n.Addresses, n.RaftPort, nodecfg.PortRaft)
}

func hostPorts(hosts []string, port uint16, otherwise int) []string {
	if port == 0 {
		port = uint16(otherwise)
	}
	out := make([]string, len(hosts))
	for i, h := range hosts {
		out[i] = net.JoinHostPort(h, strconv.Itoa(int(port)))
	}
	return out
}

// WhileLeads ends ctx when another node than leader is known to lead. stop must be called.
func (p *Peers) WhileLeads(ctx context.Context, leader string) (_ context.Context, stop func()) {
	return whileLeads(ctx, leader, p.LeaderNode, p.scaled(lookAtLeader))
}

// StatusOf asks a control node how it is, and waits for a time at most, before the time scale.
func (p *Peers) StatusOf(ctx context.Context, node string, most time.Duration) (*v1.ClusterStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, p.scaled(most))
	defer cancel()
	cc, err := p.Conn(node)
	if err != nil {
		return nil, err
	}
	return v1.NewClusterServiceClient(cc).Status(ctx, &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
}
