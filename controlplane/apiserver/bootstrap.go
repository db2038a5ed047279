package apiserver

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"buf.build/go/protovalidate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/seal"
)

const bootstrapFile = "founding.json"

// bootstrapper serves BootstrapService on a node that does not belong to a cluster yet. It admits a single caller:
// the operator whose key is named on the kernel command line. The operator in turn compares the node's key with the
// fingerprint shown on the console.
//
// The intermediate CA that the operator signs, and the node's identity, are written to the state disk before the
// cluster is created. If power is lost partway through, the next start resumes the bootstrap instead of starting
// over.
type bootstrapper struct {
	v1.UnimplementedBootstrapServiceServer

	s     *server
	key   *ecdsa.PrivateKey // the node's key
	caKey *ecdsa.PrivateKey // the intermediate CA's key, generated on this node

	mu        sync.Mutex
	requestID string // request ID of the accepted bootstrap
	reply     *v1.BootstrapResponse
	accepted  chan struct{} // closed once the files are written
	done      chan struct{} // closed once the cluster exists
	committed atomic.Bool   // the cluster's first entry is committed
	closeOnce sync.Once
	stopOnce  sync.Once
	stop      func()
}

// awaitBootstrap blocks until the operator's Bootstrap request has been accepted. That RPC is still waiting for its
// response when awaitBootstrap returns.
func (s *server) awaitBootstrap(ctx context.Context, key *ecdsa.PrivateKey) (*bootstrapper, error) {
	ca, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	cert, err := pki.SelfSigned(key, s.o.Config.Node)
	if err != nil {
		return nil, err
	}
	validator, err := newValidator()
	if err != nil {
		return nil, errs.E(errs.Internal, "await bootstrap", "%w", err)
	}
	f := &bootstrapper{s: s, key: key, caKey: ca, accepted: make(chan struct{}), done: make(chan struct{})}
	gs := newGRPC(terminatedTLS{now: time.Now}, f.admit(validator), func(_ any, _ grpc.ServerStream, info *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
		return apiclient.Status(notBootstrapped(info.FullMethod), nil)
	}, s.o.Config.TimeScale)
	services := boundedServer(gs, service.RemoteOf)
	v1.RegisterBootstrapServiceServer(services, f)
	v1.RegisterClusterServiceServer(services, v1.UnimplementedClusterServiceServer{})
	v1.RegisterJoinServiceServer(services, v1.UnimplementedJoinServiceServer{})
	st := newStage(&tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{*cert},
	}, s.ln.inner.Addr(), s.httpLimits().Connections)
	f.stop = st.serve(gs, s.newBootstrapHTTP(), s.log)
	s.ln.setStage(st)
	s.status(nodecfg.StateWaiting, "waiting for the operator to bootstrap the cluster",
		"runink cluster bootstrap --node "+s.o.Config.Node+" --address ADDRESS --fingerprint "+s.fingerprint,
		nodecfg.DetailCluster, "unbootstrapped")
	select {
	case <-f.accepted:
		return f, nil
	case <-ctx.Done():
		f.close()
		return nil, ctx.Err()
	}
}

func notBootstrapped(op string) *errs.Error {
	return errs.E(errs.Unavailable, op, "this node does not belong to a cluster yet").
		WithHint("create the cluster with `runink cluster bootstrap`; if the cluster already exists, this node's disk was wiped: create a join token for the node")
}

// close unblocks Bootstrap, which waits for the cluster's first entry, and stops the bootstrap stage once its RPCs
// have finished. It is safe to call more than once.
func (f *bootstrapper) close() {
	f.closeOnce.Do(func() { close(f.done) })
	f.stopOnce.Do(f.stop)
}

// admit returns an interceptor that admits only the pinned operator.
func (f *bootstrapper) admit(validator protovalidate.Validator) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (_ any, err error) {
		defer func() {
			if p := recover(); p != nil {
				f.s.log.Error("RPC panicked", "method", info.FullMethod, "panic", p)
				err = errs.E(errs.Internal, info.FullMethod, "internal error; see the node's log for details")
			}
			err = apiclient.Status(err, nil)
		}()
		switch info.FullMethod {
		case v1.BootstrapService_Offer_FullMethodName, v1.BootstrapService_Bootstrap_FullMethodName:
		default:
			return nil, notBootstrapped(info.FullMethod)
		}
		if err := f.requireOperator(ctx); err != nil {
			return nil, err
		}
		if m, ok := req.(proto.Message); ok {
			if err := (&router{validate: validator}).check(m); err != nil {
				return nil, err
			}
		}
		return handle(ctx, req)
	}
}

func (f *bootstrapper) requireOperator(ctx context.Context) error {
	const op = "authenticate operator"
	pr, ok := peer.FromContext(ctx)
	if !ok {
		return errs.E(errs.Internal, op, "the RPC has no peer information")
	}
	info, ok := pr.AuthInfo.(handshakeInfo)
	if !ok || len(info.State.PeerCertificates) == 0 {
		return errs.E(errs.Unauthenticated, op, "the caller did not present a certificate").WithHint("use `runink cluster bootstrap`, which presents the operator's certificate")
	}
	if got := pki.CertFingerprint(info.State.PeerCertificates[0]); got != f.s.o.Config.Operator {
		return errs.E(errs.Denied, op, "the caller's key is %s, but this node's operator key is %s", got, f.s.o.Config.Operator).
			WithHint("use the machine where `runink cluster init` was run, or correct runink.operator")
	}
	return nil
}

// Offer implements BootstrapService.
func (f *bootstrapper) Offer(context.Context, *v1.OfferRequest) (*v1.OfferResponse, error) {
	csr, err := pki.Request(f.caKey)
	if err != nil {
		return nil, err
	}
	return &v1.OfferResponse{
		Node: f.s.o.Config.Node, Cluster: f.s.o.Config.Cluster,
		IntermediateCsr: csr, NodeFingerprint: f.s.fingerprint,
	}, nil
}

// Bootstrap implements BootstrapService.
func (f *bootstrapper) Bootstrap(ctx context.Context, req *v1.BootstrapRequest) (*v1.BootstrapResponse, error) {
	if err := f.accept(req); err != nil {
		return nil, err
	}
	select {
	case <-f.done:
		if !f.committed.Load() {
			return nil, errs.E(errs.Unavailable, "bootstrap", "the node stopped before the bootstrap finished; it resumes when the node restarts").WithHint("try again")
		}
		return f.reply, nil
	case <-ctx.Done():
		return nil, errs.E(errs.Timeout, "bootstrap", "the cluster is still bootstrapping: %w", ctx.Err()).WithHint("runink cluster status")
	}
}

// accept verifies the certificates in the operator's request, and writes the node's new identity. It writes nothing
// until every check has passed.
func (f *bootstrapper) accept(req *v1.BootstrapRequest) error {
	const op = "bootstrap"
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.requestID != "" {
		if f.requestID == req.GetRequestId() {
			return nil
		}
		return errs.E(errs.Conflict, op, "another bootstrap is in progress").WithHint("runink cluster status")
	}
	c := f.s.o.Config
	now := time.Now()
	seed, err := f.seedFromRequest(req)
	if err != nil {
		return err
	}
	if _, err := pki.PinnedRoot(seed.nodeCA.Chain, c.CA); err != nil {
		return err
	}
	intermediate := seed.nodeCA.Chain[0]
	// While the root CA is being replaced, the chain has a second root in addition to the pinned one. The second
	// root is trusted because the request comes from this node's operator.
	roots := pki.Roots(seed.nodeCA.Chain)
	if err := pki.CheckIntermediate(seed.nodeCA.Chain, roots, &seed.nodeCA.Key.PublicKey); err != nil {
		return errs.E(errs.Invalid, op, "the intermediate CA is not signed by the root: %w", err).WithField("intermediate_chain")
	}
	operatorCert, err := x509.ParseCertificate(req.GetOperatorCert())
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("operator_cert")
	}
	id, err := pki.VerifyAny([]*x509.Certificate{operatorCert}, roots, x509.ExtKeyUsageClientAuth, time.Time{})
	if err != nil {
		return err
	}
	if id.Kind != pki.Operator || pki.CertFingerprint(operatorCert) != c.Operator {
		return errs.E(errs.Denied, op, "%s is not this node's operator", id).WithField("operator_cert")
	}
	if now, err = f.syncClock(now, req, intermediate); err != nil {
		return err
	}
	if err := f.write(req, id.Name, seed, now); err != nil {
		return err
	}
	f.requestID = req.GetRequestId()
	close(f.accepted)
	return nil
}

// syncClock sets this machine's clock to the operator's time, and returns the current time. Stepping the clock is
// safe, because nothing has been timestamped with it yet.
func (f *bootstrapper) syncClock(now time.Time, req *v1.BootstrapRequest, intermediate *x509.Certificate) (time.Time, error) {
	operatorTime := intermediate.NotBefore.Add(pki.Backdate)
	if req.GetNow() != nil {
		operatorTime = req.GetNow().AsTime()
	}
	if operatorTime.Sub(now).Abs() > time.Second && f.s.o.SetClock != nil {
		if err := f.s.o.SetClock(operatorTime); err != nil {
			return now, err
		}
		now = time.Now() // SetClock does nothing if NTP manages this clock
	}
	if now.Before(intermediate.NotBefore) || now.After(intermediate.NotAfter) {
		return now, errs.E(errs.Conflict, "bootstrap", "this node's clock shows %s, but the operator's clock shows %s", now.UTC().Format(time.RFC3339), operatorTime.UTC().Format(time.RFC3339)).
			WithHint("correct the operator's clock if it is wrong; the node's clock is managed by NTP or by its host")
	}
	return now, nil
}

// write creates the cluster's secrets and the node's identity, and saves them to disk. member.json is written last,
// because it is the commit point of the bootstrap.
func (f *bootstrapper) write(req *v1.BootstrapRequest, operator string, seed clusterSeed, now time.Time) error {
	o, c := f.s.o, f.s.o.Config
	if err := seed.complete(c.Cluster, now); err != nil {
		return err
	}
	sealed, err := replica.SealAuthorities(seed.kek, seed.id, seed.nodeCA, seed.sliceCA)
	if err != nil {
		return err
	}
	sealed.Generation, sealed.Former = seed.generation, seed.former
	generation, err := o.NodeDir.Generation()
	if err != nil {
		return err
	}
	wireGuardKey, err := o.NodeDir.WireGuardPublic()
	if err != nil {
		return err
	}
	n := identity.Node{
		Name: c.Node, Role: string(c.Role), Key: f.s.fingerprint, WireGuard: wireGuardKey,
		Addresses: addressStrings(o.Addresses()), APIPort: nodecfg.PortOf(f.s.ln.inner.Addr().String()), RaftPort: nodecfg.PortOf(o.RaftListen),
		RaftID: c.Node + "-" + generation, Generation: generation,
	}
	payload := identity.Bootstrap{
		Cluster: identity.Cluster{
			Name: c.Cluster, ID: seed.id, Prefix: seed.prefix, BootstrapNode: c.Node, Request: req.GetRequestId(),
			KEK: seed.kek.ID(), Operator: c.Operator, OperatorName: operator,
			Chain: sealed.Chain, CAKey: sealed.Key, SliceCA: sealed.SliceCA, SliceKey: sealed.SliceKey,
			Generation: seed.generation, FormerCAs: seed.former, Revoked: seed.revoked,
		},
		Node: n,
	}
	data, err := json.Marshal(payload)
	if err != nil {
		return errs.E(errs.Internal, "bootstrap", "%w", err)
	}
	chain, err := replica.IssueNode(seed.nodeCA, pki.NodeNames{Name: n.Name, Control: true, Addresses: o.Addresses()}, &f.key.PublicKey, now)
	if err != nil {
		return err
	}
	if err := seal.SaveRing(o.KEKFile, seed.kek); err != nil {
		return err
	}
	if err := sealed.Save(o.NodeDir); err != nil {
		return err
	}
	revoked := pki.Revoked{Generation: seed.generation, Keys: seed.revoked}
	if err := errors.Join(o.NodeDir.SaveRevoked(revoked), o.NodeDir.SaveRoots(pki.Roots(chain)), o.NodeDir.SaveChain(chain)); err != nil {
		return err
	}
	if err := fsx.WriteFileAtomic(o.NodeDir.Path(bootstrapFile), data, 0o600); err != nil {
		return errs.E(errs.Internal, "bootstrap", "%w", err)
	}
	f.reply = &v1.BootstrapResponse{ClusterId: seed.id, RecoveryKey: seed.kek.Recovery()}
	return o.NodeDir.SaveMember(pki.Member{
		Cluster: c.Cluster, ClusterID: seed.id, Node: n.Name, Role: n.Role,
		ClusterPrefix: seed.prefix.String(), SliceCA: sealed.SliceCA, RaftID: n.RaftID, Bootstrapping: true,
	})
}

// newPrefix generates a unique local /48 prefix (RFC 4193, section 3.2.2). Its 40-bit global ID is random, which
// that section allows.
func newPrefix() (netip.Prefix, error) {
	var a [16]byte
	a[0] = 0xfd
	if _, err := rand.Read(a[1:6]); err != nil {
		return netip.Prefix{}, errs.E(errs.Internal, "bootstrap", "%w", err)
	}
	return netip.PrefixFrom(netip.AddrFrom16(a), 48), nil
}

// bootstrapCluster creates a Raft group with this node as its only member, and commits the cluster's first entry. It
// resumes a bootstrap that an earlier start left unfinished.
func (s *server) bootstrapCluster(ctx context.Context, m pki.Member) error {
	const op = "bootstrap cluster"
	s.status(nodecfg.StateStarting, "bootstrapping the cluster", "", nodecfg.DetailCluster, "founding")
	var p identity.Bootstrap
	data, err := os.ReadFile(s.o.NodeDir.Path(bootstrapFile))
	if err != nil {
		return errs.E(errs.Corrupt, op, "%w", err).WithHint("wipe the state disk and bootstrap again")
	}
	if err := json.Unmarshal(data, &p); err != nil {
		return errs.E(errs.Corrupt, op, "%w", err).WithHint("wipe the state disk and bootstrap again")
	}
	b := s.host.Barn
	if len(b.Members()) == 0 {
		if err := b.Bootstrap([]barn.Member{{ID: m.RaftID, Addr: firstOr(replica.RaftAddresses(p.Node), s.o.RaftListen), Voter: true}}); err != nil {
			return err
		}
	}
	n, err := s.commitBootstrap(ctx, p)
	// Barn.Bootstrap triggers an election. If Raft's own timer has just elected this replica, the new election makes
	// it lose its leadership, and the commit fails. Retry in that case.
	for ctx.Err() == nil && (errors.As(err, new(*barn.NotLeaderError)) || errors.Is(err, barn.ErrUnknownOutcome)) {
		retry.Sleep(ctx, s.host.TimeScale.Apply(100*time.Millisecond))
		n, err = s.commitBootstrap(ctx, p)
	}
	if err != nil {
		return err
	}
	m.Bootstrapping, m.Prefix, m.API = false, n.Prefix.String(), replica.APIAddresses(n)
	if err := s.o.NodeDir.SaveMember(m); err != nil {
		return err
	}
	return errs.Classify(errs.Internal, op, os.Remove(s.o.NodeDir.Path(bootstrapFile)))
}

// commitBootstrap commits the cluster's first entry and is safe to retry. It needs no request ID, because the
// command's handler recognizes a repeat of the same bootstrap.
func (s *server) commitBootstrap(ctx context.Context, p identity.Bootstrap) (n identity.Node, err error) {
	if _, err := s.host.Barn.WaitLeadership(ctx); err != nil {
		return n, err
	}
	if err := s.host.ProposeAs(ctx, "operator:"+p.Cluster.OperatorName, identity.CmdBootstrap, p, "", &n); err != nil {
		return n, err
	}
	// Raise the state version before responding. As soon as the response arrives, the operator may restore a backup
	// that already has the higher state version.
	return n, s.host.Barn.RaiseStateVersion(ctx, s.o.Config.StateVersion)
}

// bootstrapped serves BootstrapService on a node that already belongs to a cluster.
type bootstrapped struct {
	v1.UnimplementedBootstrapServiceServer
	s *server
}

// Offer implements BootstrapService.
func (b *bootstrapped) Offer(context.Context, *v1.OfferRequest) (*v1.OfferResponse, error) {
	return nil, b.alreadyBootstrapped()
}

// Bootstrap implements BootstrapService. If the operator who bootstrapped this cluster lost the response, a retry
// with the same request ID returns that response again.
func (b *bootstrapped) Bootstrap(ctx context.Context, req *v1.BootstrapRequest) (*v1.BootstrapResponse, error) {
	v, err := b.s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	if ok && c.Request == req.GetRequestId() && c.Operator == service.CallerOf(ctx).Key {
		kek, err := b.s.host.Keys.Sealing(v)
		if err != nil {
			return nil, err
		}
		return &v1.BootstrapResponse{ClusterId: c.ID, RecoveryKey: kek.Recovery()}, nil
	}
	return nil, b.alreadyBootstrapped()
}

func (b *bootstrapped) alreadyBootstrapped() error {
	return errs.E(errs.Conflict, "bootstrap", "node %s belongs to cluster %s (%s)", b.s.host.Node, b.s.membership.Cluster, b.s.membership.ClusterID).
		WithHint("a cluster is bootstrapped only once; to add a node, create a join token: runink token create")
}

func (s *server) bootstrapService() service.Definition {
	operators := service.AtLeast(service.Operator)
	return service.Definition{
		Desc: &v1.BootstrapService_ServiceDesc,
		Rules: map[string]service.Rule{
			v1.BootstrapService_Offer_FullMethodName:     {Allow: operators, Route: service.ToAny},
			v1.BootstrapService_Bootstrap_FullMethodName: {Allow: operators, Route: service.ToAny},
		},
		New: func(*service.Host, *runs.Manager) any { return &bootstrapped{s: s} },
	}
}
