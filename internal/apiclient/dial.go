package apiclient

import (
	"context"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/runink/runink/internal/retry"
)

const (
	connectTimeout       = 3 * time.Second
	nodeHandshakeTimeout = 20 * time.Second
)

// nodeDialOptions applies connectTimeout only to the TCP connection, and allows more time for the TLS handshake. When
// all nodes boot at once, their handshakes queue at the control nodes. If the nodes gave up while queued, the control
// nodes would spend all their time on handshakes that nobody is waiting for any more.
func (c *Client) nodeDialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithContextDialer(c.dialTCP),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: c.cfg.TimeScale.Apply(nodeHandshakeTimeout), Backoff: backoffConfig()}),
	}
}

// paceDial keeps the connection attempts to one address a sixth to a third of a lease apart, if the cluster is large.
// With gRPC's backoff alone, thousands of nodes would keep an overloaded control node busy with closing connections.
// That backoff is fixed before the node learns the size of its cluster.
func (c *Client) paceDial(ctx context.Context, address string) error {
	c.mu.Lock()
	delay := max(0, time.Until(c.nextDial[address]))
	delay = min(delay, 2*c.redialDelay) // Retired connections dial the same address, and must not build up a queue.
	c.nextDial[address] = time.Now().Add(delay + c.redialDelay + rand.N(c.redialDelay+1))
	c.mu.Unlock()
	return retry.Sleep(ctx, delay)
}

func (c *Client) dialTCP(ctx context.Context, address string) (conn net.Conn, err error) {
	if err := c.paceDial(ctx, address); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.TimeScale.Apply(connectTimeout))
	defer cancel()
	if c.cfg.Dial != nil {
		conn, err = c.cfg.Dial(ctx, address)
	} else {
		conn, err = (&net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: -1, Interval: -1, Count: -1}}).DialContext(ctx, "tcp", address) // as gRPC does
	}
	if err == nil {
		c.lastDialed.Store(new(time.Now()))
	}
	return conn, err
}

// awaitsHandshake reports whether a joining node has reached a control node that is probably only busy. Trying the
// other control nodes as well would triple their load. An agent cannot afford to wait, because its lease is running.
func (c *Client) awaitsHandshake() bool {
	dialed := c.lastDialed.Load()
	return c.cfg.joining && dialed != nil && time.Since(*dialed) < c.cfg.TimeScale.Apply(nodeHandshakeTimeout/4)
}

// backoffConfig returns the reconnect backoff for a single connection. Calls do not wait for it, because the Client
// fails over to another address. In a large cluster, paceDial lengthens it.
func backoffConfig() backoff.Config {
	return backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 3 * time.Second}
}

// isCertificateError reports whether a connection failed because of certificate verification. gRPC exposes this only
// in the message text. Retrying such a failure at the same address is pointless, because it would reach the same
// peer and fail again.
func isCertificateError(msg string) bool {
	if strings.Contains(msg, "remote error: tls: ") {
		return true // the peer rejected our certificate
	}
	return strings.Contains(msg, "authentication handshake failed") &&
		(strings.Contains(msg, "check pin") || strings.Contains(msg, "verify "))
}
