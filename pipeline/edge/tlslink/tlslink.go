// Package tlslink connects the processes of a run on different nodes, over TCP with mutual TLS.
//
// Each end checks that the other's certificate identifies the expected run, slice and epoch. A process of an older
// epoch therefore never gets a connection.
package tlslink

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/edge"
	"github.com/runink/runink/pipeline/edge/slicetls"
)

// dialTimeout limits one attempt to open a TCP connection. The peer's node drops packets until it has installed the
// peer's network policy, and TCP doubles the time between its retransmissions.
const dialTimeout = 5 * time.Second

// noKeepAlive lets a connection survive while both ends are frozen and the network is down. A link has its own pings.
const noKeepAlive = -1

// Network implements edge.Network.
type Network struct{}

// conn closes without TLS's alert, which could block. A link has its own final message.
type conn struct{ *tls.Conn }

func (c conn) Close() error { return c.NetConn().Close() }

// Dial implements edge.Network.
//
// Errors: Timeout, with the reason why the last attempt failed.
func (Network) Dial(ctx context.Context, addr string, id edge.TLS, peer string) (edge.Conn, error) {
	identity, err := slicetls.Load(id.Cert, id.Key, id.CA)
	if err != nil {
		return nil, err
	}
	backoff := retry.Jittered(10*time.Millisecond, time.Second)
	var lastErr error
	for {
		c, err := dial(ctx, addr, identity.Client(peer))
		if err == nil {
			return c, nil
		}
		if lastErr == nil || ctx.Err() == nil {
			lastErr = err
		}
		if backoff.Wait(ctx) != nil {
			return nil, errs.E(errs.Timeout, "connect to "+peer, "%v", lastErr).
				WithHint("if both slices are healthy, check that their nodes can reach each other over UDP")
		}
	}
}

func dial(ctx context.Context, addr string, config *tls.Config) (edge.Conn, error) {
	raw, err := (&net.Dialer{Timeout: dialTimeout, KeepAlive: noKeepAlive}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c := tls.Client(raw, config)
	if err := c.HandshakeContext(ctx); err != nil {
		_ = raw.Close() // a cancelled handshake has closed it already
		return nil, err
	}
	return conn{c}, nil
}

type listener struct {
	tcp    net.Listener
	config *tls.Config
	peers  map[string]*expected // by URI
	ctx    context.Context      // done when the listener is closed or has failed
	stop   context.CancelCauseFunc
	wg     sync.WaitGroup
}

// expected is a peer that may connect once.
type expected struct {
	once sync.Once
	conn chan edge.Conn
}

// Listen implements edge.Network.
func (Network) Listen(ctx context.Context, addr string, id edge.TLS, peers []string) (edge.Listener, error) {
	const op = "listen for slices"
	identity, err := slicetls.Load(id.Cert, id.Key, id.CA)
	if err != nil {
		return nil, err
	}
	tcp, err := (&net.ListenConfig{KeepAlive: noKeepAlive}).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	l := &listener{tcp: tcp, config: identity.Server(), peers: map[string]*expected{}}
	l.config.SessionTicketsDisabled = true
	l.ctx, l.stop = context.WithCancelCause(ctx)
	for _, uri := range peers {
		l.peers[uri] = &expected{conn: make(chan edge.Conn, 1)}
	}
	l.wg.Go(func() {
		for {
			raw, err := tcp.Accept()
			if err != nil {
				l.stop(errs.E(errs.Unavailable, op, "%w", err))
				return
			}
			l.wg.Go(func() {
				if !l.admit(tls.Server(raw, l.config)) {
					_ = raw.Close() // the other end reports the failure
				}
			})
		}
	})
	return l, nil
}

// admit reports whether c is the first connection of an expected peer, and if so passes it to Accept.
func (l *listener) admit(c *tls.Conn) (admitted bool) {
	if c.HandshakeContext(l.ctx) != nil {
		return false
	}
	if p := l.peers[slicetls.PeerURI(new(c.ConnectionState()))]; p != nil {
		p.once.Do(func() {
			p.conn <- conn{c}
			admitted = true
		})
	}
	return admitted
}

// Accept implements edge.Listener.
func (l *listener) Accept(ctx context.Context, peer string) (edge.Conn, error) {
	select {
	case c := <-l.peers[peer].conn:
		return c, nil
	case <-l.ctx.Done():
		return nil, context.Cause(l.ctx)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Close implements edge.Listener.
func (l *listener) Close() error {
	err := l.tcp.Close()
	l.stop(nil)
	l.wg.Wait()
	for _, p := range l.peers {
		select {
		case c := <-p.conn:
			err = errors.Join(err, c.Close())
		default:
		}
	}
	return err
}
