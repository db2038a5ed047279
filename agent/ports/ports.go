// Package ports proxies TCP connections between a user's programs on submit hosts and the same user's jobs.
//
// A job has its own network namespace, with one address from the Jobs range. A netpol.Gate in that namespace, and
// another on each submit host, holds back new connections to job addresses and node addresses. The agent asks the
// destination node's agent whether the same user is listening on the port. If so, the two agents relay the data over
// mutual TLS. Otherwise the connection continues on its normal route. The data never passes through the control
// plane, and a connection closes if either agent exits.
package ports

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/wake"
)

// Jobs is the range of job addresses. Each address combines 14 bits of the node's prefix with 12 bits of the slice's
// address. No site routes this range.
var Jobs = netip.MustParsePrefix("244.0.0.0/6")

const nodeBits, slotBits = 14, 12

// AddressOf derives a job's address from its slice's overlay address.
func AddressOf(slice netip.Addr) netip.Addr {
	a := slice.As16()
	node, slot := uint32(binary.BigEndian.Uint16(a[6:]))%(1<<nodeBits), uint32(binary.BigEndian.Uint16(a[14:]))%(1<<slotBits)
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, binary.BigEndian.Uint32(Jobs.Addr().AsSlice())|node<<slotBits|slot)))
}

// Config configures a Router.
type Config struct {
	Node string
	TLS  *tls.Config // for connections to other agents
	// FindPeer looks up an address that belongs to none of the nodes from SetNodes. It returns nil if no node has it.
	FindPeer func(context.Context, netip.Addr) (*apiv1.Peer, error)
	// Authorize returns nil if another node is authorized to act on a user's behalf.
	Authorize func(ctx context.Context, node string, uid uint32) error
	Timeout   time.Duration // for a request to another agent
	Log       *slog.Logger
	// Connected reports whether the node has a leader. Without one, earlier authorizations stay valid.
	Connected func() bool
}

// Router proxies users' connections on one node.
type Router struct {
	cfg Config

	mu         sync.Mutex
	nodes      []Node // includes this node
	changed    chan struct{}
	jobs       map[*Job]bool
	authorized map[authorizationKey]time.Time
	openConns  map[uint32]int // number of open connections by uid
}

// New returns a router with an empty node list.
func New(cfg Config) *Router {
	return &Router{cfg: cfg, changed: make(chan struct{}, 1), jobs: map[*Job]bool{}, authorized: map[authorizationKey]time.Time{}, openConns: map[uint32]int{}}
}

// Node is a node of the cluster.
type Node struct {
	Name       string
	Addresses  []netip.Addr
	SubmitHost bool
	prefix     netip.Prefix
	jobs       netip.Prefix
}

// IPv4 returns the node's non-loopback IPv4 addresses, which are the only ones that a gate can intercept.
func (n Node) IPv4() []netip.Addr {
	return slicesx.Without(n.Addresses, func(a netip.Addr) bool { return !a.Is4() || a.IsLoopback() })
}

func nodeOf(p *apiv1.Peer) Node {
	n := Node{Name: p.Node, Addresses: nodecfg.ParseAddresses(p.Addresses), SubmitHost: p.SubmitHost}
	if prefix, err := netip.ParsePrefix(p.Prefix); err == nil {
		n.prefix, n.jobs = prefix, netip.PrefixFrom(AddressOf(prefix.Addr()), 32-slotBits)
	}
	return n
}

// SetNodes replaces the router's list of nodes, which must include this node.
func (r *Router) SetNodes(peers []*apiv1.Peer) {
	nodes := slicesx.Map(peers, nodeOf)
	r.mu.Lock()
	defer r.mu.Unlock()
	same := func(a, b Node) bool {
		return a.Name == b.Name && a.SubmitHost == b.SubmitHost && a.jobs == b.jobs && slices.Equal(a.Addresses, b.Addresses)
	}
	if !slices.EqualFunc(r.nodes, nodes, same) {
		r.nodes = nodes
		wake.Up(r.changed)
	}
}

// Nodes returns the nodes from SetNodes. The caller must not modify the result.
func (r *Router) Nodes() []Node {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nodes
}

func (r *Router) find(match func(Node) bool) (Node, bool) {
	nodes := r.Nodes()
	return slicesx.Find(nodes, match)
}

// NodeByName returns the node with the given name.
func (r *Router) NodeByName(name string) (Node, bool) {
	return r.find(func(n Node) bool { return n.Name == name })
}

// lookUpOwner is like owner, but also finds the nodes that a partial peer list omits.
func (r *Router) lookUpOwner(ctx context.Context, a netip.Addr) (Node, bool, error) {
	if n, ok := r.owner(a); ok {
		return n, true, nil
	}
	candidates := []netip.Addr{a}
	if Jobs.Contains(a) {
		self, _ := r.NodeByName(r.cfg.Node)
		candidates = overlayAddresses(self.prefix, a)
	}
	for _, candidate := range candidates {
		if p, err := r.cfg.FindPeer(ctx, candidate); err != nil {
			return Node{}, false, err
		} else if p != nil {
			return nodeOf(p), true, nil
		}
	}
	return Node{}, false, nil
}

// overlayAddresses reverses AddressOf. It returns an address in each node prefix from which a job's address may have
// been derived. sibling is the prefix of any node in the cluster.
func overlayAddresses(sibling netip.Prefix, job netip.Addr) (all []netip.Addr) {
	a := sibling.Addr().As16()
	for node := (binary.BigEndian.Uint32(job.AsSlice()) >> slotBits) % (1 << nodeBits); node < 1<<16; node += 1 << nodeBits {
		binary.BigEndian.PutUint16(a[6:], uint16(node))
		all = append(all, netip.AddrFrom16(a))
	}
	return all
}

// userConnections limits the connections per user, so that one user cannot exhaust the agent's descriptors.
const userConnections = 4096

// admit counts a connection against the user's limit until done is called. It returns false if the limit has been
// reached.
func (r *Router) admit(uid uint32) (done func(), ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.openConns[uid] >= userConnections {
		return nil, false
	}
	r.openConns[uid]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.openConns[uid]--; r.openConns[uid] == 0 {
			delete(r.openConns, uid)
		}
	}, true
}
