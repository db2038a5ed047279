package apiclient

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/seal"
)

// JoinOptions holds what a machine needs to join a cluster and to keep its certificate renewed. Fields are required
// unless marked optional.
type JoinOptions struct {
	Config  nodecfg.Config
	NodeDir pki.NodeDir
	// KEKFile is where a control node stores the key-encryption key that it receives.
	KEKFile string
	// Addresses returns this machine's addresses, in order of preference. It is called only after a control node has
	// responded, because the interface that reaches the cluster may be the last to get an address. It is optional
	// for a renewal.
	Addresses func() []netip.Addr
	// APIPort and RaftPort are a control node's ports. Zero means the default.
	APIPort, RaftPort uint16
	// StateVersion is the newest state version that this release supports. Only control nodes set it.
	StateVersion uint16
	// Attest returns an attestation ticket to use instead of a join token; optional.
	Attest func(context.Context) (string, error)
	// SetClock sets this machine's clock. It is optional, because an ordinary host manages its own clock. An error
	// of kind Conflict means that the time is implausible, and is not fatal.
	SetClock func(time.Time) error
	// ClusterTime is called with every time reading obtained from a control node; optional.
	ClusterTime func(nodeclock.Reading)
	// ClockConfirmed reports whether this machine's clock is known to be correct; optional.
	ClockConfirmed func() bool
	// CertificateTime returns the time for certificate expiry checks; optional, defaults to time.Now.
	CertificateTime func() time.Time
	// Renewed is called after KeepRenewed has obtained a new certificate; optional.
	Renewed func()
	// Due triggers an early renewal in KeepRenewed; optional.
	Due <-chan struct{}
	// Dial is passed to Config.Dial; optional.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// RetryTimeout is how long to wait for a control node to respond. It is optional, defaults to 60 s, and is
	// multiplied by the time scale.
	RetryTimeout time.Duration
	Log          *slog.Logger // optional
}

// maxClockSkew is the largest clock difference that is tolerated without a warning or setting the clock.
const maxClockSkew = 2 * time.Second

// ErrAwaitsBootstrap means that this is the bootstrapping node, so there is no cluster to join yet.
var ErrAwaitsBootstrap = errors.New("this node is waiting for `runink cluster bootstrap`")

// Join ensures that the machine is a member of the cluster. If the machine has no identity, Join redeems its
// one-time token. Otherwise Join renews the certificate if it is due. It is safe to call at every start and after
// any failure.
//
// Join checks the server's root CA against the pin before it sends the token. The machine's clock may be wrong, so
// Join ignores certificate expiry until it has set the clock. It accepts the time only from a server that is
// verified to belong to this cluster.
//
// Errors: Unauthenticated (wrong pin), Denied (token rejected, with the reason), Conflict (the disk belongs to
// another node or cluster), ErrAwaitsBootstrap, Unavailable (no control node responds).
func Join(ctx context.Context, o JoinOptions) (pki.Member, error) {
	const op = "join"
	m, err := o.NodeDir.MemberOf(o.Config.Cluster, o.Config.Node, o.Config.CA)
	switch {
	case err == nil:
		o.addChecksum(m)
		return m, o.renewIfDue(ctx)
	case !errors.Is(err, errs.NotFound):
		return m, errs.Wrap(op, err)
	case o.Config.AwaitsBootstrap():
		return m, ErrAwaitsBootstrap
	case o.Config.Token == "" && o.Attest != nil:
		if o.Config.Token, err = o.Attest(ctx); err != nil {
			return m, err
		}
	case o.Config.Token == "":
		return m, errs.E(errs.Conflict, op, "node %s has no identity and no token", o.Config.Node).WithField("runink.token").
			WithHint("runink token create --node %s --role %s", o.Config.Node, o.Config.Role)
	}
	return o.join(ctx)
}

// addChecksum migrates the membership that release 0.4 has stored. The node must also start if its disk is full.
func (o JoinOptions) addChecksum(m pki.Member) {
	if m.Checksum != "" || m.Bootstrapping { // The server saves the latter.
		return
	}
	if err := o.NodeDir.SaveMember(m); err != nil && o.Log != nil {
		o.Log.Warn("cannot add a checksum to the node's membership", "err", err)
	}
}

func (o JoinOptions) addresses() (all []string) {
	if o.Addresses == nil {
		return nil
	}
	for _, a := range o.Addresses() {
		all = append(all, a.String())
	}
	return all
}

func (o JoinOptions) join(ctx context.Context) (pki.Member, error) {
	const op = "join"
	key, err := o.NodeDir.Key()
	if err != nil {
		return pki.Member{}, err
	}
	generation, err := o.NodeDir.Generation()
	if err != nil {
		return pki.Member{}, err
	}
	wg, err := o.NodeDir.WireGuardPublic()
	if err != nil {
		return pki.Member{}, err
	}
	csr, err := pki.Request(key)
	if err != nil {
		return pki.Member{}, err
	}
	if err := o.setClock(ctx, pki.ClientOptions{Pin: o.Config.CA}); err != nil {
		return pki.Member{}, err
	}
	c, err := o.client(pki.ClientOptions{Pin: o.Config.CA, Trusts: o.NodeDir.Trusts, Now: o.certificateTime})
	if err != nil {
		return pki.Member{}, err
	}
	defer c.Close()
	req := &v1.JoinRequest{
		Token: o.Config.Token, Node: o.Config.Node, Role: string(o.Config.Role), Csr: csr,
		DiskGeneration: generation, WireguardKey: wg, ApiPort: uint32(o.APIPort), RaftPort: uint32(o.RaftPort),
		StateVersion: uint32(o.StateVersion), Ca: o.Config.CA,
	}
	req.Addresses = o.addresses()
	resp, err := v1.NewJoinServiceClient(c).Join(ctx, req)
	if err != nil {
		return pki.Member{}, err
	}
	chain, err := pki.ParseChain(resp.GetChain())
	if err != nil {
		return pki.Member{}, err
	}
	root, err := pki.PinnedRoot(chain, o.Config.CA)
	if err != nil {
		return pki.Member{}, err
	}
	if err := pki.VerifyIssued(chain, []*x509.Certificate{root}, o.Config.Node, &key.PublicKey, o.certificateTime()); err != nil {
		return pki.Member{}, err
	}
	if err := o.NodeDir.SaveRoots([]*x509.Certificate{root}); err != nil { // overwrite any root left by an earlier cluster
		return pki.Member{}, err
	}
	m := pki.Member{
		Cluster: o.Config.Cluster, ClusterID: resp.GetClusterId(), Node: o.Config.Node, Role: string(o.Config.Role),
		Prefix: resp.GetPrefix(), ClusterPrefix: resp.GetClusterPrefix(), SliceCA: resp.GetSliceCa(),
		RaftID: resp.GetControl().GetRaftId(),
	}
	for _, p := range resp.GetPeers() {
		if p.GetAddress() != "" {
			m.API = append(m.API, p.GetAddress())
		}
	}
	if o.Config.Role.Control() {
		var keks []seal.KEK
		for _, b := range append([][]byte{resp.GetControl().GetKek()}, resp.GetControl().GetMoreKeks()...) {
			kek, err := seal.KEKFromBytes(b)
			if err != nil {
				return pki.Member{}, errs.Wrap(op, err)
			}
			keks = append(keks, kek)
		}
		if err := seal.SaveRing(o.KEKFile, keks...); err != nil {
			return pki.Member{}, err
		}
	}
	if err := o.saveIssued(chain, resp.GetRevoked()); err != nil {
		return pki.Member{}, err
	}
	if err := o.NodeDir.SaveControlNodes(pki.ControlNodes{Current: m.API}); err != nil { // overwrite an earlier cluster's list
		return pki.Member{}, err
	}
	return m, o.NodeDir.SaveMember(m)
}

// renewIfDue renews a joined node's certificate if it is due. Control nodes are skipped. Each control node issues
// its own certificate when its server starts, because no other issuer is available after a full outage.
func (o JoinOptions) renewIfDue(ctx context.Context) error {
	if o.Config.Role.Control() {
		return nil
	}
	chain, err := o.NodeDir.Chain()
	if err != nil {
		return err
	}
	now := time.Now()
	if now.Before(pki.RenewAt(chain[0])) && now.After(chain[0].NotBefore) {
		return nil
	}
	err = Renew(ctx, o)
	if err != nil && o.certificateTime().Before(chain[0].NotAfter) {
		o.withDefaults().Log.Warn("the certificate could not be renewed yet", "err", err, "expires", chain[0].NotAfter)
		return nil // the current certificate is still valid, and KeepRenewed keeps trying
	}
	return err
}

// Renew requests a new certificate for the node's key. It authenticates with the current certificate, even if that
// has expired.
func Renew(ctx context.Context, o JoinOptions) error {
	key, err := o.NodeDir.Key()
	if err != nil {
		return err
	}
	csr, err := pki.Request(key)
	if err != nil {
		return err
	}
	if err := o.setClock(ctx, pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts}); err != nil {
		return err
	}
	c, err := o.client(pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts, Now: o.certificateTime, Certificate: o.NodeDir.TLSCertificate})
	if err != nil {
		return err
	}
	defer c.Close()
	req := &v1.RenewRequest{Csr: csr, ApiPort: uint32(o.APIPort), RaftPort: uint32(o.RaftPort), Ca: o.Config.CA}
	req.Addresses = o.addresses()
	resp, err := v1.NewJoinServiceClient(c).Renew(ctx, req)
	if err != nil {
		return err
	}
	chain, err := pki.ParseChain(resp.GetChain())
	if err != nil {
		return err
	}
	roots, err := o.NodeDir.Roots()
	if err != nil {
		return err
	}
	if err := pki.VerifyIssued(chain, roots, o.Config.Node, &key.PublicKey, o.certificateTime()); err != nil {
		return err
	}
	return o.saveIssued(chain, resp.GetRevoked())
}

// IsRevoked reports whether the cluster has revoked the node's key, because the node was removed or replaced.
func (o JoinOptions) IsRevoked(ctx context.Context) (bool, error) {
	chain, err := o.NodeDir.Chain()
	if err != nil {
		return false, err
	}
	c, err := o.client(pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts, Now: o.certificateTime})
	if err != nil {
		return false, err
	}
	defer c.Close()
	resp, err := v1.NewJoinServiceClient(c).CheckKey(ctx, &v1.CheckKeyRequest{Key: pki.CertFingerprint(chain[0])})
	return resp.GetRevoked(), err
}

// saveIssued stores a new certificate, and then the list of revoked CAs. If the node stops between the two writes,
// it renews again, because it has not yet recorded the list's new generation.
func (o JoinOptions) saveIssued(chain []*x509.Certificate, revoked *v1.RevokedAuthorities) error {
	if err := o.NodeDir.SaveChain(chain); err != nil {
		return err
	}
	return o.NodeDir.SaveRevoked(pki.Revoked{Generation: revoked.GetGeneration(), Keys: revoked.GetKeys()})
}

// KeepRenewed renews the node's certificate whenever it is due, and returns nil when ctx is done. It is for a
// worker's agent; on a control node the server renews the certificate.
func KeepRenewed(ctx context.Context, o JoinOptions) error {
	o = o.withDefaults()
	backoff := retry.Exponential(time.Second, time.Minute)
	startedAt, renewedAt := time.Now(), time.Time{} // renewedAt is zero until the first renewal
	due := false
	for {
		chain, err := o.NodeDir.Chain()
		if err != nil {
			return err
		}
		// Sleep in short steps, because the clock may be set in the meantime.
		delay := min(renewIn(chain[0], startedAt, renewedAt), time.Minute)
		if delay <= 0 || due {
			if err := Renew(ctx, o); err != nil {
				if ctx.Err() != nil {
					return nil
				}
				o.Log.Warn("the certificate could not be renewed", "err", err, "expires", chain[0].NotAfter)
				delay = backoff.Next()
			} else {
				o.Log.Info("the certificate was renewed")
				if o.Renewed != nil {
					o.Renewed()
				}
				backoff.Reset()
				renewedAt, due = time.Now(), false
				continue
			}
		}
		t := time.NewTimer(delay)
		select {
		case <-t.C:
		case <-o.Due:
			t.Stop()
			due = true
		case <-ctx.Done():
			t.Stop()
			return nil
		}
	}
}

// minRenewInterval is the minimum time between renewals when, by the local clock, a new certificate is already due.
const minRenewInterval = time.Hour

// renewIn returns the time until a certificate is due for renewal. The certificate's dates come from the issuer's
// clock, which may differ from ours by more than the certificate's lifetime. renewIn therefore also considers how
// much time has elapsed on this machine.
//
// If this process obtained the certificate, at renewedAt, it renews again when two thirds of the lifetime have
// elapsed since then. It renews earlier if the certificate is already due by its dates, because a clock may have
// been corrected. Such early renewals happen at most once per minRenewInterval, because the two clocks may still
// disagree.
//
// If the certificate is from before this process started, it is renewed when it is due by its dates. At the latest,
// it is renewed when two thirds of the lifetime have elapsed since startedAt.
func renewIn(c *x509.Certificate, startedAt, renewedAt time.Time) time.Duration {
	renewAfter, dueByDates := pki.RenewAt(c).Sub(c.NotBefore), time.Until(pki.RenewAt(c))
	if !renewedAt.IsZero() {
		return min(renewAfter-time.Since(renewedAt), max(dueByDates, minRenewInterval-time.Since(renewedAt)))
	}
	return min(dueByDates, renewAfter-time.Since(startedAt))
}

func (o JoinOptions) withDefaults() JoinOptions {
	if o.RetryTimeout == 0 {
		o.RetryTimeout = 60 * time.Second
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return o
}

func (o JoinOptions) client(t pki.ClientOptions) (*Client, error) {
	o = o.withDefaults()
	return New(Config{Addresses: o.Config.Join, Store: o.NodeDir, TLS: pki.ClientTLS(t), TimeScale: o.Config.TimeScale, RetryTimeout: o.RetryTimeout, Dial: o.Dial, Log: o.Log, joining: true})
}

func (o JoinOptions) certificateTime() time.Time {
	if o.CertificateTime == nil {
		return time.Now()
	}
	return o.CertificateTime()
}

// FetchClusterTime fetches the cluster's time and passes it to ClusterTime. It is for a node that cannot connect to
// any control node. A wrong local clock can make the control nodes' certificates look expired, so expiry is ignored
// here. If the local clock is confirmed, the control node's clock must be wrong, and FetchClusterTime sends the
// correct time to the control node.
func (o JoinOptions) FetchClusterTime(ctx context.Context) error {
	if _, err := o.fetchTime(ctx, pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts}, &v1.ClockRequest{}); err != nil || o.ClockConfirmed == nil || !o.ClockConfirmed() {
		return err
	}
	_, err := o.fetchTime(ctx, pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts, Certificate: o.NodeDir.TLSCertificate}, &v1.ClockRequest{Now: timestamppb.Now()})
	return err
}

// fetchTime returns the time of a server whose certificate chain verifies, ignoring expiry.
func (o JoinOptions) fetchTime(ctx context.Context, t pki.ClientOptions, req *v1.ClockRequest) (time.Time, error) {
	c, err := o.client(t)
	if err != nil {
		return time.Time{}, err
	}
	defer c.Close()
	sentAt := nodeclock.Machine{}.Boot()
	resp, err := v1.NewJoinServiceClient(c).Clock(ctx, req)
	if err != nil {
		return time.Time{}, err
	}
	serverTime := resp.GetNow().AsTime()
	if resp.GetLed() && o.ClusterTime != nil {
		o.ClusterTime(nodeclock.NewReading(serverTime, sentAt, nodeclock.Machine{}.Boot(), resp.GetConfirmed()))
	}
	return serverTime, nil
}

// setClock compares this machine's clock with the clock of a verified server, and corrects the local clock if
// SetClock is set.
func (o JoinOptions) setClock(ctx context.Context, t pki.ClientOptions) error {
	serverTime, err := o.fetchTime(ctx, t, &v1.ClockRequest{})
	if err != nil {
		return err
	}
	skew := time.Until(serverTime)
	if skew.Abs() <= maxClockSkew {
		return nil
	}
	log := o.withDefaults().Log
	log.Warn("this machine's clock differs from the cluster's", "by", skew)
	if o.SetClock == nil {
		return nil // the clock cannot be set here; if the difference is too large, the certificate expiry check fails later
	}
	err = o.SetClock(serverTime)
	if errors.Is(err, errs.Conflict) {
		log.Warn("the clock was not set", "err", err)
		return nil
	}
	return err
}
