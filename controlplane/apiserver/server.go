package apiserver

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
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
	"github.com/runink/runink/controlplane/apiserver/viewerfilter"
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
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
	noderestart "github.com/runink/runink/internal/node/restart"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/seal"
)

// Options configures a control-plane replica. Fields are required unless they are marked optional.
type Options struct {
	Config  nodecfg.Config
	NodeDir pki.NodeDir
	BarnDir string
	BlobDir string
	KEKFile string
	// Listen is the address of the API port, and RaftListen is the address of the Raft port.
	Listen, RaftListen string
	// Addresses returns the addresses at which other machines can reach this one, best first. It is called
	// periodically, because they may change.
	Addresses func() []netip.Addr
	// OnNeighbours receives the HOST:PORT of a few other nodes, which Addresses can use to find the cluster's
	// network. Optional.
	OnNeighbours func([]string) error
	// OneNode marks a single-node development cluster (runs.Config.OneNode). Optional.
	OneNode bool
	// Engine is the path of the built-in engine with all formats, which reads binary outputs for the web UI.
	// Optional.
	Engine string
	// Image is the digest of the image that this machine was booted from. Optional.
	Image string
	// OnTrial reports whether the node may still roll back to its previous release automatically. It is passed to
	// service.Host.OnTrial.
	OnTrial func() bool
	// Programs and BootID are set on a node that has no agent, so that rollouts can restart it.
	Programs noderestart.Programs
	BootID   string
	// Status receives the replica's status for display on the console. Optional.
	Status func(nodecfg.Status)
	// SetClock sets this machine's clock to the time of the operator who bootstraps the cluster. Optional, because a
	// host manages its own clock.
	SetClock func(time.Time) error
	// CertificateTime returns the time against which certificate expiry is checked. Optional; the default is
	// time.Now.
	CertificateTime func() time.Time
	// ClusterTime receives the cluster time when this node's agent does not receive it, for example on the leader.
	// Optional, because a host manages its own clock.
	//
	// ClockConfirmed reports whether this machine's clock is known to be correct. Optional.
	ClusterTime    func(nodeclock.Reading)
	ClockConfirmed func() bool
	// AgentReceivesTime reports whether this node's agent receives the cluster time through its sessions. Optional; the
	// default reports true.
	AgentReceivesTime func() bool
	Log               *slog.Logger // optional
	// Network replaces TCP, for the API and for Raft. Optional, for tests.
	Network barn.Network
	// Tune may modify Barn's configuration. Optional, for tests.
	Tune func(*barn.Config)
	// TuneBlobs may modify the blob store's configuration. Optional, for tests.
	TuneBlobs func(*artifacts.Config)
	// TuneHTTP may modify the HTTP limits after the time scale has been applied. Optional, for tests.
	TuneHTTP func(*rest.Limits)
	// Leases overrides the lease timing. Optional, for tests.
	Leases runs.Timing
	// TuneServices may modify the service definitions. Optional, for tests.
	TuneServices func(service.Set)
	// MinStateVersion lets tests write state as an earlier release did. Optional; the default is barn.MinStateVersion.
	MinStateVersion uint16
	// Ready is called with the API address once the server is listening. Optional, for tests.
	Ready func(net.Addr)
}

// Run runs a control-plane replica until ctx ends or a fatal error occurs. A node that was never admitted and has no
// join token first waits for its operator to bootstrap the cluster.
//
// Errors: Conflict if the node must join first, or if the node directory belongs to another node or cluster;
// Unavailable if a port cannot be opened. Errors from Barn and the node directory keep their kind.
func Run(ctx context.Context, o Options) error {
	setDefaults(&o)
	for next := new(restart); ; {
		err := run(ctx, o, next.recovery)
		if errors.Is(err, errGivenUp) {
			o.stayOut(ctx)
			return nil
		}
		if errors.Is(err, barn.ErrDamaged) && retry.Sleep(ctx, time.Second) == nil {
			next = new(restart)
		} else if !errors.As(err, &next) {
			return err
		}
	}
}

// restart is the cause with which the server stops in order to start again.
type restart struct{ recovery *barn.Recovery }

func (*restart) Error() string { return "the server is restarting" }

func run(ctx context.Context, o Options, recovery *barn.Recovery) (err error) {
	const op = "run server"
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
	if o.Config.StateVersion < o.MinStateVersion {
		return errs.E(errs.Invalid, op, "this release cannot hold the state version below %d", o.MinStateVersion).WithField("stateversion").
			WithHint("remove runink.stateversion=%d from the kernel arguments, or --state-version from the server's flags", o.Config.StateVersion)
	}
	m, err := o.NodeDir.MemberOf(o.Config.Cluster, o.Config.Node, o.Config.CA)
	switch {
	case err == nil:
	case errors.Is(err, errs.NotFound) && o.Config.AwaitsBootstrap():
	case errors.Is(err, errs.NotFound):
		return errs.E(errs.Conflict, op, "node %s has not joined yet", o.Config.Node).WithHint("run `runink join` first")
	default:
		return errs.Wrap(op, err)
	}

	s := &server{o: o, key: key, fingerprint: fingerprint, recovery: recovery, log: o.Log, handshakeLogLimit: bounded.NewRates(1.0/60, 1)}
	ln, stopPacing, err := o.listen(ctx)
	if err != nil {
		return errs.E(errs.Unavailable, op, "API port: %w", err).WithField("listen")
	}
	defer func() { err = errors.Join(err, stopPacing()) }()
	s.status(nodecfg.StateStarting, "starting", "")
	s.ln = newALPNListener(ln, s.o.Config.TimeScale.Apply(10*time.Second), o.Log, s.handshakeFailed)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer s.ln.close()
	wg.Go(s.ln.run)
	if o.Ready != nil {
		o.Ready(ln.Addr())
	}

	var f *bootstrapper
	if m.Node == "" {
		if f, err = s.awaitBootstrap(ctx, key); err != nil {
			if ctx.Err() != nil {
				return nil // stopped while waiting for the bootstrap
			}
			return err
		}
		defer f.close()
		if m, err = o.NodeDir.Member(); err != nil {
			return err
		}
	}
	err = s.runMember(ctx, m, f)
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
	if o.MinStateVersion == 0 {
		o.MinStateVersion = barn.MinStateVersion
	}
	if o.Config.TimeScale == 0 {
		o.Config.TimeScale = 1
	}
	if o.AgentReceivesTime == nil {
		o.AgentReceivesTime = func() bool { return true }
	}
	if o.ClockConfirmed == nil {
		o.ClockConfirmed = func() bool { return false }
	}
	if o.CertificateTime == nil {
		o.CertificateTime = time.Now
	}
}

// server is a running replica.
type server struct {
	o           Options
	key         *ecdsa.PrivateKey // the node's key
	fingerprint string
	log         *slog.Logger
	ln          *alpnListener
	recovery    *barn.Recovery // may be nil
	stop        context.CancelCauseFunc
	peers       atomic.Pointer[replica.Peers] // nil while Barn is opening

	host    *service.Host
	runs    *runs.Manager
	viewers *viewerfilter.Filter
	// leaderLoops are the loops that run only on the leader, keyed by the name used in log messages.
	leaderLoops map[string]func(context.Context) error
	auth        *authenticator
	// handshakeLogLimit rate-limits the reporting of failed handshakes.
	handshakeLogLimit *bounded.Rates
	serving           atomic.Bool // host is set, and the node serves the full API as a cluster member
	address           *address.Manager
	membership        pki.Member

	migrationWait atomic.Pointer[string] // what the migration of old state is waiting for; nil unless it is running
}

// status reports this replica's status to the console. details holds additional key-value pairs.
func (s *server) status(state nodecfg.State, msg, hint string, details ...string) {
	d := map[string]string{nodecfg.DetailFingerprint: s.fingerprint}
	for i := 0; i+1 < len(details); i += 2 {
		d[details[i]] = details[i+1]
	}
	s.o.Status(nodecfg.Status{State: state, Message: msg, Hint: hint, Detail: d})
}

// runMember runs the replica of an admitted node until ctx ends. f is the bootstrapper whose Bootstrap call is
// waiting for its response, or nil.
func (s *server) runMember(ctx context.Context, m pki.Member, f *bootstrapper) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.stop = cancel
	ring, err := seal.LoadRing(s.o.KEKFile)
	if err != nil {
		return errs.E(errs.KindOf(err), "run server", "%w", err).WithHint("join again with a token, or restore the key from the operator's recovery copy: runink server recover-kek")
	}
	iss, err := replica.NewIssuer(s.o.NodeDir, ring, s.key, m.Node)
	if err != nil {
		return err
	}
	if _, err := iss.RenewIfDue(s.o.Addresses(), time.Now()); err != nil && !errors.Is(err, errs.Unavailable) {
		return err
	}
	h := &service.Host{
		Node: m.Node, Engine: s.o.Engine, TimeScale: s.o.Config.TimeScale, Log: s.log, Queries: service.NewQuerySlots(),
		Keys: &replica.Keyring{Ring: ring}, Issuer: iss, StateVersion: s.o.Config.StateVersion, Image: s.o.Image, OnTrial: s.o.OnTrial,
		Location: s.location, Recover: func(r *barn.Recovery) { s.stop(&restart{r}) },
	}
	h.BootID = s.o.BootID
	h.Restarts = &noderestart.Orders{
		Programs: s.o.Programs, TimeScale: h.TimeScale, Log: s.log,
		Fetch: func(ctx context.Context, digest string) (io.ReadCloser, error) { return h.Blobs.Open(ctx, digest) },
	}
	s.address = address.New(h, iss.Certificate)
	h.Services = append(services.All(s.address), s.bootstrapService(), s.joinService())
	if s.o.TuneServices != nil {
		s.o.TuneServices(h.Services)
	}
	h.Policy, h.NodeGone = h.Services.Policy(), runHooks(h.Services).RemoveLostNode
	b, err := s.openBarn(ctx, m, commands(h.Services), iss)
	if err != nil {
		return err
	}
	defer func() {
		if cerr := b.Close(); cerr != nil {
			s.log.Error("cannot close Barn", "err", cerr)
		}
	}()
	ps := replica.NewPeers(b, s.o.NodeDir.Roots, iss.Certificate, s.o.CertificateTime, s.o.NodeDir.Trusts, s.o.Config.TimeScale, s.o.dialOptions()...)
	defer ps.Close()
	s.peers.Store(ps)
	h.Barn, h.Secrets, h.Peers = b, secrets.New(b, h.Keys), ps
	s.membership, s.host = m, h
	if m.Bootstrapping {
		if err := s.bootstrapCluster(ctx, m); err != nil {
			return err
		}
	}
	return s.serve(ctx, f)
}

// openBarn opens this node's Barn replica. Its Raft port admits control nodes whose key is not revoked.
func (s *server) openBarn(ctx context.Context, m pki.Member, reg *barn.Registry, iss *replica.Issuer) (*barn.Barn, error) {
	var opened atomic.Pointer[barn.Barn]
	accept := func(id pki.Identity, chain []*x509.Certificate) error {
		if err := errors.Join(pki.ControlNode(id), s.o.NodeDir.Trusts(chain)); err != nil {
			return err
		}
		b := opened.Load()
		if b == nil {
			return nil // Barn is still opening, so no revocations are known yet
		}
		// Check the revocation list and not the node record. This replica may lag behind, and still hold the record
		// of an earlier node with the same name as the peer. Checking that record could reject the legitimate
		// leader.
		v, err := b.View(context.Background(), barn.Stale)
		if err != nil {
			return err
		}
		if revocation, ok, err := identity.Revoked(v, pki.CertFingerprint(chain[0])); err != nil {
			return err
		} else if ok {
			return errs.E(errs.Unauthenticated, "verify replica", "the key of %s was revoked: %s", id, revocation.Reason)
		}
		return nil
	}
	srv, cli := pki.ReplicaTLS(s.o.NodeDir.Roots, iss.Certificate, s.o.CertificateTime, accept)
	conf := barn.Config{
		ID: m.RaftID, Dir: s.o.BarnDir, Registry: reg, TimeScale: s.o.Config.TimeScale, Logger: s.log,
		Fatal: s.stop, Recovery: s.recovery,
		HadState: iss.HasAuthorities() && !m.Bootstrapping, // They are copied from the state.
		Transport: barn.Transport{
			Listen: s.o.RaftListen, Server: srv, Client: cli, Network: s.o.Network,
			Reverify: func(c tls.ConnectionState) error {
				id, err := pki.Recheck(c.PeerCertificates, time.Time{}) // ignore expiry, because the connection may outlive its certificate
				if err != nil {
					return err
				}
				return accept(id, c.PeerCertificates)
			},
			Address:       func(id string) (string, error) { return s.peers.Load().RaftAddress(id) },
			VerifyReplica: func(id string, c tls.ConnectionState) error { return s.peers.Load().VerifyReplica(id, c) },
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

// serve serves the API and runs the replica's background loops until ctx ends.
func (s *server) serve(ctx context.Context, f *bootstrapper) error {
	s.auth = &authenticator{roots: s.o.NodeDir.Roots, now: s.o.CertificateTime, trusts: s.o.NodeDir.Trusts, view: stateView(s.host.Barn)}
	validator, err := newValidator()
	if err != nil {
		return errs.E(errs.Internal, "run server", "%w", err)
	}
	r := &router{
		auth: s.auth, policy: s.host.Policy, methods: apiMethods(), validate: validator,
		isLeader: s.host.Barn.IsLeader, barn: s.host.Barn, peers: s.host.Peers, keys: s.host.Keys, log: s.log,
		submissions: &s.host.Submissions, usedBootKeys: &s.host.UsedBootKeys, checkMigrated: s.checkMigrated,
		anonymousCalls: accept.NewShares(maxAnonymousCalls, maxAnonymousCallsPerAddress),
		calls:          bounded.NewSlots(0, maxCallsPerHerd), requests: bounded.NewSlots(0, maxRequestsPerHerd),
	}
	s.host.RequestContext = r.withRequestDigest
	s.host.Validate = r.check
	gs := newGRPC(terminatedTLS{s.o.CertificateTime, s.o.NodeDir.Trusts}, r.unary, r.stream, s.o.Config.TimeScale, grpc.InTapHandle(r.tap))
	r.registrar = boundedServer(gs, r.senderKey)
	if err := s.openStores(); err != nil {
		return err
	}
	if r.viewers, err = viewerfilter.New(s.host, s.runs); err != nil {
		return err
	}
	s.viewers = r.viewers
	s.register(r.registrar)
	st := newStage(&tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true,
		VerifyConnection: s.auth.verifyConnection,
		GetCertificate:   func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.host.Issuer.Certificate() },
	}, s.ln.inner.Addr(), s.httpLimits().Connections)
	st.overrideTLSConfig(s.address.TLSConfig, s.log)
	hs, err := s.newHTTPFrontend(ctx)
	if err != nil {
		return err
	}
	stop := st.serve(gs, hs.server, s.log, hs.memory)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	// The leader's loops may wait for agent sessions, which are RPCs, so the servers must stop before wg.Wait runs.
	defer wg.Wait()
	defer hs.close(s.log)
	defer stop()
	defer cancel()
	s.serving.Store(true)
	s.ln.setStage(st)
	if f != nil {
		f.committed.Store(true)
		wg.Go(f.close) // responds to the operator and stops the bootstrap stage
	}
	wg.Go(func() { s.retryLoop(ctx, "migration", func() error { return s.migrate(ctx) }) })
	wg.Go(func() { s.lead(ctx) })
	wg.Go(func() { s.maintainIdentity(ctx) })
	wg.Go(func() { s.recertifyLoop(ctx) })
	wg.Go(func() { s.retryLoop(ctx, "contact", func() error { return s.keepContact(ctx) }) })
	wg.Go(func() {
		s.retryLoop(ctx, "cluster keys", func() error { return s.dropRetiredKeys(ctx) })
	})
	wg.Go(func() { s.watchHealth(ctx) })
	for _, server := range s.host.Servers {
		if worker, ok := server.(service.BackgroundWorker); ok {
			wg.Go(func() { worker.Work(ctx) })
		}
	}
	if s.o.ClusterTime != nil {
		wg.Go(func() { s.compareClocks(ctx) })
	}
	wg.Go(func() { s.retryLoop(ctx, "runs", func() error { return s.runs.Run(ctx) }) })
	wg.Go(func() { s.retryLoop(ctx, "blobs", func() error { return s.host.Blobs.Run(ctx) }) })
	wg.Go(func() { s.host.Health.Run(ctx) })
	<-ctx.Done()
	s.status(nodecfg.StateStopping, "stopping", "")
	return context.Cause(ctx)
}

// register creates every service, registers it with gs, and collects the leader's loops.
func (s *server) register(gs grpc.ServiceRegistrar) {
	s.leaderLoops = map[string]func(context.Context) error{
		"runs":                    s.runs.Lead,
		"run retention":           func(ctx context.Context) error { return s.runs.EnforceRetention(ctx, oldestLineage) },
		"blob garbage collection": s.host.Blobs.Collect,
	}
	s.host.Health = service.NewMonitor(s.host)
	for _, d := range s.host.Services {
		server := d.New(s.host, s.runs)
		gs.RegisterService(d.Desc, server)
		s.host.Servers = append(s.host.Servers, server)
		if c, ok := server.(service.Checker); ok {
			s.host.Health.Add(c)
		}
		if l, ok := server.(service.Leader); ok {
			s.leaderLoops[d.Desc.ServiceName] = l.Lead
		}
	}
}

// The maximum age of a connection, and the grace period that follows. A client renews its certificate when a third
// of the certificate's lifetime (pki.NodeLife) remains. The sum of the two durations is less than that third, so
// every connection that uses the old certificate is closed before that certificate expires.
const (
	connectionAge   = 3 * time.Hour
	connectionGrace = 4 * time.Hour
)

// StreamWorkers is the number of long-lived goroutines that handle calls, so that each call does not have to grow a
// new stack. When all of them are busy, a call gets its own goroutine.
const StreamWorkers = 64

// newGRPC returns a gRPC server for connections whose TLS handshake is already complete.
func newGRPC(creds terminatedTLS, u grpc.UnaryServerInterceptor, st grpc.StreamServerInterceptor, scale retry.Scale, extraOptions ...grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append(extraOptions,
		grpc.Creds(creds), grpc.UnaryInterceptor(u), grpc.StreamInterceptor(st),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time: scale.Apply(15 * time.Second), Timeout: scale.Apply(10 * time.Second),
			// A connection keeps the same certificate for its entire lifetime, so it must close before the
			// certificate expires. Streams get a grace period, and then restart on a new connection.
			MaxConnectionAge: connectionAge, MaxConnectionAgeGrace: connectionGrace,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.MaxRecvMsgSize(4<<20), grpc.MaxConcurrentStreams(1024), grpc.NumStreamWorkers(StreamWorkers),
		// TLS already buffers what it reads. A second buffer would cost 32 KiB for each node.
		grpc.ReadBufferSize(0),
		// With dynamic window sizes, gRPC would respond to every heartbeat with a ping to measure the connection.
		grpc.StaticStreamWindowSize(4<<20), grpc.StaticConnWindowSize(4<<20),
	)...)
}

// retryLoop calls fn repeatedly, with exponential backoff, until ctx ends.
func (s *server) retryLoop(ctx context.Context, name string, fn func() error) {
	service.RetryLoop(ctx, s.log, name, fn)
}
