package apiclient

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/netip"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodeclock"
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/internal/seal"
)

// JoinOptions is what a machine needs to become a node, and to remain one. Everything
// without "optional" is required.
type JoinOptions struct {
	Config  nodecfg.Config
	NodeDir pki.NodeDir
	// KEKFile is where a control node keeps the key-encryption key it is given.
	KEKFile string
	// Addresses are where other machines reach this one, best first. It is called when a control node has answered, because
	// the card that leads there may get its address last. Optional for a renewal.
	Addresses func() []netip.Addr
	// APIPort and RaftPort of a control node; 0: the usual ones.
	APIPort, RaftPort uint16
	// StateVersion is the newest that this release understands, for a control node.
	StateVersion uint16
	// Attest returns the ticket that takes the place of a token; optional.
	Attest func(context.Context) (string, error)
	// SetClock sets this machine's clock; optional: a host has a clock of its own. An error of
	// kind Conflict says that the time cannot be right, and ends nothing.
	SetClock func(time.Time) error
	// ClusterTime hears the cluster's time whenever a control node was asked for it; optional.
	ClusterTime func(nodeclock.Reading)
	// ClockConfirmed says whether this machine's clock is known to be right; optional.
	ClockConfirmed func() bool
	// CertificateTime is the time by which the end of certificates is judged; optional, time.Now.
	CertificateTime func() time.Time
	// Renewed hears that KeepRenewed has a new certificate; optional.
	Renewed func()
	// Due has KeepRenewed renew the certificate before that is due by its dates; optional.
	Due <-chan struct{}
	// Patience is how long to look for a control node that answers; optional, 60 s,
	// scaled.
	Patience time.Duration
	Log      *slog.Logger // optional
}

// clockSlack is how far two clocks may be apart before one is set, or complained about.
const clockSlack = 2 * time.Second

// ErrAwaitsBootstrap says that the node founds the cluster: there is nothing to join yet.
var ErrAwaitsBootstrap = errors.New("this node waits for `runink cluster bootstrap`")

// Join makes the machine a node, or sees that it is one: without an identity it burns its
// token; with one it renews the certificate if that is due. It may be called again after
// any failure and at each start.
//
// The pin is checked before the token is sent. Dates are left aside until the clock is
// right: the time comes from a server that has proved to be of this cluster.
//
// Errors: Unauthenticated (wrong pin), Denied (the token, with the reason), Conflict (the
// disk belongs to another node or cluster), ErrAwaitsBootstrap, Unavailable (nobody answers).
func Join(ctx context.Context, o JoinOptions) (pki.Member, error) {
	const op = "join"
	m, err := o.NodeDir.MemberOf(o.Config.Cluster, o.Config.Node, o.Config.CA)
	switch {
	case err == nil:
		return m, o.refresh(ctx)
	case !errors.Is(err, errs.NotFound):
		return m, errs.Wrap(op, err)
	case o.Config.First():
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
	if err := o.setClock(ctx, pki.ClientOptions{Pin: o.Config.CA}, o.Config.Join); err != nil {
		return pki.Member{}, err
	}
	c, err := o.client(pki.ClientOptions{Pin: o.Config.CA, Now: o.certificateTime}, o.Config.Join)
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
	if err := o.NodeDir.SaveRoots([]*x509.Certificate{root}); err != nil { // an earlier cluster may have left its own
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
	return m, o.NodeDir.SaveMember(m)
}

// refresh renews the certificate of a node that has one, if it is due. A control node
// issues its own when its server starts; nobody else could, if all of them were off.
func (o JoinOptions) refresh(ctx context.Context) error {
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
		return nil // the present one serves; KeepRenewed goes on trying
	}
	return err
}

// Renew asks for a new certificate for the node's key, with the present one, even if that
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
	addrs, err := o.controlNodes()
	if err != nil {
		return err
	}
	if err := o.setClock(ctx, pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts}, addrs); err != nil {
		return err
	}
	c, err := o.client(pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts, Now: o.certificateTime, Certificate: o.NodeDir.TLSCertificate}, addrs)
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

// saveIssued keeps a new certificate, and the authorities that the node has to refuse from then on. A node that is
// stopped in between renews again, because it does not know the generation yet.
func (o JoinOptions) saveIssued(chain []*x509.Certificate, revoked *v1.RevokedAuthorities) error {
	if err := o.NodeDir.SaveChain(chain); err != nil {
		return err
	}
	return o.NodeDir.SaveRevoked(pki.Revoked{Generation: revoked.GetGeneration(), Keys: revoked.GetKeys()})
}

// KeepRenewed renews the certificate of a node whenever it is due, and returns nil when ctx
// ends. It is for the agent of a worker; a control node's server sees to its own.
func KeepRenewed(ctx context.Context, o JoinOptions) error {
	o = o.withDefaults()
	pause := time.Second
	began, got := time.Now(), time.Time{} // got: when the present certificate was issued, if it was since then
	due := false
	for {
		chain, err := o.NodeDir.Chain()
		if err != nil {
			return err
		}
		// In steps, because the clock may be set while we sleep.
		next := min(renewIn(chain[0], began, got), time.Minute)
		if next <= 0 || due {
			if err := Renew(ctx, o); err != nil {
				if ctx.Err() != nil {
					return nil
				}
				o.Log.Warn("the certificate could not be renewed", "err", err, "expires", chain[0].NotAfter)
				next, pause = pause, min(2*pause, time.Minute)
			} else {
				o.Log.Info("the certificate was renewed")
				if o.Renewed != nil {
					o.Renewed()
				}
				pause, got, due = time.Second, time.Now(), false
				continue
			}
		}
		t := time.NewTimer(next)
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

// renewAgain is how soon a certificate is renewed again that is due by its dates since it was issued.
const renewAgain = time.Hour

// renewIn is how long until a certificate is due. It has the dates of whoever issued it, whose clock
// may differ from this one by more than a certificate's life. So one that was issued while this process
// ran is due by the time since; by its dates as well, for either clock may have been corrected, but not more
// often than renewAgain, for perhaps none was. Every other one is due after that time at the latest.
func renewIn(c *x509.Certificate, began, got time.Time) time.Duration {
	life, due := pki.RenewAt(c).Sub(c.NotBefore), time.Until(pki.RenewAt(c))
	if !got.IsZero() {
		return min(life-time.Since(got), max(due, renewAgain-time.Since(got)))
	}
	return min(due, life-time.Since(began))
}

// controlNodes are the addresses of the command line and those learned at admission.
func (o JoinOptions) controlNodes() ([]string, error) {
	m, err := o.NodeDir.Member()
	if err != nil {
		return nil, err
	}
	out := append([]string(nil), o.Config.Join...)
	for _, a := range m.API {
		known := false
		for _, b := range out {
			known = known || a == b
		}
		if !known {
			out = append(out, a)
		}
	}
	return out, nil
}

func (o JoinOptions) withDefaults() JoinOptions {
	if o.Patience == 0 {
		o.Patience = 60 * time.Second
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return o
}

func (o JoinOptions) client(t pki.ClientOptions, addrs []string) (*Client, error) {
	o = o.withDefaults()
	return New(Config{Addresses: addrs, TLS: pki.ClientTLS(t), TimeScale: o.Config.TimeScale, Patience: o.Patience, Log: o.Log})
}

func (o JoinOptions) certificateTime() time.Time {
	if o.CertificateTime == nil {
		return time.Now()
	}
	return o.CertificateTime()
}

// HearTime has ClusterTime hear the cluster's time. It is for a node that finds no control node: its own time may
// be wrong and have it take their certificates for ended, so their dates do not count here. If this clock is
// right, it is the control node that is wrong, and hears so.
func (o JoinOptions) HearTime(ctx context.Context) error {
	addrs, err := o.controlNodes()
	if err != nil {
		return err
	}
	if _, err = o.askClock(ctx, pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts}, addrs, &v1.ClockRequest{}); err != nil || o.ClockConfirmed == nil || !o.ClockConfirmed() {
		return err
	}
	_, err = o.askClock(ctx, pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts, Certificate: o.NodeDir.TLSCertificate}, addrs, &v1.ClockRequest{Now: timestamppb.Now()})
	return err
}

// askClock returns what the clock of a server shows whose pin and signatures hold.
func (o JoinOptions) askClock(ctx context.Context, t pki.ClientOptions, addrs []string, req *v1.ClockRequest) (time.Time, error) {
	c, err := o.client(t, addrs)
	if err != nil {
		return time.Time{}, err
	}
	defer c.Close()
	asked := nodeclock.Machine{}.Boot()
	resp, err := v1.NewJoinServiceClient(c).Clock(ctx, req)
	if err != nil {
		return time.Time{}, err
	}
	theirs := resp.GetNow().AsTime()
	if resp.GetLed() && o.ClusterTime != nil {
		o.ClusterTime(nodeclock.Heard(theirs, asked, nodeclock.Machine{}.Boot(), resp.GetConfirmed()))
	}
	return theirs, nil
}

// setClock compares this machine's clock with that of a server whose pin and signatures
// hold, and sets it if it may be.
func (o JoinOptions) setClock(ctx context.Context, t pki.ClientOptions, addrs []string) error {
	theirs, err := o.askClock(ctx, t, addrs, &v1.ClockRequest{})
	if err != nil {
		return err
	}
	off := time.Until(theirs)
	if off.Abs() <= clockSlack {
		return nil
	}
	log := o.withDefaults().Log
	log.Warn("this machine's clock differs from the cluster's", "by", off)
	if o.SetClock == nil {
		return nil // verification with dates says whether it matters
	}
	err = o.SetClock(theirs)
	if errors.Is(err, errs.Conflict) {
		log.Warn("the clock was not set", "err", err)
		return nil
	}
	return err
}
