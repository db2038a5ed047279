package barn

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// Transport configures the connections between replicas, which use a dedicated Raft port and mutual TLS.
type Transport struct {
	// Listen is the address on which to accept connections from replicas, such as "[::]:7461".
	Listen string
	// Address returns the current address of a replica's Raft port. If it is nil or returns an error, the address
	// with which the member was added is used. It is called concurrently, once for each new connection, and must not
	// perform linearizable reads on Barn.
	Address func(id string) (string, error)
	// VerifyReplica, if not nil, checks that the peer at a result of Address is the replica with that ID. Raft does not,
	// so it would count a replica twice that has taken over the address of another.
	VerifyReplica func(id string, s tls.ConnectionState) error
	// Server and Client configure the two sides of mutual TLS. Server must require and verify client certificates,
	// and Client must verify server certificates. Both must accept only control nodes. If Client.ServerName is
	// empty, the host of the dialled address is used.
	Server, Client *tls.Config
	// Reverify, if not nil, periodically re-verifies the peer of a connection that is in use. If it returns an error,
	// the connection is closed and Raft opens a new one.
	Reverify func(tls.ConnectionState) error
	// Network opens the sockets. If it is nil, TCP is used.
	Network Network

	// Custom overrides all of the above. It is for in-process tests.
	Custom raft.Transport
}

// Network opens a node's sockets. The cluster simulation has one in memory.
type Network interface {
	Listen(ctx context.Context, address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

type tcpNetwork struct{}

func (tcpNetwork) Listen(ctx context.Context, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

func (tcpNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// Pool size and timeouts for connections between replicas. raftConnTimeout applies to one append of at most
// maxAppendBytes. A snapshot gets a longer timeout, in proportion to its size.
const (
	raftPool         = 3
	raftConnTimeout  = 10 * time.Second
	reverifyInterval = time.Second
)

func (t *Transport) open(ctx context.Context, id string, scale retry.Scale, log *slog.Logger) (raft.Transport, error) {
	const op = "open barn"
	if t.Custom != nil {
		return t.Custom, nil
	}
	switch {
	case t.Server == nil || t.Client == nil:
		return nil, errs.E(errs.Invalid, op, "replicas require mutual TLS: both a server and a client configuration are required").WithField("transport")
	case t.Server.ClientAuth < tls.RequireAnyClientCert:
		return nil, errs.E(errs.Invalid, op, "the server TLS configuration must require client certificates").WithField("transport.server")
	}
	network := cmp.Or[Network](t.Network, tcpNetwork{})
	ln, err := network.Listen(ctx, t.Listen)
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "raft port: %w", err).WithField("transport.listen")
	}
	timeout := scale.Apply(raftConnTimeout)
	layer := &tlsLayer{Listener: accept.TLS(ln, t.Server, timeout, log), network: network, client: t.Client, verifyReplica: t.VerifyReplica, reverify: t.Reverify}
	conf := &raft.NetworkTransportConfig{
		Stream: layer, MaxPool: raftPool, Timeout: timeout,
		Logger: newHCLogger(log), MsgpackUseNewTimeFormat: true,
	}
	if t.Address != nil {
		conf.ServerAddressProvider = addressProvider{raft.ServerID(id), raft.ServerAddress(ln.Addr().String()), t.Address}
	}
	return raft.NewNetworkTransportWithConfig(conf), nil
}

// addressProvider implements raft.ServerAddressProvider. It resolves the replica's own ID to its listener, because
// the node's network may not be up yet when the replica starts.
type addressProvider struct {
	self     raft.ServerID
	selfAddr raft.ServerAddress
	resolve  func(id string) (string, error)
}

func (a addressProvider) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	if id == a.self {
		return a.selfAddr, nil
	}
	addr, err := a.resolve(string(id))
	return raft.ServerAddress(addr + idSeparator + string(id)), err
}

// idSeparator joins an address and the ID that is expected there, because Raft passes only an address to Dial.
const idSeparator = " of "

// tlsLayer implements raft.StreamLayer. Raft sets no deadline on accepted connections, so the listener completes the
// TLS handshake before it passes a connection to Raft.
type tlsLayer struct {
	net.Listener
	network  Network
	client   *tls.Config
	reverify func(tls.ConnectionState) error // may be nil

	verifyReplica func(string, tls.ConnectionState) error // may be nil
}

func (l *tlsLayer) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.withReverify(c), nil
}

// withReverify wraps a connection so that its peer is re-verified periodically while the connection is in use.
func (l *tlsLayer) withReverify(c net.Conn) net.Conn {
	t, ok := c.(*tls.Conn)
	if !ok || l.reverify == nil {
		return c
	}
	return &reverifyingConn{Conn: t, reverify: l.reverify, lastVerified: time.Now()}
}

type reverifyingConn struct {
	*tls.Conn
	reverify     func(tls.ConnectionState) error
	lastVerified time.Time
}

// Read re-verifies the peer, if that is due, before it returns the received data. It must not be called
// concurrently.
func (c *reverifyingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil || time.Since(c.lastVerified) < reverifyInterval {
		return n, err
	}
	c.lastVerified = time.Now()
	if err := c.reverify(c.ConnectionState()); err != nil {
		return 0, errors.Join(err, c.Close())
	}
	return n, nil
}

func (l *tlsLayer) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	addr, id, hasID := strings.Cut(string(target), idSeparator)
	c := l.client
	if c.ServerName == "" {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, fmt.Errorf("dial replica: %w", err)
		}
		c = c.Clone()
		c.ServerName = host
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	socket, err := l.network.Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dial replica %s: %w", addr, err)
	}
	conn := tls.Client(socket, c)
	err = conn.HandshakeContext(ctx)
	if err == nil && hasID && l.verifyReplica != nil {
		err = l.verifyReplica(id, conn.ConnectionState())
	}
	if err != nil {
		socket.Close()
		return nil, fmt.Errorf("dial replica %s: %w", addr, err)
	}
	return l.withReverify(conn), nil
}
