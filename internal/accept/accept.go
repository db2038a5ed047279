// Package accept accepts connections on a TLS port. Anyone can reach such a port, so the package guarantees that
// every handshake has a deadline, that one address holds at most half of the pending handshakes, and that callers
// receive only connections whose handshake is complete.
package accept

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/runink/runink/internal/retry"
)

// maxHandshakes limits pending handshakes, each of which costs a goroutine and a signature. One address may hold at
// most half of them. Otherwise a client that never finishes its handshakes could lock out every node.
const maxHandshakes = 256

// Run accepts connections until ctx is done or the listener is closed, and then waits for all serve calls to return.
// serve must complete the handshake before its context expires, and then hand the connection off.
func Run(ctx context.Context, l net.Listener, handshakeTimeout time.Duration, log *slog.Logger, serve func(context.Context, net.Conn)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, maxHandshakes)
	pending := NewShares(maxHandshakes, maxHandshakes/2)
	for {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			// Out of descriptors, or a connection reset before it was accepted.
			log.Warn("cannot accept a connection", "err", err)
			if retry.Sleep(ctx, 50*time.Millisecond) != nil {
				return
			}
			continue
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			conn.Close()
			return
		}
		if !pending.Take(conn.RemoteAddr()) {
			conn.Close()
			<-slots
			continue
		}
		wg.Go(func() {
			defer func() {
				pending.Release(conn.RemoteAddr())
				<-slots
			}()
			handshakeCtx, cancel := context.WithTimeout(ctx, handshakeTimeout)
			defer cancel()
			serve(handshakeCtx, conn)
		})
	}
}

// lingerTimeout limits how long a refused client may take to close its connection.
const lingerTimeout = time.Second

// Refuse closes a connection whose handshake has failed, once the client has had time to read why. In TLS 1.3 a client
// starts sending before the server has checked its certificate. Closing at once would answer that data with a reset,
// and the client would see "broken pipe" instead of the alert (RFC 9112, section 9.6).
func Refuse(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, lingerTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	for discarded := make([]byte, 4<<10); ; {
		if _, err := conn.Read(discarded); err != nil {
			return
		}
	}
}

// Queue is a net.Listener that returns the connections passed to Put.
type Queue struct {
	addr   net.Addr
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

// NewQueue returns a Queue whose Addr is addr.
func NewQueue(addr net.Addr) *Queue {
	return &Queue{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Put blocks until Accept returns c. It returns false if the queue is closed or ctx is done first.
func (q *Queue) Put(ctx context.Context, c net.Conn) bool {
	select {
	case q.conns <- c:
		return true
	case <-q.closed:
	case <-ctx.Done():
	}
	return false
}

// Accept implements net.Listener.
func (q *Queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (q *Queue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

// Addr implements net.Listener.
func (q *Queue) Addr() net.Addr { return q.addr }

// tlsListener performs the TLS handshake on a listener's connections.
type tlsListener struct {
	*Queue
	inner  net.Listener
	cancel context.CancelFunc
	done   chan struct{}
}

// TLS wraps l in a listener that returns only connections whose TLS handshake has succeeded.
func TLS(l net.Listener, config *tls.Config, handshakeTimeout time.Duration, log *slog.Logger) net.Listener {
	ctx, cancel := context.WithCancel(context.Background())
	t := &tlsListener{Queue: NewQueue(l.Addr()), inner: l, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(t.done)
		Run(ctx, l, handshakeTimeout, log, func(handshakeCtx context.Context, conn net.Conn) {
			c := tls.Server(conn, config)
			if err := c.HandshakeContext(handshakeCtx); err != nil {
				log.Debug("TLS handshake failed", "remote", conn.RemoteAddr().String(), "err", err)
				Refuse(handshakeCtx, conn)
			} else if !t.Put(ctx, c) {
				c.Close()
			}
		})
	}()
	return t
}

// Close implements net.Listener. Connections that were already accepted stay open.
func (t *tlsListener) Close() error {
	t.cancel()
	err := errors.Join(t.inner.Close(), t.Queue.Close())
	<-t.done
	return err
}
