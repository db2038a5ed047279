package apiclient

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	runinkv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// Config specifies where the control plane is and how to connect to it.
type Config struct {
	// Addresses lists the host:port of one or more control nodes, in any order.
	Addresses []string
	// Store is the directory in which the client keeps the control nodes that it learns from the leader. It tries them
	// in addition to Addresses. If Store is empty, the client learns nothing.
	Store pki.NodeDir
	// Nodes maps control node names to addresses that are reachable from this client. If it is set, the leader is
	// looked up here by name, and the cluster-internal addresses in leader hints are never dialed.
	Nodes map[string]string
	// TLS is a configuration from pki.ClientTLS.
	TLS *tls.Config
	// APIKey, if set, is sent with each call.
	APIKey string
	// TimeScale multiplies all timeouts. Zero means 1.
	TimeScale retry.Scale
	// RetryTimeout is how long a call is retried while no control node can serve it. Zero means 30 s. It is multiplied
	// by TimeScale, and an earlier context deadline takes precedence.
	RetryTimeout time.Duration
	// Waiting, if set, is called once for each call that is still being retried after waitingNoticeDelay. It
	// receives the last error and the remaining retry time. It may be called concurrently.
	Waiting func(lastErr error, remaining time.Duration)
	// LongLived tunes the client for a session that lasts for months. It sets constant flow control window sizes.
	// With dynamic windows, gRPC would measure the link with a ping after every heartbeat.
	LongLived bool
	// Dial opens a node's TCP connections. It is optional, and gives each simulated node its own network link.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Log is optional.
	Log *slog.Logger

	joining bool // the client joins a node or renews its certificate
}

const (
	defaultRetryTimeout = 30 * time.Second
	initialBackoff      = 50 * time.Millisecond
	maxBackoff          = 2 * time.Second
	waitingNoticeDelay  = time.Second // after this long, a user should be told why nothing is happening
	// callTimeout limits one attempt of a call that has no deadline of its own, so that an unresponsive peer fails
	// only that attempt and not the entire call.
	callTimeout = 20 * time.Second
	// applyTimeout replaces callTimeout for a configuration, for which the leader contacts each new BMC and receiver.
	applyTimeout = 10 * time.Minute
	// attemptDelay is the Connection Attempt Delay recommended by RFC 8305, section 8.
	attemptDelay = 250 * time.Millisecond
	// agentWindow is the flow control window of a LongLived client, in bytes. It is large enough to saturate a 10
	// Gbit/s link with a round-trip time of 3 ms.
	agentWindow = 4 << 20
)

// Client is a connection to the control plane as a whole. Generated gRPC clients accept it in place of a
// *grpc.ClientConn. It is safe for concurrent use.
type Client struct {
	cfg   Config
	creds credentials.TransportCredentials

	learned      learnedNodes
	largeCluster atomic.Bool               // see PrepareForElection
	lastDialed   atomic.Pointer[time.Time] // when dialTCP last succeeded

	mu        sync.Mutex
	addrs     []string // configured and learned addresses, followed by those from leader hints
	current   int
	abandoned string // see AbandonAddress; may be empty
	conns     map[string]*grpc.ClientConn
	retired   []*grpc.ClientConn // see RefreshConnections
	closed    bool

	redialDelay time.Duration        // see paceDial
	nextDial    map[string]time.Time // by address
}

var _ grpc.ClientConnInterface = (*Client)(nil)

// New returns a client, which connects on the first call.
func New(cfg Config) (*Client, error) {
	if cfg.TimeScale == 0 {
		cfg.TimeScale = 1
	}
	if cfg.RetryTimeout == 0 {
		cfg.RetryTimeout = defaultRetryTimeout
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	c := &Client{cfg: cfg, creds: credentials.NewTLS(cfg.TLS), conns: map[string]*grpc.ClientConn{}, nextDial: map[string]time.Time{}}
	c.loadControlNodes()
	if len(c.addrs) == 0 {
		return nil, errs.E(errs.Invalid, "reach the control plane", "no control node address is configured").
			WithHint("pass --address HOST:7460, or create a context with `runink cluster init`")
	}
	return c, nil
}

// Close closes all connections. Calls in progress fail with Unavailable.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	var err error
	for _, cc := range slices.AppendSeq(c.retired, maps.Values(c.conns)) {
		err = errors.Join(err, cc.Close())
	}
	clear(c.conns)
	c.retired = nil
	return err
}

// RefreshConnections makes future calls use new connections, so that they present the renewed certificate. A
// connection keeps the certificate from its handshake, and the server rejects its calls once that certificate has
// expired. Calls in progress are not affected.
func (c *Client) RefreshConnections() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retired = slices.DeleteFunc(c.retired, func(cc *grpc.ClientConn) bool {
		return cc.GetState() == connectivity.Idle && cc.Close() == nil // closed by the server, or unused for a long time
	})
	c.retired = slices.AppendSeq(c.retired, maps.Values(c.conns))
	clear(c.conns)
}

// conn returns a connection to the current address. If that connection is not ready, conn also starts connecting to
// the other addresses, one every attemptDelay, as RFC 8305 does for the addresses of one host. The first address to
// connect becomes the current address. A control node that is down therefore delays a call by attemptDelay instead
// of a full connect timeout. If no address connects, conn returns the current address anyway, and the call reports
// the error.
func (c *Client) conn(ctx context.Context) (string, *grpc.ClientConn, error) {
	addrs, conns, abandoned, err := c.candidates()
	if err != nil {
		return "", nil, err
	}
	if len(conns) == 1 || conns[0].GetState() == connectivity.Ready {
		return addrs[0], conns[0], nil
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	connected, failed := make(chan int, len(conns)), make(chan int, len(conns))
	started := 0
	startNext := func() {
		if i := started; i < len(conns) {
			started++
			wg.Go(func() {
				if waitReady(ctx, conns[i]) {
					connected <- i
				} else {
					failed <- i
				}
			})
		}
	}
	startNext()
	stagger := time.NewTicker(c.cfg.TimeScale.Apply(attemptDelay))
	defer stagger.Stop()
	for failures := 0; failures < len(conns); {
		select {
		case i := <-connected:
			c.switchAddress(addrs[0], addrs[i])
			return addrs[i], conns[i], nil
		case <-failed:
			failures++
			startNext()
		case <-stagger.C:
			if started < len(addrs) && addrs[started] != abandoned && !c.awaitsHandshake() {
				startNext()
			}
		case <-ctx.Done():
			return addrs[0], conns[0], nil
		}
	}
	return addrs[0], conns[0], nil
}

// waitReady connects cc and reports whether it became ready before it failed or ctx was done.
func waitReady(ctx context.Context, cc *grpc.ClientConn) bool {
	for {
		s := cc.GetState()
		switch s {
		case connectivity.Ready:
			return true
		case connectivity.TransientFailure, connectivity.Shutdown:
			return false
		case connectivity.Idle: // a connection is also idle if it became ready and was lost again between two checks
			cc.Connect()
		}
		if !cc.WaitForStateChange(ctx, s) {
			return false
		}
	}
}

// candidates returns all addresses and their connections, with the current address first and the abandoned address
// last.
func (c *Client) candidates() (addrs []string, conns []*grpc.ClientConn, abandoned string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil, "", errs.E(errs.Unavailable, "reach the control plane", "the client is closed")
	}
	addrs = slices.Concat(c.addrs[c.current:], c.addrs[:c.current])
	if i := slices.Index(addrs, c.abandoned); i > 0 {
		addrs = append(slices.Delete(addrs, i, i+1), c.abandoned)
	}
	conns = make([]*grpc.ClientConn, len(addrs))
	for i, addr := range addrs {
		if c.conns[addr] == nil {
			var extraOpts []grpc.DialOption
			if c.cfg.LongLived {
				extraOpts = append(extraOpts, grpc.WithStaticStreamWindowSize(agentWindow), grpc.WithStaticConnWindowSize(agentWindow))
			}
			if c.cfg.LongLived || c.cfg.joining || c.cfg.Dial != nil {
				extraOpts = append(extraOpts, c.nodeDialOptions()...)
			}
			cc, err := Dial(addr, c.creds, c.cfg.APIKey, c.cfg.TimeScale, extraOpts...)
			if err != nil {
				return nil, nil, "", err
			}
			c.conns[addr] = cc
		}
		conns[i] = c.conns[addr]
	}
	return addrs, conns, c.abandoned, nil
}

// addresses returns the addresses that a call tries before it gives up.
func (c *Client) addresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.addrs)
}

// switchAddress changes the current address from oldAddr to newAddr. It does nothing if another goroutine has
// changed the address in the meantime.
func (c *Client) switchAddress(oldAddr, newAddr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.addrs, newAddr); i >= 0 && c.addrs[c.current] == oldAddr {
		c.current = i
		c.abandoned = ""
	}
}

// Dial returns a connection to a single address, with no retries or redirects. apiKey may be empty.
func Dial(addr string, creds credentials.TransportCredentials, apiKey string, timeScale retry.Scale, extraOpts ...grpc.DialOption) (*grpc.ClientConn, error) {
	opts := []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: timeScale.Apply(connectTimeout), Backoff: backoffConfig()}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: timeScale.Apply(10 * time.Second), Timeout: timeScale.Apply(5 * time.Second)}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16 << 20)),
	}
	if apiKey != "" {
		opts = append(opts, grpc.WithPerRPCCredentials(bearer(apiKey)))
	}
	// Use the address as is, without name resolution by gRPC. Use no proxy either, since nodes have none.
	cc, err := grpc.NewClient("passthrough:///"+addr, append(append(opts, extraOpts...), grpc.WithNoProxy())...)
	if err != nil {
		return nil, errs.E(errs.Invalid, "reach "+addr, "%w", err)
	}
	return cc, nil
}

type bearer string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

func (bearer) RequireTransportSecurity() bool { return true }

// failOver switches away from failedAddr. It uses the leader's address if hint contains one, and the next known
// address otherwise.
func (c *Client) failOver(failedAddr string, hint []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range hint {
		if a == "" || a == failedAddr {
			continue
		}
		i := slices.Index(c.addrs, a)
		if i < 0 {
			c.addrs = append(c.addrs, a)
			i = len(c.addrs) - 1
		}
		c.current = i
		if c.abandoned == a {
			c.abandoned = ""
		}
		return
	}
	if c.addrs[c.current] == failedAddr { // advance only if no other goroutine has switched the address in the meantime
		c.current = (c.current + 1) % len(c.addrs)
	}
}

// PrepareForElection is for the nodes of a large cluster. It slows down retries, and starts connecting to all control
// nodes. Without these connections, every node would start TLS handshakes at the moment when the leader fails.
func (c *Client) PrepareForElection(lease time.Duration) {
	c.largeCluster.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.redialDelay = lease / 6
	for _, cc := range c.conns {
		cc.Connect()
	}
}

// AbandonAddress switches future calls to the next address. Call it when there is evidence that the current control node is
// unusable, such as a stream that has gone silent. The node's connection may look healthy for a while longer, so its
// address is tried last until another address connects or a leader hint points to it.
func (c *Client) AbandonAddress() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandoned = c.addrs[c.current]
	c.current = (c.current + 1) % len(c.addrs)
}

// Invoke implements grpc.ClientConnInterface, retrying as the package comment describes. If the request has an empty
// request_id, Invoke first sets a random one.
func (c *Client) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	setRequestID(args)
	var header metadata.MD
	opts = append(slices.Clip(opts), grpc.Header(&header))
	r := c.retrier(ctx, method)
	for {
		addr, cc, err := c.conn(ctx)
		if err != nil {
			return err
		}
		actx, cancel := context.WithTimeout(ctx, c.cfg.TimeScale.Apply(timeoutOf(method)))
		err = cc.Invoke(actx, method, args, reply, opts...)
		timedOut := actx.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil {
			c.LearnControlNodes(header.Get(ControlNodesHeader))
			return nil
		}
		if !timedOut && !retryable(err) && !r.skipForeignPeer(err) || !r.prepareRetry(addr, err) {
			return fromStatus(method, c.addresses(), err)
		}
	}
}

func timeoutOf(method string) time.Duration {
	if method == runinkv1.ConfigurationService_Apply_FullMethodName {
		return applyTimeout
	}
	return callTimeout
}

// NewStream implements grpc.ClientConnInterface. It returns only after the server has accepted the stream (our
// servers send the header immediately), so that the client is redirected from a follower to the leader before it
// sends anything.
func (c *Client) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	r := c.retrier(ctx, method)
	for {
		addr, cc, err := c.conn(ctx)
		if err != nil {
			return nil, err
		}
		sctx, cancel := context.WithCancel(ctx)
		s, err := cc.NewStream(sctx, desc, method, opts...)
		if err == nil {
			if err = c.waitAccepted(s); err == nil {
				return &stream{ClientStream: s, method: method, cancel: cancel}, nil
			}
		}
		cancel()
		if !retryable(err) && !r.skipForeignPeer(err) || !r.prepareRetry(addr, err) {
			return nil, fromStatus(method, c.addresses(), err)
		}
	}
}

// waitAccepted waits for a stream's header. If the stream ends without one, it returns the stream's status.
func (c *Client) waitAccepted(s grpc.ClientStream) error {
	md, err := s.Header()
	if err != nil {
		return err
	}
	if md != nil {
		c.LearnControlNodes(md.Get(ControlNodesHeader))
		return nil
	}
	// The stream has no header, so the server rejected it. RecvMsg returns the status with the reason.
	if err := s.RecvMsg(nil); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return status.Error(codes.Internal, "the server closed the stream without accepting it")
}

// stream converts errors with FromStatus, and cancels its context when the stream ends.
type stream struct {
	grpc.ClientStream
	method string
	cancel context.CancelFunc
}

func (s *stream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil {
		return nil
	}
	s.cancel()
	if errors.Is(err, io.EOF) {
		return err
	}
	return FromStatus(s.method, err)
}

func (s *stream) Header() (metadata.MD, error) { return s.ClientStream.Header() }

// NewRequestID returns a new request ID: 128 random bits in hex.
func NewRequestID() string {
	b := make([]byte, 16)
	if _, err := rand.Read(b); err != nil {
		panic(err) // unreachable on Linux, where crypto/rand.Read crashes instead of failing
	}
	return hex.EncodeToString(b)
}

// setRequestID sets the message's request_id field if it is empty.
func setRequestID(args any) {
	m, ok := args.(proto.Message)
	if !ok {
		return
	}
	r := m.ProtoReflect()
	f := r.Descriptor().Fields().ByName("request_id")
	if f == nil || f.Kind() != protoreflect.StringKind || r.Get(f).String() != "" {
		return
	}
	r.Set(f, protoreflect.ValueOfString(NewRequestID()))
}
