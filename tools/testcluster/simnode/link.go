package simnode

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
)

// link is a node's network link. While it is down, writes are held back, as TCP would hold them for retransmission.
type link struct {
	address netip.Addr
	down    atomic.Pointer[chan struct{}] // nil while the link is up; the channel is closed when it comes up
}

func (l *link) plug(connected bool) {
	if !connected {
		l.down.CompareAndSwap(nil, new(make(chan struct{})))
	} else if up := l.down.Swap(nil); up != nil {
		close(*up)
	}
}

func (l *link) dial(ctx context.Context, address string) (net.Conn, error) {
	if up := l.down.Load(); up != nil {
		select {
		case <-*up:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: l.address.AsSlice()}, KeepAlive: -1}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return linkConn{c, l}, nil
}

type linkConn struct {
	net.Conn
	link *link
}

func (c linkConn) Write(p []byte) (int, error) {
	if up := c.link.down.Load(); up != nil {
		<-*up
	}
	return c.Conn.Write(p)
}
