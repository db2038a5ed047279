package apiserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/runink/runink/internal/accept"
)

// alpnListener shares one TLS port between gRPC and HTTP/1.1. It completes each handshake itself and routes the
// connection by ALPN: to the HTTP server if the client offers http/1.1, and to the gRPC server if it offers only h2,
// as gRPC clients do. (Sniffing the first bytes instead, as cmux does, breaks clients that wait for the server's
// SETTINGS frame.)
type alpnListener struct {
	inner            net.Listener
	handshakeTimeout time.Duration // handshake timeout
	log              *slog.Logger
	onHandshakeError func(remote net.Addr, err error) // called when a handshake fails

	stage atomic.Pointer[stage] // while nil, connections wait for the first stage

	ctx    context.Context
	cancel context.CancelFunc
	ready  chan struct{} // closed once the first stage is set
	once   sync.Once
}

// stage holds the TLS configuration and the queues for new connections. A node switches stages when it is
// bootstrapped: on the same port, it then serves different RPCs with a different certificate.
type stage struct {
	config         *tls.Config
	grpc, http     *accept.Queue
	httpConns      *accept.Shares // counts HTTP connections
	anonymousConns *accept.Shares // counts gRPC connections without a client certificate
}

func newStage(config *tls.Config, addr net.Addr, maxHTTPConns int) *stage {
	st := &stage{
		grpc: accept.NewQueue(addr), http: accept.NewQueue(addr),
		httpConns: accept.NewShares(maxHTTPConns, max(maxHTTPConns/8, 1)), anonymousConns: accept.NewShares(maxAnonymousConns, maxAnonymousConnsPerAddress),
	}
	st.config = config.Clone()
	st.config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c := config.Clone()
		c.NextProtos = []string{protoGRPC}
		// A client that does not use ALPN is an old HTTP client. No protocol is negotiated with it, and its
		// connection goes to the HTTP server.
		if slices.Contains(hello.SupportedProtos, protoHTTP) {
			c.NextProtos = []string{protoHTTP}
		}
		return c, nil
	}
	return st
}

// overrideTLSConfig lets choose supply a different TLS configuration for some clients. If choose returns nil or an
// error, the client gets the default configuration.
func (st *stage) overrideTLSConfig(choose func(*tls.ClientHelloInfo) (*tls.Config, error), log *slog.Logger) {
	defaultConfig := st.config.GetConfigForClient
	st.config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c, err := choose(hello)
		if err != nil {
			log.Error("falling back to the node's own certificate for browsers", "err", err)
		}
		if c != nil && err == nil {
			// Disable session tickets, because their keys would come from the listener's configuration, which has
			// none. With tickets enabled, the server would fail the handshake after the client already considers it
			// complete.
			c.SessionTicketsDisabled = true
			return c, nil
		}
		return defaultConfig(hello)
	}
}

// serve runs the gRPC and HTTP servers on the stage's connections. The gRPC server also serves extraListeners. The
// returned function stops both servers and waits for them. It aborts RPCs that are still running after stopGrace.
func (st *stage) serve(gs *grpc.Server, hs *http.Server, log *slog.Logger, extraListeners ...net.Listener) (stop func()) {
	var wg sync.WaitGroup
	for _, l := range append([]net.Listener{st.grpc}, extraListeners...) {
		wg.Go(func() {
			if err := gs.Serve(l); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
				log.Error("gRPC server failed", "err", err)
			}
		})
	}
	hs.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateClosed || state == http.StateHijacked {
			if httpState := httpStateOf(c); httpState != nil && httpState.Swap(httpClosed) == httpAuthenticated {
				st.httpConns.ReleaseTrusted()
				return
			}
			st.httpConns.Release(c.RemoteAddr())
		}
	}
	hs.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, markAuthenticatedKey{}, func() {
			if httpState := httpStateOf(c); httpState != nil && httpState.CompareAndSwap(httpAnonymous, httpAuthenticated) {
				st.httpConns.Trust(c.RemoteAddr())
			}
		})
	}
	wg.Go(func() {
		if err := hs.Serve(st.http); err != nil && !errors.Is(err, http.ErrServerClosed) {
			log.Error("HTTP server failed", "err", err)
		}
	})
	return func() {
		forceStop := time.AfterFunc(stopGrace, gs.Stop)
		gs.GracefulStop()
		forceStop.Stop()
		hs.Close()
		st.grpc.Close()
		st.http.Close()
		wg.Wait()
	}
}

// The states of an HTTP connection, which determine how it counts towards the connection limits. Many users in one
// company share an IP address, so the connections of logged-in users do not count towards the per-address limit.
const (
	httpAnonymous int32 = iota
	httpAuthenticated
	httpClosed
)

type markAuthenticatedKey struct{}

// markAuthenticated marks the request's connection as belonging to a logged-in user, which exempts it from the
// per-address limit.
func markAuthenticated(ctx context.Context) {
	if f, ok := ctx.Value(markAuthenticatedKey{}).(func()); ok {
		f()
	}
}

func httpStateOf(c net.Conn) *atomic.Int32 {
	if t, ok := c.(*tls.Conn); ok {
		if s, ok := t.NetConn().(*countedConn); ok {
			return &s.httpState
		}
	}
	return nil
}

const (
	protoGRPC = "h2"
	protoHTTP = "http/1.1"

	// stopGrace is how long running RPCs have to finish when the server stops.
	stopGrace = 2 * time.Second
)

func newALPNListener(inner net.Listener, handshakeTimeout time.Duration, log *slog.Logger, onHandshakeError func(net.Addr, error)) *alpnListener {
	ctx, cancel := context.WithCancel(context.Background())
	return &alpnListener{
		inner: inner, handshakeTimeout: handshakeTimeout, log: log, onHandshakeError: onHandshakeError,
		ctx: ctx, cancel: cancel, ready: make(chan struct{}),
	}
}

// setStage makes st the stage for new connections.
func (l *alpnListener) setStage(st *stage) {
	l.stage.Store(st)
	l.once.Do(func() { close(l.ready) })
}

// run accepts connections until close is called, and then waits for handshakes in progress.
func (l *alpnListener) run() {
	select {
	case <-l.ready:
	case <-l.ctx.Done():
		return
	}
	accept.Run(l.ctx, l.inner, l.handshakeTimeout, l.log, l.serve)
}

func (l *alpnListener) serve(ctx context.Context, conn net.Conn) {
	st := l.stage.Load()
	counted := &countedConn{Conn: conn}
	c := tls.Server(counted, st.config)
	if err := c.HandshakeContext(ctx); err != nil {
		if headerErr, ok := errors.AsType[tls.RecordHeaderError](err); ok && headerErr.Conn != nil && isPlainHTTP(headerErr.RecordHeader) {
			if aerr := answerPlainHTTP(ctx, headerErr.Conn); aerr != nil {
				l.log.Debug("cannot tell a plain HTTP client to use TLS", "remote", conn.RemoteAddr().String(), "err", aerr)
			}
		}
		l.onHandshakeError(conn.RemoteAddr(), err)
		accept.Refuse(ctx, conn)
		return
	}
	queue := st.grpc
	drop := func() { c.Close() }
	if c.ConnectionState().NegotiatedProtocol != protoGRPC {
		if !st.httpConns.Take(conn.RemoteAddr()) {
			c.Close() // do not wait for a slot: that would hold up gRPC connections
			return
		}
		queue = st.http
		drop = func() { st.httpConns.Release(conn.RemoteAddr()); c.Close() }
	} else if len(c.ConnectionState().PeerCertificates) == 0 {
		if !st.anonymousConns.Take(conn.RemoteAddr()) {
			c.Close()
			return
		}
		counted.release = func() { st.anonymousConns.Release(conn.RemoteAddr()) }
	}
	if !queue.Put(l.ctx, c) {
		drop()
	}
}

func (l *alpnListener) close() {
	l.cancel()
	l.inner.Close()
}

// terminatedTLS implements the gRPC server's transport credentials for connections whose TLS handshake alpnListener
// has already completed. It passes the connection state on to gRPC, which would otherwise not see the caller's
// certificate. For an in-memory connection, the caller's handshake was with the HTTP frontend.
type terminatedTLS struct {
	now    func() time.Time                      // the time against which certificate expiry is checked
	trusts func(chain []*x509.Certificate) error // checks whether a chain's CA was revoked (pki.NodeDir.Trusts); nil if no caller can be a node
}

// handshakeInfo holds the result and the time of a TLS handshake. The field certTime is the handshake time according
// to terminatedTLS.now, and the field at is a monotonic clock reading of the same moment.
type handshakeInfo struct {
	credentials.TLSInfo
	certTime, at time.Time
	// untrusted is set if the caller's CA was revoked before the handshake. A caller that connected before the
	// revocation may keep using its connection, because its key is still compared with the node's record on every
	// RPC.
	untrusted bool
}

// now returns the time against which the caller's certificate is checked. current is the time that applies to new
// connections. The result is the time of the handshake plus the monotonic time elapsed since, but never later than
// current. If the clock is stepped forward, connected callers are therefore not locked out. They can renew their
// certificates while their connection stays open.
func (h handshakeInfo) now(current time.Time) time.Time {
	if t := h.certTime.Add(time.Since(h.at)); t.Before(current) {
		return t
	}
	return current
}

func (f terminatedTLS) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if _, ok := c.(memoryConn); ok {
		return c, memoryAuthInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
	}
	t, ok := c.(*tls.Conn)
	if !ok {
		return nil, nil, errors.New("connection did not come through the TLS listener")
	}
	state := t.ConnectionState()
	untrusted := f.trusts != nil && f.trusts(state.PeerCertificates) != nil
	return c, handshakeInfo{certTime: f.now(), at: time.Now(), untrusted: untrusted, TLSInfo: credentials.TLSInfo{
		State:          state,
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}}, nil
}

func (terminatedTLS) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("server credentials cannot be used by a client")
}

func (terminatedTLS) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (f terminatedTLS) Clone() credentials.TransportCredentials { return f }
func (terminatedTLS) OverrideServerName(string) error           { return nil }
