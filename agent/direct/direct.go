// Package direct connects the slices of a batch run on the nodes' own addresses, so that their shuffles are encrypted
// only once, by the slices' mutual TLS.
//
// A slice asks its agent on slicechan.DirectSocket. That agent asks the peer's agent, with both node certificates. The
// agents then drop their own TLS, and let the kernel copy the slices' bytes.
//
// A connection exists only while the network policy would allow it in the tunnel: each agent checks that its slice has
// the other as a peer, and the receiving agent checks that the caller's node owns the source address. No slice gets a
// socket of the node's network.
//
// It is best effort. The connections end with either agent, and a slice then uses the tunnel.
package direct

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
)

// Node is another node of the cluster.
type Node struct {
	Name  string
	Agent netip.AddrPort // where it serves Route
}

// Config configures a Router.
type Config struct {
	TLS *tls.Config // for connections to other agents
	// NodeOf returns the node whose prefix contains a slice's address.
	NodeOf    func(netip.Addr) (Node, bool)
	TimeScale retry.Scale
	Log       *slog.Logger
}

// Router holds the direct connections of one node. It is safe for concurrent use.
type Router struct {
	cfg Config

	mu     sync.Mutex
	slices map[netip.Addr]*served
	// unreachable holds the time of the latest attempt for each node whose agent could not be used.
	unreachable map[Node]time.Time
}

// New returns a Router without slices.
func New(cfg Config) *Router {
	return &Router{cfg: cfg, slices: map[netip.Addr]*served{}, unreachable: map[Node]time.Time{}}
}

// Slice is a running slice of this node.
type Slice struct {
	Address netip.Addr
	// HasPeer reports whether the slice may exchange data with an address. Call Router.Recheck when that changes.
	HasPeer func(netip.Addr) bool
	// Dial connects to the slice's own listener.
	Dial func(context.Context) (net.Conn, error)
}

// served is a slice and its connections.
type served struct {
	Slice
	ctx   context.Context
	conns map[*connection]bool // guarded by Router.mu
}

type connection struct {
	peer netip.Addr
	end  context.CancelFunc
}

// maxConnections limits the connections of a slice, because each takes six descriptors in the agent. It allows one to and
// one from each worker of the widest run.
const maxConnections = 2*slicechan.MaxWorkers + 64

// requestTimeout limits each exchange before a connection carries data. The time scale applies.
const requestTimeout = 5 * time.Second

// Serve accepts a slice's requests on l, and those of its peers in ServeHTTP. It closes l and the slice's connections
// once ctx is done.
func (r *Router) Serve(ctx context.Context, s Slice, l net.Listener) error {
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { l.Close() })
	from := &served{Slice: s, ctx: ctx, conns: map[*connection]bool{}}
	defer r.register(from)()
	slots := make(chan struct{}, maxConnections) // The slice could open connections and never name a peer.
	for {
		c, err := l.Accept()
		if err != nil && ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		select {
		case slots <- struct{}{}:
			requests.Go(func() {
				if err := r.connect(from, c); err != nil {
					r.cfg.Log.Debug("a shuffle uses the tunnel", "slice", s.Address, "err", err)
				}
				<-slots
			})
		default:
			c.Close()
		}
	}
}

func (r *Router) register(s *served) (unregister func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slices[s.Address] = s
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.slices[s.Address] == s {
			delete(r.slices, s.Address)
		}
	}
}

// Recheck closes the connections between a slice and the addresses that are no longer its peers.
func (r *Router) Recheck(address netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.slices[address]; s != nil {
		for c := range s.conns {
			if !s.HasPeer(c.peer) {
				c.end()
			}
		}
	}
}

// admit registers a connection between a slice of this node and a peer. It must end when ctx is done.
func (r *Router) admit(address, peer netip.Addr) (_ *served, ctx context.Context, done func(), _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.slices[address]
	if s == nil || !s.HasPeer(peer) {
		return nil, nil, nil, errors.New("the slices are not peers")
	}
	if len(s.conns) >= maxConnections {
		return nil, nil, nil, errors.New("the slice has too many connections")
	}
	ctx, cancel := context.WithCancel(s.ctx)
	c := &connection{peer, cancel}
	s.conns[c] = true
	return s, ctx, func() {
		cancel()
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(s.conns, c)
	}, nil
}

// connect handles one request of a slice, and returns when its connection has ended.
func (r *Router) connect(from *served, slice net.Conn) error {
	defer slice.Close()
	defer context.AfterFunc(from.ctx, func() { slice.Close() })()
	var address [16]byte
	if _, err := io.ReadFull(slice, address[:]); err != nil {
		return err
	}
	q := request{From: from.Address, To: netip.AddrFrom16(address)}
	_, ctx, done, err := r.admit(q.From, q.To)
	if err != nil {
		return err
	}
	defer done()
	node, ok := r.cfg.NodeOf(q.To)
	if !ok {
		return errors.New("no known node has the peer")
	}
	if isDown, isDue := r.isUnreachable(node); isDown {
		slice.Close() // Only the first slice waits for a node that drops the packets.
		if !isDue {
			return errors.New("the peer's agent was unreachable")
		}
	}
	remote, err := r.dialAgent(ctx, node, q)
	if ctx.Err() == nil {
		r.noteOutcome(node, err)
	}
	if err != nil {
		return err
	}
	defer remote.Close()
	if _, err := slice.Write([]byte{1}); err != nil {
		return err
	}
	join(ctx, slice, remote)
	return nil
}

// join copies between two connections until they end, or ctx is done.
func join(ctx context.Context, a, b net.Conn) {
	defer context.AfterFunc(ctx, func() {
		a.Close()
		b.Close()
	})()
	egress.Join(a, a, b)
}

// retryInterval is the time after which an unreachable agent is tried again. The time scale applies.
const retryInterval = time.Minute

// isUnreachable reports whether the latest attempt to use a node's agent has failed, and whether the caller should make
// another.
func (r *Router) isUnreachable(n Node) (isDown, isDue bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	tried, isDown := r.unreachable[n]
	if isDue = isDown && time.Since(tried) > r.cfg.TimeScale.Apply(retryInterval); isDue {
		r.unreachable[n] = time.Now()
	}
	return isDown, isDue
}

func (r *Router) noteOutcome(n Node, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil || errors.Is(err, errRefused) {
		delete(r.unreachable, n)
		return
	}
	if _, known := r.unreachable[n]; !known {
		r.cfg.Log.Info("shuffles use the tunnel, because a node's agent does not accept them", "node", n.Name, "err", err)
	}
	r.unreachable[n] = time.Now()
}
