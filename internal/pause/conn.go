package pause

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"
)

// NoPingTimeout is the ping timeout for HTTP/2 on a connection from Dial or Listen.
const NoPingTimeout = 24 * time.Hour

// noKeepAlive disables TCP keepalives, which would end a connection while both ends are frozen and the network is down.
const noKeepAlive = -1

// Dial opens a TCP connection whose reads fail as those of Read do. The protocol must keep reading and send pings, but
// must have no timeouts of its own.
func (d *Detector) Dial(ctx context.Context, address string, silence time.Duration) (net.Conn, error) {
	c, err := (&net.Dialer{KeepAlive: noKeepAlive}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, cmp.Or(context.Cause(ctx), err))
	}
	return watchedConn{c, d, silence}, nil
}

// Listen accepts connections like those of Dial.
func (d *Detector) Listen(ctx context.Context, address string, silence time.Duration) (net.Listener, error) {
	l, err := (&net.ListenConfig{KeepAlive: noKeepAlive}).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return watchedListener{l, d, silence}, nil
}

type watchedConn struct {
	net.Conn
	d       *Detector
	silence time.Duration
}

func (c watchedConn) Read(p []byte) (int, error) { return c.d.Read(c.Conn, p, c.silence) }

type watchedListener struct {
	net.Listener
	d       *Detector
	silence time.Duration
}

func (l watchedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return watchedConn{c, l.d, l.silence}, nil
}
