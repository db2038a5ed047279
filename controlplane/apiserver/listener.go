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

// alpnListener shares one TLS port between gRPC and HTTP/1.1. It finishes every handshake
// itself and hands the connection to the side the client asked for by ALPN: http/1.1 if it
// offers that, else h2, which gRPC clients offer alone. (Looking at the first bytes
// instead, as cmux does, breaks clients that wait for the server's settings.)
type alpnListener struct {
	inner     net.Listener
	handshake time.Duration // how long one may take
	log       *slog.Logger
	refused   func(remote net.Addr, err error) // a handshake failed

	stage atomic.Pointer[stage] // nil: connections wait for the first one

	ctx    context.Context
	cancel context.CancelFunc
	begun  chan struct{} // closed when there is a stage
	once   sync.Once
}

// stage is what new connections get: a node before its bootstrap answers other questions,
// with another certificate, than after it, on the same port.
type stage struct {
	config     *tls.Config
	grpc, http *accept.Queue
	open       *accept.Shares // HTTP connections
	strangers  *accept.Shares // gRPC connections without a certificate
}

func newStage(config *tls.Config, addr net.Addr, mostHTTP int) *stage {
	st := &stage{
		grpc: accept.NewQueue(addr), http: accept.NewQueue(addr),
		open: accept.NewShares(mostHTTP, max(mostHTTP/8, 1)), strangers: accept.NewShares(strangerConns, strangerConnsEach),
	}
	st.config = config.Clone()
	st.config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c := config.Clone()
		c.NextProtos = []string{protoGRPC}
		// A client without ALPN is an old HTTP one; with none offered, none is chosen.
		if slices.Contains(hello.SupportedProtos, protoHTTP) {
			c.NextProtos = []string{protoHTTP}
		}
		return c, nil
	}
	return st
}

// outside has some clients get another configuration, where choose returns one. If it fails, they get their usual one.
func (st *stage) outside(choose func(*tls.ClientHelloInfo) (*tls.Config, error), log *slog.Logger) {
	usual := st.config.GetConfigForClient
	st.config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c, err := choose(hello)
		if err != nil {
			log.Error("browsers get the node's own certificate", "err", err)
		}
		if c != nil && err == nil {
			// Ticket keys come from the listener's configuration, which has none. With tickets the server would fail
			// the handshake after the client considers it complete.
			c.SessionTicketsDisabled = true
			return c, nil
		}
		return usual(hello)
	}
}

// serve runs both servers on the stage's connections, and the gRPC server on others as well.
// stop ends them and waits: RPCs in progress are cut after a moment.
func (st *stage) serve(gs *grpc.Server, hs *http.Server, log *slog.Logger, others ...net.Listener) (stop func()) {
	var wg sync.WaitGroup
	for _, l := range append([]net.Listener{st.grpc}, others...) {
		wg.Go(func() {
			if err := gs.Serve(l); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
				log.Error("the gRPC server ended", "err", err)
			}
		})
	}
	hs.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateClosed || state == http.StateHijacked {
			if web := webConnOf(c); web != nil && web.Swap(webClosed) == webTrusted {
				st.open.Leave()
				return
			}
			st.open.Give(c.RemoteAddr())
		}
	}
	hs.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, trustKey{}, func() {
			if web := webConnOf(c); web != nil && web.CompareAndSwap(webStranger, webTrusted) {
				st.open.Trust(c.RemoteAddr())
			}
		})
	}
	wg.Go(func() {
		if err := hs.Serve(st.http); err != nil && !errors.Is(err, http.ErrServerClosed) {
			log.Error("the HTTP server ended", "err", err)
		}
	})
	return func() {
		cut := time.AfterFunc(stopGrace, gs.Stop)
		gs.GracefulStop()
		cut.Stop()
		hs.Close()
		st.grpc.Close()
		st.http.Close()
		wg.Wait()
	}
}

// How an HTTP connection is counted. Many people of one company come from one address, so those who have logged in
// take nothing of its share.
const (
	webStranger int32 = iota
	webTrusted
	webClosed
)

type trustKey struct{}

// trust has the connection of a request counted as that of somebody who is known.
func trust(ctx context.Context) {
	if f, ok := ctx.Value(trustKey{}).(func()); ok {
		f()
	}
}

func webConnOf(c net.Conn) *atomic.Int32 {
	if t, ok := c.(*tls.Conn); ok {
		if s, ok := t.NetConn().(*strangerConn); ok {
			return &s.web
		}
	}
	return nil
}

const (
	protoGRPC = "h2"
	protoHTTP = "http/1.1"

	// stopGrace is how long RPCs in progress may take to end by themselves.
	stopGrace = 2 * time.Second
)

func newALPNListener(inner net.Listener, handshake time.Duration, log *slog.Logger, refused func(net.Addr, error)) *alpnListener {
	ctx, cancel := context.WithCancel(context.Background())
	return &alpnListener{
		inner: inner, handshake: handshake, log: log, refused: refused,
		ctx: ctx, cancel: cancel, begun: make(chan struct{}),
	}
}

// enter makes st what new connections get.
func (l *alpnListener) enter(st *stage) {
	l.stage.Store(st)
	l.once.Do(func() { close(l.begun) })
}

// run accepts until close; then it waits for handshakes in progress.
func (l *alpnListener) run() {
	select {
	case <-l.begun:
	case <-l.ctx.Done():
		return
	}
	accept.Run(l.ctx, l.inner, l.handshake, l.log, l.serve)
}

func (l *alpnListener) serve(ctx context.Context, conn net.Conn) {
	st := l.stage.Load()
	counted := &strangerConn{Conn: conn}
	c := tls.Server(counted, st.config)
	if err := c.HandshakeContext(ctx); err != nil {
		if bad, ok := errors.AsType[tls.RecordHeaderError](err); ok && bad.Conn != nil && plainHTTP(bad.RecordHeader) {
			if aerr := answerPlainHTTP(ctx, bad.Conn); aerr != nil {
				l.log.Debug("a client without TLS was not told so", "remote", conn.RemoteAddr().String(), "err", aerr)
			}
		}
		conn.Close()
		l.refused(conn.RemoteAddr(), err)
		return
	}
	to := st.grpc
	drop := func() { c.Close() }
	if c.ConnectionState().NegotiatedProtocol != protoGRPC {
		if !st.open.Take(conn.RemoteAddr()) {
			c.Close() // it may not wait here: gRPC's would wait behind it
			return
		}
		to = st.http
		drop = func() { st.open.Give(conn.RemoteAddr()); c.Close() }
	} else if len(c.ConnectionState().PeerCertificates) == 0 {
		if !st.strangers.Take(conn.RemoteAddr()) {
			c.Close()
			return
		}
		counted.give = func() { st.strangers.Give(conn.RemoteAddr()) }
	}
	if !to.Put(l.ctx, c) {
		drop()
	}
}

func (l *alpnListener) close() {
	l.cancel()
	l.inner.Close()
}

// finishedTLS are the gRPC server's transport credentials: the handshake is done already,
// and what it found is passed on, or the caller's certificate would be lost. A connection in
// memory had its handshake with the HTTP side.
type finishedTLS struct {
	now    func() time.Time                      // for the end of certificates
	trusts func(chain []*x509.Certificate) error // pki.NodeDir.Trusts; nil: no caller is a node
}

// handshaken is what a handshake found, and when that was, by finishedTLS.now and by a clock that nobody sets.
type handshaken struct {
	credentials.TLSInfo
	judged, at time.Time
	// untrusted: the caller's authority was revoked before the handshake. Who was let in before the revocation has
	// the rest of the connection's life, because at each RPC its key is compared with the node's record.
	untrusted bool
}

// now is the time by which the caller's certificate is judged; present is that of new connections. It goes on from
// the handshake. So a clock that is set forward cuts off nobody who was let in: callers have the rest of the
// connection's life to renew their certificates.
func (h handshaken) now(present time.Time) time.Time {
	if t := h.judged.Add(time.Since(h.at)); t.Before(present) {
		return t
	}
	return present
}

func (f finishedTLS) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if _, ok := c.(memoryConn); ok {
		return c, inMemory{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
	}
	t, ok := c.(*tls.Conn)
	if !ok {
		return nil, nil, errors.New("a connection that did not come through the TLS listener")
	}
	state := t.ConnectionState()
	untrusted := f.trusts != nil && f.trusts(state.PeerCertificates) != nil
	return c, handshaken{judged: f.now(), at: time.Now(), untrusted: untrusted, TLSInfo: credentials.TLSInfo{
		State:          state,
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}}, nil
}

func (finishedTLS) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are a server's")
}

func (finishedTLS) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (f finishedTLS) Clone() credentials.TransportCredentials { return f }
func (finishedTLS) OverrideServerName(string) error           { return nil }
