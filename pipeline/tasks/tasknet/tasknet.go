// Package tasknet connects the coordinator and the workers of a run with HTTP/2 over mutual TLS.
//
// Two processes have one connection in each direction, and further ones for shuffle files (direct.go). Every request has
// its own flow control. A process accepts only the slices of its own run, and tasks only from its coordinator, which
// only a later epoch of the same slice can replace.
package tasknet

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pause"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/edge/slicetls"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/tasks"
)

const (
	// streamWindow is how much a response may run ahead of its reader. A task reads from up to 32 peers at a time.
	// The window of a connection is much larger, so responses that wait cannot block the one that is being read.
	streamWindow = 1 << 20
	frameSize    = 256 << 10
	maxRequest   = 64 << 20
	// silentPings is how many ping intervals a peer may be silent. That is longer than a lease, so that a failure of
	// the whole network freezes both ends before they give each other up.
	silentPings = 4
	// readError is the trailer that says why a peer could not read its own file.
	readError = "Runink-Read-Error"
)

type fetchRequest struct {
	IDs       []shuffle.ID
	Partition int
}

type locateRequest struct {
	Stage   int
	Channel engine.Channel
}

type network struct {
	tasks.Endpoint
	sockets  Sockets
	identity *slicetls.Identity
	server   *http.Server
	served   chan error

	mu      sync.Mutex
	clients map[tasks.Peer]*client
	// successor is the coordinator that has replaced Endpoint.Coordinator, if any.
	successor tasks.Peer
}

// Sockets opens the connections of a network.
type Sockets interface {
	Listen(ctx context.Context, address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// tcpSockets implements Sockets for an endpoint.
type tcpSockets tasks.Endpoint

func (s *tcpSockets) Listen(ctx context.Context, address string) (net.Listener, error) {
	return s.Pauses.Listen(ctx, address, silentPings*s.PingAfter)
}

func (s *tcpSockets) Dial(ctx context.Context, address string) (net.Conn, error) {
	return s.Pauses.Dial(ctx, address, silentPings*s.PingAfter)
}

// Listen implements tasks.Listen.
func Listen(ctx context.Context, e tasks.Endpoint, server tasks.Client) (tasks.Network, error) {
	return ListenOn(ctx, (*tcpSockets)(&e), e, server)
}

// ListenOn is like Listen, with other sockets than those of TCP.
func ListenOn(ctx context.Context, sockets Sockets, e tasks.Endpoint, server tasks.Client) (tasks.Network, error) {
	identity, err := slicetls.Load([]byte(e.TLS.Cert), []byte(e.TLS.Key), []byte(e.TLS.CA))
	if err != nil {
		return nil, err
	}
	l, err := sockets.Listen(ctx, e.Self.Address)
	if err != nil {
		return nil, errs.E(errs.Unavailable, "listen for tasks", "%w", err)
	}
	n := &network{Endpoint: e, sockets: sockets, identity: identity, served: make(chan error, 1), clients: map[tasks.Peer]*client{}}
	n.server = &http.Server{
		Handler: n.handler(server), TLSConfig: identity.Server(), Protocols: onlyHTTP2(), HTTP2: n.http2(),
		ErrorLog: slog.NewLogLogger(slog.Default().Handler(), slog.LevelDebug), // peers come and go
	}
	go func() { n.served <- n.server.ServeTLS(l, "", "") }()
	return n, nil
}

func onlyHTTP2() *http.Protocols {
	var p http.Protocols
	p.SetHTTP2(true)
	return &p
}

func (n *network) http2() *http.HTTP2Config {
	return &http.HTTP2Config{
		MaxConcurrentStreams: 10_000, MaxReadFrameSize: frameSize, MaxReceiveBufferPerStream: streamWindow,
		SendPingTimeout: n.PingAfter, PingTimeout: pause.NoPingTimeout,
	}
}

func (n *network) uriOf(p tasks.Peer) string { return slicechan.SliceURI(n.Run, p.Slice, p.Epoch) }

func (n *network) handler(server tasks.Client) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /describe", answer(func(ctx context.Context, _ *struct{}) (tasks.Description, error) { return server.Describe(ctx) }))
	mux.Handle("POST /splits", answer(func(ctx context.Context, source *string) (*tasks.Listing, error) { return server.Splits(ctx, *source) }))
	mux.Handle("POST /source", stream(server.ReadSource))
	mux.Handle("POST /outputs", answer(server.WriteOutputs))
	mux.Handle("POST /copy", answer(server.Copy))
	mux.HandleFunc("POST /takeover", func(w http.ResponseWriter, r *http.Request) { n.serveTakeOver(w, r, server) })
	mux.HandleFunc("POST /run", func(w http.ResponseWriter, r *http.Request) { serveRun(w, r, server) })
	mux.Handle("POST /locate", answer(func(ctx context.Context, r *locateRequest) (*tasks.Locations, error) {
		return server.Locate(ctx, r.Stage, r.Channel)
	}))
	mux.Handle("POST /fetch", stream(func(ctx context.Context, r *fetchRequest) (io.ReadCloser, error) {
		return server.Fetch(ctx, r.IDs, r.Partition)
	}))
	ofRun, _ := strings.CutSuffix(slicechan.SliceURI(n.Run, "", 0), "/0")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch peer := slicetls.PeerURI(r.TLS); {
		case !strings.HasPrefix(peer, ofRun):
			http.Error(w, "the caller is not a slice of this run", http.StatusForbidden)
		case (r.URL.Path == "/run" || r.URL.Path == "/outputs" || r.URL.Path == "/copy") && peer != n.uriOf(n.currentCoordinator()):
			http.Error(w, "the caller is not this worker's coordinator", http.StatusForbidden)
		default:
			mux.ServeHTTP(w, r)
		}
	})
}

func (n *network) currentCoordinator() tasks.Peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return cmp.Or(n.successor, n.Coordinator)
}

// follow accepts tasks only from next, unless it is another slice than the coordinator or an earlier epoch. The control
// plane issues the certificate of an epoch only after the previous one has ended.
func (n *network) follow(next tasks.Peer) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if current := cmp.Or(n.successor, n.Coordinator); next.Slice != current.Slice || next.Epoch < current.Epoch {
		return false
	}
	n.successor = next
	return true
}

func (n *network) serveTakeOver(w http.ResponseWriter, r *http.Request, server tasks.Client) {
	answer(func(ctx context.Context, s *tasks.Succession) ([]shuffle.ID, error) {
		if slicetls.PeerURI(r.TLS) != n.uriOf(s.Coordinator) || !n.follow(s.Coordinator) {
			return nil, errors.New("the caller is not the successor of this worker's coordinator")
		}
		return server.TakeOver(ctx, s)
	})(w, r)
}

func decode(w http.ResponseWriter, r *http.Request, req any) bool {
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest)).Decode(req)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	}
	return err == nil
}

// answer returns a handler for a function whose argument and result are JSON.
func answer[Request, Response any](f func(context.Context, *Request) (Response, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var req Request
		if !decode(w, r, &req) {
			return
		}
		res, err := f(r.Context(), &req)
		if err == nil {
			err = json.NewEncoder(w).Encode(res)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	}
}

// serveRun sends the response's header when the task starts, and its body when the task ends.
func serveRun(w http.ResponseWriter, r *http.Request, server tasks.Client) {
	var req tasks.Request
	if !decode(w, r, &req) {
		return
	}
	var flushErr error
	res, err := server.Run(r.Context(), &req, func() { flushErr = http.NewResponseController(w).Flush() })
	if err == nil {
		err = json.NewEncoder(w).Encode(res)
	}
	if err = errors.Join(err, flushErr); err != nil { // If the header has been sent, the body is not a valid response.
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

var buffers = sync.Pool{New: func() any { return new([frameSize]byte) }}

// stream returns a handler for a function whose argument is JSON, and whose result is a stream of bytes.
func stream[Request any](open func(context.Context, *Request) (io.ReadCloser, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var req Request
		if !decode(w, r, &req) {
			return
		}
		data, err := open(r.Context(), &req)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		defer data.Close()
		buf := buffers.Get().(*[frameSize]byte)
		defer buffers.Put(buf)
		w.Header().Set("Content-Type", "application/octet-stream")
		if _, err := io.CopyBuffer(w, struct{ io.Reader }{data}, buf[:]); err != nil {
			w.Header().Set(http.TrailerPrefix+readError, err.Error())
		}
	}
}

// Dial implements tasks.Network.
func (n *network) Dial(p tasks.Peer) tasks.Client {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.clients[p] == nil {
		tunnel := n.transportTo(p, func(ctx context.Context) (net.Conn, error) { return n.connect(ctx, p) })
		n.clients[p] = &client{caller: caller{"https://" + p.Address, tunnel}, lanes: lanes{network: n, peer: p}}
	}
	return n.clients[p]
}

// transportTo returns a transport that has one connection to a peer.
func (n *network) transportTo(p tasks.Peer, dial func(context.Context) (net.Conn, error)) *http.Transport {
	return &http.Transport{
		DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		TLSClientConfig: n.identity.Client(n.uriOf(p)),
		Protocols:       onlyHTTP2(), HTTP2: n.http2(), MaxConnsPerHost: 1, DisableCompression: true,
	}
}

// handshakeLead is how long a worker lets another worker connect first.
const handshakeLead = 50 * time.Millisecond

// connect opens a TCP connection to a peer.
//
// The workers of a stage all start to fetch from each other at the same moment. If two nodes that have no WireGuard
// session send their handshakes at the same time, both are discarded, and WireGuard tries again only after five
// seconds. One of two workers therefore waits, and the timeout allows for a second handshake. The coordinator has
// connected to every process before it gives it a task.
func (n *network) connect(ctx context.Context, p tasks.Peer) (net.Conn, error) {
	if n.Self != n.Coordinator && p != n.currentCoordinator() && n.Self.Address > p.Address {
		if err := retry.Sleep(ctx, handshakeLead); err != nil {
			return nil, err
		}
	}
	ctx, cancel := n.Pauses.WithTimeout(ctx, 2*n.PingAfter)
	defer cancel()
	return n.sockets.Dial(ctx, p.Address)
}

// Drain implements tasks.Network.
func (n *network) Drain(ctx context.Context) error { return n.server.Shutdown(ctx) }

// Close implements tasks.Network.
func (n *network) Close() error {
	err := n.server.Close()
	if served := <-n.served; !errors.Is(served, http.ErrServerClosed) {
		err = errors.Join(err, served)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.clients {
		c.transport.CloseIdleConnections()
		c.lanes.closeIdle()
	}
	return err
}

// client implements tasks.Client.
type client struct {
	caller // in the tunnel
	lanes  lanes
}

// caller sends requests over one connection.
type caller struct {
	url       string
	transport *http.Transport
}

// post sends a request. The caller must close the body of the response.
func (c caller) post(ctx context.Context, path string, body any) (*http.Response, error) {
	encoded, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+path, bytes.NewReader(encoded))
	if err != nil {
		return nil, err
	}
	res, err := c.transport.RoundTrip(req)
	if err != nil || res.StatusCode == http.StatusOK {
		return res, err
	}
	text, err := io.ReadAll(io.LimitReader(res.Body, 4<<10))
	return nil, errors.Join(fmt.Errorf("%s: %s", res.Status, bytes.TrimSpace(text)), err, res.Body.Close())
}

func call[Response any](ctx context.Context, c *client, path string, body any) (result Response, err error) {
	res, err := c.post(ctx, path, body)
	if err != nil {
		return result, err
	}
	return readBody[Response](res)
}

func readBody[Response any](res *http.Response) (result Response, err error) {
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil {
		err = json.Unmarshal(text, &result)
	}
	return result, err
}

// Describe implements tasks.Client.
func (c *client) Describe(ctx context.Context) (tasks.Description, error) {
	return call[tasks.Description](ctx, c, "/describe", struct{}{})
}

// Splits implements tasks.Client.
func (c *client) Splits(ctx context.Context, source string) (*tasks.Listing, error) {
	return call[*tasks.Listing](ctx, c, "/splits", source)
}

// ReadSource implements tasks.Client.
func (c *client) ReadSource(ctx context.Context, r *tasks.SourceRange) (io.ReadCloser, error) {
	return c.open(ctx, "/source", r)
}

// WriteOutputs implements tasks.Client.
func (c *client) WriteOutputs(ctx context.Context, outputs *tasks.Outputs) (*tasks.Failure, error) {
	return call[*tasks.Failure](ctx, c, "/outputs", outputs)
}

// Copy implements tasks.Client.
func (c *client) Copy(ctx context.Context, copies *tasks.Copies) (*tasks.Failure, error) {
	return call[*tasks.Failure](ctx, c, "/copy", copies)
}

// TakeOver implements tasks.Client.
func (c *client) TakeOver(ctx context.Context, s *tasks.Succession) ([]shuffle.ID, error) {
	return call[[]shuffle.ID](ctx, c, "/takeover", s)
}

// Run implements tasks.Client.
func (c *client) Run(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
	res, err := c.post(ctx, "/run", req)
	if err != nil {
		return nil, err
	}
	started()
	return readBody[*tasks.Response](res)
}

// Locate implements tasks.Client.
func (c *client) Locate(ctx context.Context, stage int, channel engine.Channel) (*tasks.Locations, error) {
	return call[*tasks.Locations](ctx, c, "/locate", locateRequest{stage, channel})
}

func (c caller) open(ctx context.Context, path string, body any) (io.ReadCloser, error) {
	res, err := c.post(ctx, path, body)
	if err != nil {
		return nil, err
	}
	return fetched{res.Body, res}, nil
}

// fetched is the body of a fetch.
type fetched struct {
	io.ReadCloser
	res *http.Response
}

// Read implements io.Reader. It tells a damaged file from a broken connection.
func (f fetched) Read(p []byte) (int, error) {
	n, err := f.ReadCloser.Read(p)
	switch {
	case errors.Is(err, io.EOF) && f.res.Trailer.Get(readError) != "":
		err = errs.E(errs.Corrupt, "", "%s", f.res.Trailer.Get(readError))
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the connection was closed")
	}
	return n, err
}
