package apiserver

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/runink/runink/controlplane/address"
	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodeclock"
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/internal/seal"
)

// Options are what a control-plane replica is started with. Everything without "optional"
// is required.
type Options struct {
	Config  nodecfg.Config
	NodeDir pki.NodeDir
	BarnDir string
	BlobDir string
	KEKFile string
	// Listen is the API's address, RaftListen that of the Raft port.
	Listen, RaftListen string
	// Addresses are where other machines reach this one, best first. Asked now and then:
	// they may change.
	Addresses func() []netip.Addr
	// OnNeighbours hears HOST:PORT of a few other nodes, by which Addresses can find the cluster's network; optional.
	OnNeighbours func([]string) error
	// OneNode says that the cluster is this node alone, for development (runs.Config.OneNode); optional.
	OneNode bool
	// Engine is the stock engine with all formats, which reads binary outputs for the web page; optional.
	Engine string
	// Image is the digest of the image this machine was booted from; optional.
	Image string
	// OnTrial is that of service.Host.
	OnTrial func() bool
	// Status is told how the replica is, for the console; optional.
	Status func(nodecfg.Status)
	// SetClock sets this machine's clock to that of the operator who founds the cluster;
	// optional: a host has a clock of its own.
	SetClock func(time.Time) error
	// CertificateTime is the time by which the end of certificates is judged; optional, time.Now.
	CertificateTime func() time.Time
	// ClusterTime hears the cluster's time where this node's agent does not, as on the leader;
	// optional: a host has a clock of its own. ClockConfirmed says whether this machine's clock is known to be right;
	// optional.
	ClusterTime    func(nodeclock.Reading)
	ClockConfirmed func() bool
	// AgentHearsTime says whether the sessions of this node's agent bring the cluster's time; optional: they do.
	AgentHearsTime func() bool
	Log            *slog.Logger // optional
	// Tune may change Barn's configuration; optional, for tests.
	Tune func(*barn.Config)
	// TuneBlobs may change the configuration of the blob store; optional, for tests.
	TuneBlobs func(*artifacts.Config)
	// TuneHTTP may change the limits of the HTTP side, which are scaled; optional, for tests.
	TuneHTTP func(*rest.Limits)
	// Leases is the timing of leases; optional, for tests.
	Leases runs.Timing
	// TuneServices may change the services; optional, for tests.
	TuneServices func(service.Set)
	// Ready is told the API's address once it listens; optional, for tests.
	Ready func(net.Addr)
}

// Run runs a control-plane replica until ctx ends or it cannot go on. A node that was never
// admitted and has no token waits for its operator's bootstrap first.
//
// Errors: Conflict if the node has to join first, or the folder is another node's or cluster's; Unavailable if a port cannot be opened;
// others as Barn and the node's folder give them.
func Run(ctx context.Context, o Options) (err error) {
	const op = "run server"
	setDefaults(&o)
	key, err := o.NodeDir.Key()
	if err != nil {
		return err
	}
	fingerprint, err := pki.Fingerprint(key.Public())
	if err != nil {
		return err
	}
	if !o.Config.Role.Control() {
		return errs.E(errs.Invalid, op, "node %s has role %s", o.Config.Node, o.Config.Role).WithField("role").WithHint("only control nodes run a server")
	}
	m, err := o.NodeDir.MemberOf(o.Config.Cluster, o.Config.Node, o.Config.CA)
	switch {
	case err == nil:
	case errors.Is(err, errs.NotFound) && o.Config.First():
	case errors.Is(err, errs.NotFound):
		return errs.E(errs.Conflict, op, "node %s has not joined yet", o.Config.Node).WithHint("run `runink join` first")
	default:
		return errs.Wrap(op, err)
	}

	ln, err := (&net.ListenConfig{}).Listen(ctx, "tcp", o.Listen)
	if err != nil {
		return errs.E(errs.Unavailable, op, "API port: %w", err).WithField("listen")
	}
	s := &server{o: o, key: key, fingerprint: fingerprint, log: o.Log, handshakes: bounded.NewRates(1.0/60, 1)}
	s.status(nodecfg.StateStarting, "starting", "")
	s.ln = newALPNListener(ln, s.scaled(10*time.Second), o.Log, s.handshakeRefused)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer s.ln.close()
	wg.Go(s.ln.run)
	if o.Ready != nil {
		o.Ready(ln.Addr())
	}

	var f *founding
	if m.Node == "" {
		if f, err = s.awaitBootstrap(ctx, key); err != nil {
			if ctx.Err() != nil {
				return nil // stopped while it waited
			}
			return err
		}
		defer f.close()
		if m, err = o.NodeDir.Member(); err != nil {
			return err
		}
	}
	err = s.member(ctx, m, f)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	return err
}

func setDefaults(o *Options) {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Status == nil {
		o.Status = func(nodecfg.Status) {}
	}
	if o.Config.StateVersion == 0 || o.Config.StateVersion > barn.StateVersion {
		o.Config.StateVersion = barn.StateVersion
	}
	if o.Config.TimeScale == 0 {
		o.Config.TimeScale = 1
	}
	if o.AgentHearsTime == nil {
		o.AgentHearsTime = func() bool { return true }
	}
	if o.ClockConfirmed == nil {
		o.ClockConfirmed = func() bool { return false }
	}
	if o.CertificateTime == nil {
		o.CertificateTime = time.Now
	}
}

// server is one running replica.
type server struct {
	o           Options
	key         *ecdsa.PrivateKey // the node's
	fingerprint string
	log         *slog.Logger
	ln          *alpnListener

	host *service.Host
	runs *runs.Manager
	// leading are the loops of the leader, by what the log calls them.
	leading map[string]func(context.Context) error
	auth    *authenticator
	// handshakes limits how many that failed are told of.
	handshakes *bounded.Rates
	serving    atomic.Bool // host is set, and RPCs of a member are answered
	address    *address.Manager
	member0    pki.Member
}

func (s *server) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * s.o.Config.TimeScale)
}

// status tells the console how this replica is.
func (s *server) status(state nodecfg.State, msg, hint string, more ...string) {
	d := map[string]string{nodecfg.DetailFingerprint: s.fingerprint}
	for i := 0; i+1 < len(more); i += 2 {
		d[more[i]] = more[i+1]
	}
	s.o.Status(nodecfg.Status{State: state, Message: msg, Hint: hint, Detail: d})
}

// member runs the replica of an admitted node until ctx ends. f is the founding that
// waits for its answer, or nil.
func (s *server) member(ctx context.Context, m pki.Member, f *founding) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ring, err := seal.LoadRing(s.o.KEKFile)
	if err != nil {
		return errs.E(errs.KindOf(err), "run server", "%w", err).WithHint("join again with a token, or put the operator's recovery copy back: runink server recover-kek")
	}
	iss, err := replica.NewIssuer(s.o.NodeDir, ring, s.key, m.Node)
	if err != nil {
		return err
	}
	if _, err := iss.Own(s.o.Addresses(), time.Now()); err != nil && !errors.Is(err, errs.Unavailable) {
		return err
	}
	h := &service.Host{
		Node: m.Node, Engine: s.o.Engine, TimeScale: s.o.Config.TimeScale, Log: s.log,
		Keys: &replica.Keyring{Ring: ring}, Issuer: iss, StateVersion: s.o.Config.StateVersion, Image: s.o.Image, OnTrial: s.o.OnTrial,
	}
	s.address = address.New(h, iss.Certificate)
	h.Services = append(services.All(s.address), s.bootstrapService(), s.joinService())
	if s.o.TuneServices != nil {
		s.o.TuneServices(h.Services)
	}
	h.Policy, h.NodeGone = h.Services.Policy(), runHooks(h.Services).NodeGone
	b, err := s.openBarn(ctx, m, commands(h.Services), iss, cancel)
	if err != nil {
		return err
	}
	defer func() {
		if cerr := b.Close(); cerr != nil {
			s.log.Error("closing barn failed", "err", cerr)
		}
	}()
	ps := replica.NewPeers(b, s.o.NodeDir.Roots, iss.Certificate, s.o.CertificateTime, s.o.NodeDir.Trusts, s.o.Config.TimeScale)
	defer ps.Close()
	h.Barn, h.Secrets, h.Peers = b, secrets.New(b, h.Keys), ps
	s.member0, s.host = m, h
	if m.Founding {
		if err := s.found(ctx, m); err != nil {
			return err
		}
	}
	return s.serve(ctx, f)
}

// openBarn opens the replica. Its Raft port admits control nodes whose key is not revoked.
func (s *server) openBarn(ctx context.Context, m pki.Member, reg *barn.Registry, iss *replica.Issuer, cancel context.CancelCauseFunc) (*barn.Barn, error) {
	var opened atomic.Pointer[barn.Barn]
	accept := func(id pki.Identity, chain []*x509.Certificate) error {
		if err := errors.Join(pki.ControlNode(id), s.o.NodeDir.Trusts(chain)); err != nil {
			return err
		}
		b := opened.Load()
		if b == nil {
			return nil // it has just begun, and knows of no revocation yet
		}
		// Judged by revocation and not by the record: a replica that lags may hold the
		// record of a predecessor of its rightful leader.
		v, err := b.View(context.Background(), barn.Stale)
		if err != nil {
			return err
		}
		if gone, ok, err := identity.Revoked(v, pki.CertFingerprint(chain[0])); err != nil {
			return err
		} else if ok {
			return errs.E(errs.Unauthenticated, "verify replica", "the key of %s was revoked: %s", id, gone.Why)
		}
		return nil
	}
	srv, cli := pki.MutualTLS(s.o.NodeDir.Roots, iss.Certificate, s.o.CertificateTime, accept)
	conf := barn.Config{
		ID: m.RaftID, Dir: s.o.BarnDir, Registry: reg, TimeScale: s.o.Config.TimeScale, Logger: s.log,
		Fatal: func(err error) { cancel(err) },
		Transport: barn.Transport{
			Listen: s.o.RaftListen, Server: srv, Client: cli,
			Still: func(c tls.ConnectionState) error {
				id, err := pki.Again(c.PeerCertificates, time.Time{}) // it may outlive its certificate
				if err != nil {
					return err
				}
				return accept(id, c.PeerCertificates)
			},
			Address: func(id string) (string, error) { return raftAddress(opened.Load(), id) },
		},
	}
	if s.o.Tune != nil {
		s.o.Tune(&conf)
	}
	b, err := barn.Open(ctx, conf)
	if err != nil {
		return nil, err
	}
	opened.Store(b)
	return b, nil
}

// raftAddress resolves a Raft id by the node's record.
func raftAddress(b *barn.Barn, id string) (string, error) {
	const op = "resolve replica"
	if b == nil {
		return "", errs.E(errs.Unavailable, op, "the state is not open yet")
	}
	v, err := b.View(context.Background(), barn.Stale)
	if err != nil {
		return "", err
	}
	n, _, err := identity.NodeOfRaftID(v, id)
	if err != nil {
		return "", err
	}
	if len(n.Addresses) > 0 {
		return replica.RaftAddresses(n)[0], nil
	}
	return "", errs.E(errs.NotFound, op, "no node has the Raft id %q", id)
}

// serve answers the API and runs the replica's loops until ctx ends.
func (s *server) serve(ctx context.Context, f *founding) error {
	s.auth = &authenticator{roots: s.o.NodeDir.Roots, now: s.o.CertificateTime, trusts: s.o.NodeDir.Trusts, view: stateView(s.host.Barn)}
	validator, err := newValidator()
	if err != nil {
		return errs.E(errs.Internal, "run server", "%w", err)
	}
	r := &router{
		auth: s.auth, policy: s.host.Policy, methods: methodsOf(), validate: validator,
		leader: s.host.Barn.IsLeader, barn: s.host.Barn, peers: s.host.Peers, keys: s.host.Keys, log: s.log,
		strangers: accept.NewShares(strangerCalls, strangerCallsEach),
		calls:     bounded.NewPlaces(0, callsOfHerd), requests: bounded.NewPlaces(0, requestsOfHerd),
	}
	s.host.AsRequest = r.remember
	gs := newGRPC(finishedTLS{s.o.CertificateTime, s.o.NodeDir.Trusts}, r.unary, r.stream, s.scaled, grpc.InTapHandle(r.tap))
	r.sizes = boundedServer(gs, r.sender)
	if err := s.openStores(); err != nil {
		return err
	}
	s.register(r.sizes)
	st := newStage(&tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true,
		VerifyConnection: s.auth.verifyConnection,
		GetCertificate:   func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.host.Issuer.Certificate() },
	}, s.ln.inner.Addr(), s.httpLimits().Connections)
	st.outside(s.address.TLSConfig, s.log)
	hs, err := s.newHTTPSide(ctx)
	if err != nil {
		return err
	}
	stop := st.serve(gs, hs.server, s.log, hs.memory)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	// The leader's loops may wait for their sessions, which are RPCs: these end first.
	defer wg.Wait()
	defer hs.close(s.log)
	defer stop()
	defer cancel()
	s.serving.Store(true)
	s.ln.enter(st)
	if f != nil {
		f.founded.Store(true)
		wg.Go(f.close) // answers the operator, and ends the node's first self
	}
	wg.Go(func() { s.lead(ctx) })
	wg.Go(func() { s.keepCertificate(ctx) })
	wg.Go(func() { s.comeBack(ctx) })
	wg.Go(func() {
		s.again(ctx, "keys of the cluster", func() error { return s.followKeys(ctx) })
	})
	wg.Go(func() { s.watchHealth(ctx) })
	if s.o.ClusterTime != nil {
		wg.Go(func() { s.compareClocks(ctx) })
	}
	wg.Go(func() { s.again(ctx, "runs", func() error { return s.runs.Run(ctx) }) })
	wg.Go(func() { s.again(ctx, "blobs", func() error { return s.host.Blobs.Run(ctx) }) })
	<-ctx.Done()
	s.status(nodecfg.StateStopping, "stopping", "")
	return context.Cause(ctx)
}

// register starts every service.
func (s *server) register(gs grpc.ServiceRegistrar) {
	s.leading = map[string]func(context.Context) error{
		"runs":                s.runs.Lead,
		"retention of runs":   func(ctx context.Context) error { return s.runs.Retain(ctx, oldestLineage) },
		"collection of blobs": s.host.Blobs.Collect,
	}
	for _, d := range s.host.Services {
		server := d.New(s.host, s.runs)
		gs.RegisterService(d.Desc, server)
		if l, ok := server.(service.Leader); ok {
			s.leading[d.Desc.ServiceName] = l.Lead
		}
	}
}

// How long a connection may be used, together less than pki.NodeLife/3: what a client
// renewed at two thirds of its certificate's life is in use before the old one ends.
const (
	connectionAge   = 3 * time.Hour
	connectionGrace = 4 * time.Hour
)

// StreamWorkers are goroutines that answer calls one after the other, so that not each call grows a stack. Calls beyond
// them get a goroutine of their own.
const StreamWorkers = 64

// newGRPC makes a gRPC server for connections whose handshake is done.
func newGRPC(creds finishedTLS, u grpc.UnaryServerInterceptor, st grpc.StreamServerInterceptor, scaled func(time.Duration) time.Duration, more ...grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append(more,
		grpc.Creds(creds), grpc.UnaryInterceptor(u), grpc.StreamInterceptor(st),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time: scaled(15 * time.Second), Timeout: scaled(10 * time.Second),
			// A connection shows one certificate for all its life: it must end before that
			// does. Streams get longer, and then begin again on a new one.
			MaxConnectionAge: connectionAge, MaxConnectionAgeGrace: connectionGrace,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.MaxRecvMsgSize(4<<20), grpc.MaxConcurrentStreams(1024), grpc.NumStreamWorkers(StreamWorkers),
		// To fit its windows to a connection, gRPC would answer each heartbeat with a ping.
		grpc.StaticStreamWindowSize(4<<20), grpc.StaticConnWindowSize(4<<20),
	)...)
}

// again calls fn until ctx ends, with growing pauses while it fails.
func (s *server) again(ctx context.Context, what string, fn func() error) {
	service.Again(ctx, s.log, what, fn)
}
