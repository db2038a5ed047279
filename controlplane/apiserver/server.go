package apiserver

import (
	"context"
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

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/address"
	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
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
	// Extensions add services; optional.
	Extensions []Extension
	// Engine is the stock engine with all formats, which reads binary outputs for the web page; optional.
	Engine string
	// Image is the digest of the image this machine was booted from; optional.
	Image string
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
	// TuneHTTP may change the limits of the HTTP side, which are scaled; optional, for tests.
	TuneHTTP func(*rest.Limits)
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
	s := &server{o: o, fingerprint: fingerprint, log: o.Log, handshakes: newLimiters(1.0/60, 1)}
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
	fingerprint string
	log         *slog.Logger
	ln          *alpnListener

	host *Host
	auth *authenticator
	away turnedAway
	// handshakes limits how many that failed are told of.
	handshakes *limiters
	serving    atomic.Bool // host is set, and RPCs of a member are answered
	older      olderNodes
	// uncertified are the nodes that the rotation of the authority waits for, as the leader last saw; nil: not known.
	uncertified atomic.Pointer[[]string]
	nodes       NodeState // nil: nobody knows how nodes are
	keys        *keyring
	address     *address.Manager
	member0     pki.Member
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
	s.keys = &keyring{Ring: ring}
	key, err := s.o.NodeDir.Key()
	if err != nil {
		return err
	}
	iss, err := newIssuer(s.o.NodeDir, ring, key, m.Node)
	if err != nil {
		return err
	}
	if _, err := iss.own(s.o.Addresses(), time.Now()); err != nil && !errors.Is(err, errs.Unavailable) {
		return err
	}
	b, err := s.openBarn(ctx, m, iss, cancel)
	if err != nil {
		return err
	}
	defer func() {
		if cerr := b.Close(); cerr != nil {
			s.log.Error("closing barn failed", "err", cerr)
		}
	}()
	ps := newPeers(b, s.o.NodeDir.Roots, iss.certificate, s.o.CertificateTime, s.o.NodeDir.Trusts, s.o.Config.TimeScale)
	defer ps.close()
	s.member0 = m
	s.host = &Host{
		Host:    service.Host{Barn: b, Secrets: secrets.New(b, s.keys), Node: m.Node, Engine: s.o.Engine, TimeScale: s.o.Config.TimeScale, Log: s.log},
		BlobDir: s.o.BlobDir, ClockConfirmed: s.o.ClockConfirmed, ClusterTime: s.o.ClusterTime, issuer: iss, peers: ps,
	}
	if m.Founding {
		if err := s.found(ctx, m); err != nil {
			return err
		}
	}
	return s.serve(ctx, f)
}

// openBarn opens the replica. Its Raft port admits control nodes whose key is not revoked.
func (s *server) openBarn(ctx context.Context, m pki.Member, iss *issuer, cancel context.CancelCauseFunc) (*barn.Barn, error) {
	reg := &barn.Registry{}
	reg.Guard("identity.", "secrets.", "tokens.", "site.", "jobs.enter", "forgetting.record", "retention.", "barn.")
	opts := identity.Options{
		HerdInUse:   []func(*barn.Tx, string) []string{secrets.HerdInUse},
		HerdDeleted: []func(*barn.Tx, barn.Meta, string) error{secrets.HerdDeleted},
		Sealed:      []identity.Sealed{secretsSealed},
	}
	for _, e := range s.o.Extensions {
		if e.Commands != nil {
			e.Commands(reg)
		}
		if e.HerdInUse != nil {
			opts.HerdInUse = append(opts.HerdInUse, e.HerdInUse)
		}
		if e.HerdRuns != nil {
			opts.HerdRuns = e.HerdRuns
		}
		if e.HerdDeleted != nil {
			opts.HerdDeleted = append(opts.HerdDeleted, e.HerdDeleted)
		}
		if e.NodeRemoved != nil {
			opts.NodeRemoved = append(opts.NodeRemoved, e.NodeRemoved)
		}
	}
	identity.Register(reg, opts)
	secrets.Register(reg, secrets.Options{
		HerdExists: func(tx *barn.Tx, herd string) bool { return herd == secrets.Cluster || identity.HerdExists(tx, herd) },
		MaySeal:    func(tx *barn.Tx, box seal.Box) error { return identity.MaySeal(tx, box) },
	})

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
	srv, cli := pki.MutualTLS(s.o.NodeDir.Roots, iss.certificate, s.o.CertificateTime, accept)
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
	all, err := identity.Nodes(v)
	if err != nil {
		return "", err
	}
	for _, n := range all {
		if n.RaftID == id && len(n.Addresses) > 0 {
			return raftAddresses(n)[0], nil
		}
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
		auth: s.auth, policy: policy(), methods: methodsOf(), validate: validator,
		leader: s.host.Barn.IsLeader, peers: s.host.peers, keys: s.keys, log: s.log,
		strangers: accept.NewShares(strangerCalls, strangerCallsEach),
		calls:     bounded.NewPlaces(0, callsOfHerd), requests: bounded.NewPlaces(0, requestsOfHerd),
	}
	s.host.AsRequest = r.remember
	gs := newGRPC(finishedTLS{s.o.CertificateTime, s.o.NodeDir.Trusts}, r.unary, r.stream, s.scaled, grpc.InTapHandle(r.tap))
	r.sizes = boundedServer(gs, r.sender)
	if err := s.register(r.sizes); err != nil {
		return err
	}
	st := newStage(&tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true,
		VerifyConnection: s.auth.verifyConnection,
		GetCertificate:   func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.host.issuer.certificate() },
	}, s.ln.inner.Addr(), s.httpLimits().Connections)
	s.address = address.New(&s.host.Host, s.host.issuer.certificate)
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
	for _, e := range s.o.Extensions {
		if e.Run != nil {
			wg.Go(func() { s.again(ctx, "extension", func() error { return e.Run(ctx, s.host) }) })
		}
	}
	<-ctx.Done()
	s.status(nodecfg.StateStopping, "stopping", "")
	return context.Cause(ctx)
}

// register adds every service.
func (s *server) register(gs grpc.ServiceRegistrar) error {
	var nodes NodeState
	var used []func(barn.View, string) (*v1.Resources, error)
	for _, e := range s.o.Extensions {
		if e.Nodes != nil {
			nodes = e.Nodes(s.host)
		}
		if e.HerdUsed != nil {
			used = append(used, e.HerdUsed)
		}
		if e.Services != nil {
			if err := e.Services(s.host, gs); err != nil {
				return err
			}
		}
	}
	s.nodes = nodes
	v1.RegisterBootstrapServiceServer(gs, &bootstrapped{s: s})
	v1.RegisterClusterServiceServer(gs, &clusterService{s: s, nodes: nodes})
	v1.RegisterJoinServiceServer(gs, &joinService{s: s, nodes: nodes, limit: newLimiters(2, 20), spent: newLimiters(1.0/600, 5)})
	v1.RegisterNodeServiceServer(gs, &nodeService{s: s, state: nodes})
	v1.RegisterMachineServiceServer(gs, &machineService{s: s, nodes: nodes, boots: newLimiters(0.1, 6)})
	v1.RegisterHerdServiceServer(gs, &herdService{h: s.host, used: used})
	v1.RegisterIdentityServiceServer(gs, &identityService{s: s})
	v1.RegisterLoginServiceServer(gs, &loginService{s: s})
	v1.RegisterSecretServiceServer(gs, &secretService{h: s.host})
	v1.RegisterAuditServiceServer(gs, &auditService{h: s.host, away: &s.away})
	v1.RegisterEventServiceServer(gs, &eventService{h: s.host})
	return nil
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
	)...)
}

// again calls fn until ctx ends, with growing pauses while it fails.
func (s *server) again(ctx context.Context, what string, fn func() error) {
	again(ctx, s.log, what, fn)
}

func again(ctx context.Context, log *slog.Logger, what string, fn func() error) {
	pause := 100 * time.Millisecond
	for ctx.Err() == nil {
		begun := time.Now()
		err := guard(fn)
		if ctx.Err() != nil {
			return
		}
		if time.Since(begun) > time.Minute {
			pause = 100 * time.Millisecond
		}
		log.Warn("trying again", "what", what, "err", err, "pause", pause)
		wait(ctx, pause)
		pause = min(2*pause, 5*time.Second)
	}
}

// guard turns a panic of fn into an error: a loop must not take the replica with it.
func guard(fn func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = errs.E(errs.Internal, "run loop", "panic: %v", p)
		}
	}()
	return fn()
}

// wait sleeps for d or until ctx ends.
func wait(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
