package simnet

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/internal/retry"
)

// clientPort is the source port of all connections. Nothing looks a connection up by its ports.
const clientPort = 32768

// Process owns the sockets of one process on a host.
type Process struct {
	network *Network
	host    netip.Addr
	killed  bool
}

// NewProcess returns a process that has no sockets yet.
func (n *Network) NewProcess(host netip.Addr) *Process { return &Process{network: n, host: host} }

// Kill is like CloseAll, but also prevents the process from opening new sockets.
func (p *Process) Kill() {
	p.network.change(func() { p.killed = true })
	p.CloseAll()
}

// CloseAll closes the process's connections and frees its ports, as the kernel does when a process exits.
func (p *Process) CloseAll() {
	n := p.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for address, l := range n.listeners {
		if l.owner == p {
			delete(n.listeners, address)
		}
	}
	for c := range n.conns {
		if c.owner == p {
			c.closeLocked()
		}
	}
}

// Listen listens on the port of address. The listener reports address as its own, even if that is a wildcard.
func (p *Process) Listen(_ context.Context, address string) (net.Listener, error) {
	requested, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	n := p.network
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &listener{owner: p, requested: requested, bound: netip.AddrPortFrom(p.host, requested.Port()), changed: sync.NewCond(&n.mu)}
	if p.killed {
		return nil, net.ErrClosed
	}
	if n.listeners[l.bound] != nil {
		return nil, syscall.EADDRINUSE
	}
	n.listeners[l.bound] = l
	return l, nil
}

var errNoResponse = errors.New("no response")

// Dial connects to an IP address and port. While there is no response, it retries with the backoff of Linux.
func (p *Process) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	for backoff := retry.Exponential(time.Second, time.Minute); ; {
		c, err := p.connect(to)
		if err == nil {
			return c, nil
		}
		if errors.Is(err, errNoResponse) {
			err = backoff.Wait(ctx)
		}
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
		}
	}
}

func (p *Process) connect(to netip.AddrPort) (*conn, error) {
	n := p.network
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to]
	switch {
	case p.killed:
		return nil, net.ErrClosed
	case !n.delivers(p.host, to.Addr()) || !n.delivers(to.Addr(), p.host):
		return nil, errNoResponse
	case l == nil:
		return nil, syscall.ECONNREFUSED
	}
	client, server := p.newConn(clientPort), l.owner.newConn(to.Port())
	client.peer, server.peer = server, client
	l.backlog = append(l.backlog, server)
	l.changed.Broadcast()
	return client, nil
}

type listener struct {
	owner            *Process
	requested, bound netip.AddrPort
	changed          *sync.Cond
	backlog          []*conn
	closed           bool
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.requested) }

func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for !l.closed && len(l.backlog) == 0 {
		l.changed.Wait()
	}
	if l.closed {
		return nil, net.ErrClosed
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	n := l.owner.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.bound] == l {
		delete(n.listeners, l.bound)
	}
	for _, c := range l.backlog {
		c.closeLocked()
	}
	l.closed = true
	l.changed.Broadcast()
	return nil
}
