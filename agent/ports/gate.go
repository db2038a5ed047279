package ports

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/netpol"
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// gate decides the connections that the processes of one network namespace open.
type gate struct {
	*netpol.Gate
	r     *Router
	enter func(func() error) error
	// reach returns the other end of a connection. With an error it says whether the connection has a way of its own.
	reach func(context.Context, netpol.Opening) (c net.Conn, passes bool, err error)
}

// serve returns when ctx has ended, and with it all connections.
func (g gate) serve(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		<-ctx.Done()
		g.note(ctx, g.Close())
	})
	var deciding sync.Map
	for {
		all, err := g.Next()
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		for _, o := range all {
			pair := [2]netip.AddrPort{o.From, o.To}
			done, ok := g.r.admit(o.UID)
			if !ok {
				g.note(ctx, g.Delay(o))
				continue
			}
			wg.Go(func() {
				defer done()
				if _, repeated := deciding.LoadOrStore(pair, nil); repeated {
					g.note(ctx, g.Delay(o))
					return
				}
				client, server, err := g.decide(ctx, o)
				deciding.Delete(pair)
				if g.note(ctx, err); server != nil {
					defer server.Close()
				}
				if client != nil {
					defer client.Close()
					defer context.AfterFunc(ctx, func() { g.note(ctx, errors.Join(client.Close(), server.Close())) })()
					egress.Join(client, client, server)
				}
			})
		}
	}
}

func (g gate) note(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil && !errors.Is(err, errNobody) {
		g.r.cfg.Log.Warn("a user's connection was not made", "err", err)
	}
}

// decide returns both ends of a connection that the agent carries.
func (g gate) decide(ctx context.Context, o netpol.Opening) (client, server net.Conn, err error) {
	server, passes, err := g.reach(ctx, o)
	switch {
	case err != nil && passes:
		g.note(ctx, err)
		return nil, nil, g.Pass(o)
	case err != nil:
		g.note(ctx, err)
		return nil, nil, g.Refuse(o)
	}
	var l *net.TCPListener
	if err := g.enter(func() (err error) {
		l, err = net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(netip.AddrPortFrom(loopback, 0)))
		return err
	}); err != nil {
		return nil, server, errors.Join(err, g.Refuse(o))
	}
	defer l.Close()
	if err := errors.Join(l.SetDeadline(time.Now().Add(g.r.cfg.Timeout)), g.Turn(o, l.Addr().(*net.TCPAddr).AddrPort().Port())); err != nil {
		return nil, server, err
	}
	for {
		c, err := l.AcceptTCP()
		if err != nil {
			return nil, server, err
		}
		if wanted(c) == o.To { // Another user may have found the listener.
			return c, server, nil
		}
		c.Close()
	}
}

// wanted returns the address that a connection had before the gate turned it, or the zero value.
func wanted(c *net.TCPConn) (to netip.AddrPort) {
	raw, err := c.SyscallConn()
	if err != nil || raw.Control(func(fd uintptr) {
		// The answer is a sockaddr_in, for which package unix has no call of its own.
		if a, err := unix.GetsockoptIPv6Mreq(int(fd), unix.SOL_IP, unix.SO_ORIGINAL_DST); err == nil {
			to = netip.AddrPortFrom(netip.AddrFrom4([4]byte(a.Multiaddr[4:])), uint16(a.Multiaddr[2])<<8|uint16(a.Multiaddr[3]))
		}
	}) != nil {
		return netip.AddrPort{}
	}
	return to
}
