// Package ports joins the TCP connections between a user's programs on submit hosts and that user's jobs.
//
// A job has a network of its own, in which it has one address of Jobs. A netpol.Gate there, and one on each submit host,
// holds a new connection to such an address or to a node. The agent asks the agent of that node whether the same user
// listens on the port. If so, the two carry the bytes between them inside mutual TLS. Otherwise the connection goes where it
// would have gone. The bytes never pass through the control plane, and the connections end with either agent.
package ports

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// Jobs has the addresses of jobs: 14 bits of the node's prefix and 12 bits of the slice's address. No site routes the range.
var Jobs = netip.MustParsePrefix("244.0.0.0/6")

const slotBits = 12

// AddressOf returns the address of a job by that of its slice.
func AddressOf(slice netip.Addr) netip.Addr {
	a := slice.As16()
	node, slot := uint32(binary.BigEndian.Uint16(a[6:]))%(1<<14), uint32(binary.BigEndian.Uint16(a[14:]))%(1<<slotBits)
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, binary.BigEndian.Uint32(Jobs.Addr().AsSlice())|node<<slotBits|slot)))
}

// Config is what a Router needs of its agent.
type Config struct {
	Node string
	TLS  *tls.Config // for connections to other agents
	// Vouch returns nil if another node may act for a user.
	Vouch   func(ctx context.Context, node string, uid uint32) error
	Timeout time.Duration // of a question to another agent
	Log     *slog.Logger
}

// Router is the part of one node.
type Router struct {
	cfg Config

	mu      sync.Mutex
	nodes   []Node // this one is among them
	changed chan struct{}
	jobs    map[*Job]bool
	vouched map[voucher]time.Time
	open    map[uint32]int // connections by user
}

// New returns a router that knows no node.
func New(cfg Config) *Router {
	return &Router{cfg: cfg, changed: make(chan struct{}, 1), jobs: map[*Job]bool{}, vouched: map[voucher]time.Time{}, open: map[uint32]int{}}
}

// Node is a node of the cluster.
type Node struct {
	Name      string
	Addresses []netip.Addr
	Submits   bool
	jobs      netip.Prefix
}

// IPv4 returns those of the node's addresses that a gate can hold connections to.
func (n Node) IPv4() []netip.Addr {
	return slices.DeleteFunc(slices.Clone(n.Addresses), func(a netip.Addr) bool { return !a.Is4() || a.IsLoopback() })
}

// SetNodes replaces what the router knows of all nodes, including its own.
func (r *Router) SetNodes(peers []*apiv1.Peer) {
	var nodes []Node
	for _, p := range peers {
		n := Node{Name: p.Node, Submits: p.SubmitHost}
		if prefix, err := netip.ParsePrefix(p.Prefix); err == nil {
			n.jobs = netip.PrefixFrom(AddressOf(prefix.Addr()), 32-slotBits)
		}
		for _, text := range p.Addresses {
			if host, _, err := net.SplitHostPort(text); err == nil {
				text = host
			}
			if a, err := netip.ParseAddr(text); err == nil {
				n.Addresses = append(n.Addresses, a.Unmap())
			}
		}
		nodes = append(nodes, n)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	same := func(a, b Node) bool {
		return a.Name == b.Name && a.Submits == b.Submits && a.jobs == b.jobs && slices.Equal(a.Addresses, b.Addresses)
	}
	if !slices.EqualFunc(r.nodes, nodes, same) {
		r.nodes = nodes
		select {
		case r.changed <- struct{}{}:
		default:
		}
	}
}

// Nodes returns all nodes. The caller does not change them.
func (r *Router) Nodes() []Node {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nodes
}

func (r *Router) find(is func(Node) bool) (Node, bool) {
	nodes := r.Nodes()
	if at := slices.IndexFunc(nodes, is); at >= 0 {
		return nodes[at], true
	}
	return Node{}, false
}

// Named returns a node by its name.
func (r *Router) Named(name string) (Node, bool) {
	return r.find(func(n Node) bool { return n.Name == name })
}

// userConnections bounds what one user's connections take of the agent's descriptors.
const userConnections = 4096

// admit counts a connection of a user until done is called.
func (r *Router) admit(uid uint32) (done func(), ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open[uid] >= userConnections {
		return nil, false
	}
	r.open[uid]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.open[uid]--; r.open[uid] == 0 {
			delete(r.open, uid)
		}
	}, true
}
