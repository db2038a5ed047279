package tasknet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/tasks"
)

// Shuffle files are fetched over direct connections, which the agents carry outside the tunnel. Those end when an agent
// restarts, and some networks allow none. A fetch then continues in the tunnel, so only the tunnel decides whether a
// peer is lost. All other requests stay in the tunnel, because they cannot be resumed.

// DirectSockets is implemented by Sockets that have a faster, but less reliable, way to reach a peer.
type DirectSockets interface {
	DialDirect(ctx context.Context, p tasks.Peer) (net.Conn, error)
}

// DialDirect implements DirectSockets.
func (s *tcpSockets) DialDirect(ctx context.Context, p tasks.Peer) (net.Conn, error) {
	address, err := netip.ParseAddrPort(p.Address)
	if err != nil || p.Node() == s.Self.Node() {
		return nil, errors.New("no tunnel leads to the peer")
	}
	c, err := (&net.Dialer{}).DialContext(ctx, "unix", slicechan.DirectSocket)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { c.Close() })
	request := address.Addr().As16()
	if _, err = c.Write(request[:]); err == nil {
		_, err = io.ReadFull(c, make([]byte, 1))
	}
	if !stop() || err != nil {
		c.Close()
		return nil, errors.Join(err, ctx.Err())
	}
	return c, nil
}

// maxLanes limits the direct connections to one peer. One thread decrypts all data of a connection.
const maxLanes = 8

// lanes holds the direct connections to one peer.
type lanes struct {
	network *network
	peer    tasks.Peer

	mu       sync.Mutex
	all      []*lane
	failedAt time.Time
}

type lane struct {
	transport *http.Transport
	fetches   int // that are open
}

// lanesPerPeer gives the process about one connection for each two threads.
func (n *network) lanesPerPeer() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return min(max(runtime.GOMAXPROCS(0)/(2*len(n.clients)), 1), maxLanes)
}

// take returns the lane for a fetch, or nil if it should use the tunnel.
func (l *lanes) take() *lane {
	sockets, ok := l.network.sockets.(DirectSockets)
	limit := l.network.lanesPerPeer()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !ok || !l.failedAt.IsZero() && time.Since(l.failedAt) < l.network.PingAfter {
		return nil
	}
	if len(l.all) < limit && !slices.ContainsFunc(l.all, func(x *lane) bool { return x.fetches == 0 }) {
		l.all = append(l.all, &lane{transport: l.newTransport(sockets)})
	}
	least := slices.MinFunc(l.all, func(a, b *lane) int { return a.fetches - b.fetches })
	least.fetches++
	return least
}

func (l *lanes) newTransport(sockets DirectSockets) *http.Transport {
	timeout := l.network.PingAfter
	t := l.network.transportTo(l.peer, func(ctx context.Context) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return sockets.DialDirect(ctx, l.peer)
	})
	t.TLSHandshakeTimeout, t.HTTP2.PingTimeout = timeout, timeout
	return t
}

func (l *lanes) release(x *lane, hasFailed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	x.fetches--
	if hasFailed {
		l.failedAt = time.Now()
	}
}

func (l *lanes) closeIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range l.all {
		x.transport.CloseIdleConnections()
	}
}

// Fetch implements tasks.Client.
func (c *client) Fetch(ctx context.Context, ids []shuffle.ID, partition int) (io.ReadCloser, error) {
	f := &resumedFetch{ctx: ctx, client: c, request: fetchRequest{ids, partition}, lane: c.lanes.take()}
	var err error
	if f.lane != nil {
		direct := caller{c.url, f.lane.transport}
		if f.body, err = direct.open(ctx, "/fetch", f.request); err == nil {
			return f, nil
		}
	}
	if err := f.useTunnel(); err != nil {
		return nil, err
	}
	return f, nil
}

// resumedFetch is a fetch that moves to the tunnel if its direct connection fails. A peer always returns the same bytes
// for a request.
type resumedFetch struct {
	ctx     context.Context
	client  *client
	request fetchRequest

	lane     *lane // nil in the tunnel
	body     io.ReadCloser
	received int64
}

func (f *resumedFetch) leaveLane(hasFailed bool) {
	if f.lane != nil {
		f.client.lanes.release(f.lane, hasFailed)
		f.lane = nil
	}
}

func (f *resumedFetch) useTunnel() error {
	f.leaveLane(f.ctx.Err() == nil)
	body, err := f.client.open(f.ctx, "/fetch", f.request)
	if err != nil {
		return err
	}
	f.body = body
	_, err = io.CopyN(io.Discard, body, f.received)
	if errors.Is(err, io.EOF) {
		return errs.E(errs.Corrupt, "", "the output has become shorter")
	}
	return err
}

// Read implements io.Reader.
func (f *resumedFetch) Read(p []byte) (int, error) {
	n, err := f.body.Read(p)
	f.received += int64(n)
	if f.lane == nil || err == nil || errs.IsAny(err, io.EOF, errs.Corrupt) {
		return n, err
	}
	f.body.Close()
	if err := f.useTunnel(); err != nil || n > 0 {
		return n, err
	}
	return f.Read(p)
}

// Close implements io.Closer.
func (f *resumedFetch) Close() error {
	f.leaveLane(false)
	return f.body.Close()
}
