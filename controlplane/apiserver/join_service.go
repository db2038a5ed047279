package apiserver

import (
	"context"
	"crypto/ecdsa"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

func (s *server) joinService() service.Definition {
	return service.Definition{
		Desc: &v1.JoinService_ServiceDesc,
		Rules: map[string]service.Rule{
			v1.JoinService_CheckKey_FullMethodName: {Allow: service.AllRoles()},
			v1.JoinService_Clock_FullMethodName:    {Allow: service.AllRoles(), Route: service.ToAny},
			v1.JoinService_Join_FullMethodName:     {Allow: []service.Role{service.Anonymous}},
			v1.JoinService_Renew_FullMethodName:    {Allow: service.NodeRoles()},
			v1.JoinService_Certify_FullMethodName:  {Allow: []service.Role{service.Control}, Route: service.ToAny},
		},
		New: func(*service.Host, *runs.Manager) any {
			return &joinService{s: s, attemptLimit: bounded.NewRates(2, 20), spentTokenLimit: bounded.NewRates(1.0/600, 5)}
		},
	}
}

// joinService admits nodes and renews their certificates.
type joinService struct {
	v1.UnimplementedJoinServiceServer
	s               *server
	attemptLimit    *bounded.Rates // limits join attempts, per address
	spentTokenLimit *bounded.Rates // per token, limits how often Barn records an attempt with a token that is no longer valid
}

// Clock implements JoinService. The request may carry the caller's own time. Other control nodes send their time.
// Workers send it if they cannot open a session and their clocks are known to be correct.
func (j *joinService) Clock(ctx context.Context, req *v1.ClockRequest) (*v1.ClockResponse, error) {
	if p := service.CallerOf(ctx); p.IsNode() && req.GetNow() != nil {
		j.s.runs.RecordClock(p.Name, req.GetNow().AsTime(), p.Role == service.Node)
	}
	_, hasLeader := j.s.host.Peers.LeaderNode()
	return &v1.ClockResponse{Now: timestamppb.Now(), Confirmed: j.s.o.ClockConfirmed(), Led: hasLeader}, nil
}

// CheckKey implements JoinService.
func (j *joinService) CheckKey(ctx context.Context, req *v1.CheckKeyRequest) (*v1.CheckKeyResponse, error) {
	v, err := j.s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	c, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	_, revoked, err := identity.Revoked(v, req.GetKey())
	return &v1.CheckKeyResponse{Revoked: revoked, GivenUp: revoked && slices.Contains(c.Revoked, req.GetKey())}, err
}

// Join implements JoinService. The token is validated in the same Barn entry that consumes it. A caller that does
// not know a token's secret is rejected before that, so it causes no Barn entry. If the secret is correct but the
// token is no longer valid, the attempt is recorded in Barn, but only a few times per token.
func (j *joinService) Join(ctx context.Context, req *v1.JoinRequest) (*v1.JoinResponse, error) {
	const op = "join"
	now := time.Now()
	if !j.attemptLimit.Allow(service.RemoteOf(ctx), now) {
		return nil, errs.E(errs.Exhausted, op, "too many join attempts from this address").WithHint("try again in a few seconds")
	}
	key, err := pki.RequestedKey(req.GetCsr())
	if err != nil {
		return nil, err
	}
	fingerprint, err := pki.Fingerprint(key)
	if err != nil {
		return nil, err
	}
	addrs, err := parseAddresses(req.GetAddresses())
	if err != nil {
		return nil, err
	}
	n := identity.Node{
		Name: req.GetNode(), Role: req.GetRole(), Key: fingerprint, WireGuard: req.GetWireguardKey(), Addresses: addressStrings(addrs),
		APIPort: uint16(req.GetApiPort()), RaftPort: uint16(req.GetRaftPort()), Generation: req.GetDiskGeneration(),
	}
	if n.Control() && (n.Generation == "" || len(addrs) == 0) {
		return nil, errs.E(errs.Invalid, op, "a control node requires a disk generation and an address").WithField("disk_generation")
	}
	id, hash, ok := identity.SplitToken(req.GetToken())
	if !ok {
		id = "malformed"
	}
	join := identity.Join{TokenID: id, TokenHash: hash, Node: n}
	v, err := j.s.host.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	if hasSecret, err := identity.CheckJoinToken(v, now, join); errors.Is(err, errs.Denied) && !(hasSecret && j.spentTokenLimit.Allow(id, now)) {
		j.s.host.Rejections.Add(v.Index(), service.RemoteOf(ctx), identity.CmdJoin, map[string]string{"token": id, "node": n.Name, "role": n.Role, "key": n.Key}, err.Error())
		return nil, err
	}
	if n.Control() {
		if err := checkStateVersion(v, uint16(max(req.GetStateVersion(), 1))); err != nil {
			return nil, err
		}
	}
	// Barn caches results by principal and request ID. Including the node's key in the principal ensures that
	// another caller cannot obtain a cached result by reusing the request ID.
	principal := "join:" + req.GetNode() + "/" + fingerprint
	if err := j.s.host.ProposeAs(ctx, principal, identity.CmdJoin, join, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return j.admit(ctx, req.GetNode(), fingerprint, req.GetCa(), key)
}

// checkStateVersion rejects a control node whose release could not read the cluster's state. newest is the highest
// state version that the node supports.
func checkStateVersion(v barn.View, newest uint16) error {
	if current := v.StateVersion(); newest < current {
		return errs.E(errs.Conflict, "join", "the cluster has state version %d, but this node's release only supports versions up to %d", current, newest).
			WithField("state_version").WithHint("boot the node with the same release as the other control nodes: %s", buildinfo.Read().Version)
	}
	return nil
}

// admit builds the join response from the node's current record. It does not use the result of the join command,
// because a repeated request gets a cached result, and the node may have been removed since.
func (j *joinService) admit(ctx context.Context, name, fingerprint, ca string, key *ecdsa.PublicKey) (*v1.JoinResponse, error) {
	const op = "join"
	h := j.s.host
	v, err := h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	n, ok, err := identity.ReadNode(v, name)
	if err != nil {
		return nil, err
	}
	if !ok || n.Key != fingerprint {
		return nil, errs.E(errs.Denied, op, "node %s has since been removed or replaced", name)
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.E(errs.Unavailable, op, "the cluster is still bootstrapping").WithHint("try again in a moment")
	}
	addrs, err := parseAddresses(n.Addresses)
	if err != nil {
		return nil, err
	}
	if err := h.Issuer.Sync(h.Barn); err != nil {
		return nil, err
	}
	labels, err := model.Labels(v, n.Name)
	if err != nil {
		return nil, err
	}
	addrs = certificateAddresses(ctx, n, labels, addrs)
	chain, err := h.Issuer.Issue(pki.NodeNames{Name: n.Name, Control: n.Control(), Addresses: addrs}, key, time.Now())
	if err != nil {
		return nil, err
	}
	resp := &v1.JoinResponse{
		ClusterId: c.ID, Chain: pki.DER(chain), Prefix: n.Prefix.String(), ClusterPrefix: c.Prefix.String(), SliceCa: c.SliceCA,
	}
	if resp.Revoked, err = j.s.host.Issuer.Revoked(); err != nil {
		return nil, err
	}
	if err := j.recordIssuer(ctx, v, n, pki.AuthorityOf(chain), ca); err != nil {
		return nil, err
	}
	peers, err := replica.Members(v, h.Barn)
	if err != nil {
		return nil, err
	}
	resp.Peers = peers
	if n.Control() {
		sealing, err := j.s.host.Keys.Sealing(v)
		if err != nil {
			return nil, err
		}
		resp.Control = &v1.ControlGrant{Kek: sealing.Bytes(), RaftId: n.RaftID, Peers: peers}
		for _, k := range j.s.host.Keys.Keys() {
			if k.ID() != sealing.ID() {
				resp.Control.MoreKeks = append(resp.Control.MoreKeks, k.Bytes())
			}
		}
	}
	return resp, nil
}

// Renew implements JoinService. The new certificate is issued for the same key as the caller's current certificate,
// which is also the key in the node's record.
func (j *joinService) Renew(ctx context.Context, req *v1.RenewRequest) (*v1.RenewResponse, error) {
	const op = "renew"
	p := service.CallerOf(ctx)
	key, err := pki.RequestedKey(req.GetCsr())
	if err != nil {
		return nil, err
	}
	fingerprint, err := pki.Fingerprint(key)
	if err != nil {
		return nil, err
	}
	if fingerprint != p.Key {
		return nil, errs.E(errs.Denied, op, "the key in the certificate request does not match the caller's key").WithField("csr").
			WithHint("to change the key, join again with a new token")
	}
	addrs, err := parseAddresses(req.GetAddresses())
	if err != nil {
		return nil, err
	}
	u := identity.NodeUpdate{
		Name: p.Name, Key: fingerprint, Addresses: addressStrings(addrs),
		APIPort: uint16(req.GetApiPort()), RaftPort: uint16(req.GetRaftPort()),
	}
	// A renewal issues a certificate, so it is recorded even if the node's record does not change.
	var n identity.Node
	if err := j.s.host.Propose(ctx, identity.CmdNodeUpdate, u, req.GetRequestId(), &n); err != nil {
		return nil, err
	}
	if addrs, err = parseAddresses(n.Addresses); err != nil {
		return nil, err
	}
	v, err := j.s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	labels, err := model.Labels(v, n.Name)
	if err != nil {
		return nil, err
	}
	addrs = certificateAddresses(ctx, n, labels, addrs)
	if err := j.s.host.Issuer.Sync(j.s.host.Barn); err != nil {
		return nil, err
	}
	chain, err := j.s.host.Issuer.Issue(pki.NodeNames{Name: n.Name, Control: n.Control(), Addresses: addrs}, key, time.Now())
	if err != nil {
		return nil, err
	}
	authority := pki.AuthorityOf(chain)
	if n.Control() { // a control node issues its own certificate and does not use this one
		authority = req.GetAuthority()
	}
	if err := j.recordIssuer(ctx, v, n, authority, req.GetCa()); err != nil {
		return nil, err
	}
	revoked, err := j.s.host.Issuer.Revoked()
	if err != nil {
		return nil, err
	}
	return &v1.RenewResponse{Chain: pki.DER(chain), Revoked: revoked}, nil
}

// recordIssuer records which CA issued a node's certificate, and which root the node was booted with. It does
// nothing in a cluster whose CA has never been replaced.
func (j *joinService) recordIssuer(ctx context.Context, v barn.View, n identity.Node, authority, ca string) error {
	c, _, err := identity.ReadCluster(v)
	if err != nil || c.Generation == 0 || authority == "" || authority == n.Authority && ca == n.CA {
		return err
	}
	p := identity.NodeCertified{Name: n.Name, Key: n.Key, Authority: authority, CA: ca}
	return j.s.host.ProposeAs(ctx, "node:"+n.Name, identity.CmdNodeCertified, p, "", nil)
}

// Certify implements JoinService. It issues a certificate to a control node that cannot take part in Raft, so it
// needs no leader and records nothing. That node reports its new certificate once it has rejoined. A replica that
// has not seen a node's removal may still issue a certificate to that node. This is harmless, because the node's key
// is revoked.
func (j *joinService) Certify(ctx context.Context, req *v1.CertifyRequest) (*v1.CertifyResponse, error) {
	const op = "certify"
	p, h := service.CallerOf(ctx), j.s.host
	key, err := pki.RequestedKey(req.GetCsr())
	if err != nil {
		return nil, err
	}
	fingerprint, err := pki.Fingerprint(key)
	if err != nil {
		return nil, err
	}
	v, err := h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	n, ok, err := identity.ReadNode(v, p.Name)
	if err != nil {
		return nil, err
	}
	if !ok || n.Key != fingerprint || fingerprint != p.Key || !n.Control() {
		return nil, errs.E(errs.Denied, op, "the key in the certificate request does not match the key of control node %s", p.Name).WithField("csr").
			WithHint("to change the key, join again with a new token")
	}
	addrs, err := parseAddresses(n.Addresses)
	if err != nil {
		return nil, err
	}
	if err := h.Issuer.Sync(h.Barn); err != nil {
		return nil, err
	}
	chain, err := h.Issuer.Issue(pki.NodeNames{Name: n.Name, Control: true, Addresses: addrs}, key, time.Now())
	if err != nil {
		return nil, err
	}
	revoked, err := j.s.host.Issuer.Revoked()
	if err != nil {
		return nil, err
	}
	return &v1.CertifyResponse{Chain: pki.DER(chain), Revoked: revoked}, nil
}

// labelAddress is the node label with which an operator allows additional addresses in the node's certificate. Its
// value is a comma-separated list.
const labelAddress = "address"

// certificateAddresses returns the addresses to put in a node's certificate. A control node gets all the addresses
// that it claims. A worker gets only the claimed address that it is calling from, plus any that an operator has
// allowed. Otherwise any worker could impersonate another machine.
func certificateAddresses(ctx context.Context, n identity.Node, labels map[string]string, claimed []netip.Addr) []netip.Addr {
	if n.Control() {
		return claimed
	}
	var out []netip.Addr
	for _, a := range strings.Split(labels[labelAddress], ",") {
		if allowed, err := netip.ParseAddr(strings.TrimSpace(a)); err == nil {
			out = append(out, allowed)
		}
	}
	for _, a := range claimed {
		if accept.LimitKeyOfText(a.String()) == service.RemoteOf(ctx) && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}

// parseAddresses parses and validates the addresses that a node claims.
func parseAddresses(list []string) ([]netip.Addr, error) {
	if len(list) > 16 {
		return nil, errs.E(errs.Invalid, "parse addresses", "too many addresses (%d)", len(list)).WithField("addresses")
	}
	out := make([]netip.Addr, 0, len(list))
	for _, s := range list {
		a, err := netip.ParseAddr(s)
		if err != nil || a.IsUnspecified() || a.IsMulticast() {
			return nil, errs.E(errs.Invalid, "parse addresses", "invalid node address %q", s).WithField("addresses")
		}
		out = append(out, a.WithZone(""))
	}
	return out, nil
}
