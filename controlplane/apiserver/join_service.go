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
	"github.com/runink/runink/internal/pki"
)

func (s *server) joinService() service.Definition {
	return service.Definition{
		Desc: &v1.JoinService_ServiceDesc,
		Rules: map[string]service.Rule{
			v1.JoinService_Clock_FullMethodName:   {Allow: service.Everybody(), Route: service.ToAny},
			v1.JoinService_Join_FullMethodName:    {Allow: []service.Role{service.Anonymous}},
			v1.JoinService_Renew_FullMethodName:   {Allow: service.Nodes()},
			v1.JoinService_Certify_FullMethodName: {Allow: []service.Role{service.Control}, Route: service.ToAny},
		},
		New: func(*service.Host, *runs.Manager) any {
			return &joinService{s: s, limit: bounded.NewRates(2, 20), spent: bounded.NewRates(1.0/600, 5)}
		},
	}
}

// joinService admits nodes and renews their certificates.
type joinService struct {
	v1.UnimplementedJoinServiceServer
	s     *server
	limit *bounded.Rates // of tries, by address
	spent *bounded.Rates // of entries about a token that is of no use any more, by token
}

// Clock implements JoinService. Other control nodes say what their own clocks show; so do workers that cannot
// open a session, if their clocks are known to be right.
func (j *joinService) Clock(ctx context.Context, req *v1.ClockRequest) (*v1.ClockResponse, error) {
	if p := service.CallerOf(ctx); p.IsNode() && req.GetNow() != nil {
		j.s.runs.HearClock(p.Name, req.GetNow().AsTime(), p.Role == service.Node)
	}
	_, led := j.s.host.Peers.LeaderNode()
	return &v1.ClockResponse{Now: timestamppb.Now(), Confirmed: j.s.o.ClockConfirmed(), Led: led}, nil
}

// Join implements JoinService. The token is judged inside the entry that burns it. Whoever does not
// hold the secret of a token is refused before, without an entry; whoever holds one that is of no use
// is on record, a few times.
func (j *joinService) Join(ctx context.Context, req *v1.JoinRequest) (*v1.JoinResponse, error) {
	const op = "join"
	now := time.Now()
	if !j.limit.Allow(service.RemoteOf(ctx), now) {
		return nil, errs.E(errs.Exhausted, op, "this address tries to join too often").WithHint("try again in a few seconds")
	}
	key, err := pki.RequestedKey(req.GetCsr())
	if err != nil {
		return nil, err
	}
	fingerprint, err := pki.Fingerprint(key)
	if err != nil {
		return nil, err
	}
	addrs, err := addresses(req.GetAddresses())
	if err != nil {
		return nil, err
	}
	n := identity.Node{
		Name: req.GetNode(), Role: req.GetRole(), Key: fingerprint, WireGuard: req.GetWireguardKey(), Addresses: texts(addrs),
		APIPort: uint16(req.GetApiPort()), RaftPort: uint16(req.GetRaftPort()), Generation: req.GetDiskGeneration(),
	}
	if n.Control() && (n.Generation == "" || len(addrs) == 0) {
		return nil, errs.E(errs.Invalid, op, "a control node has a disk generation and an address").WithField("disk_generation")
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
	if held, err := identity.MayJoin(v, now, join); errors.Is(err, errs.Denied) && !(held && j.spent.Allow(id, now)) {
		j.s.host.Away.Add(v.Index(), service.RemoteOf(ctx), identity.CmdJoin, map[string]string{"token": id, "node": n.Name, "role": n.Role, "key": n.Key}, err.Error())
		return nil, err
	}
	if n.Control() {
		if err := understands(v, uint16(max(req.GetStateVersion(), 1))); err != nil {
			return nil, err
		}
	}
	// The principal holds the key, so that a request id answers only who chose it.
	principal := "join:" + req.GetNode() + "/" + fingerprint
	if err := j.s.host.ProposeAs(ctx, principal, identity.CmdJoin, join, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return j.admit(ctx, req.GetNode(), fingerprint, req.GetCa(), key)
}

// understands refuses a control node whose release could not read what it would be sent.
func understands(v barn.View, newest uint16) error {
	if has := v.StateVersion(); newest < has {
		return errs.E(errs.Conflict, "join", "the cluster has state version %d, and the release of this node understands versions up to %d", has, newest).
			WithField("state_version").WithHint("boot it with the release of the other control nodes: %s", buildinfo.Read().Version)
	}
	return nil
}

// admit answers a join with what its record says now: a remembered answer may be older
// than the node's removal.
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
		return nil, errs.E(errs.Denied, op, "node %s was removed or replaced meanwhile", name)
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.E(errs.Unavailable, op, "the cluster is being founded").WithHint("try again in a moment")
	}
	addrs, err := addresses(n.Addresses)
	if err != nil {
		return nil, err
	}
	if err := h.Issuer.Learn(h.Barn); err != nil {
		return nil, err
	}
	labels, err := model.Labels(v, n.Name)
	if err != nil {
		return nil, err
	}
	addrs = named(ctx, n, labels, addrs)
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
	if err := j.certified(ctx, v, n, pki.AuthorityOf(chain), ca); err != nil {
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

// Renew implements JoinService. The certificate is for the key of the caller's present one,
// which is the key of its record.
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
		return nil, errs.E(errs.Denied, op, "the request is for another key than the caller's").WithField("csr").
			WithHint("a new key needs a new token")
	}
	addrs, err := addresses(req.GetAddresses())
	if err != nil {
		return nil, err
	}
	u := identity.NodeUpdate{
		Name: p.Name, Key: fingerprint, Addresses: texts(addrs),
		APIPort: uint16(req.GetApiPort()), RaftPort: uint16(req.GetRaftPort()),
	}
	// A renewal is recorded whether or not it changes anything: it is an issued identity.
	var n identity.Node
	if err := j.s.host.Propose(ctx, identity.CmdNodeUpdate, u, req.GetRequestId(), &n); err != nil {
		return nil, err
	}
	if addrs, err = addresses(n.Addresses); err != nil {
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
	addrs = named(ctx, n, labels, addrs)
	if err := j.s.host.Issuer.Learn(j.s.host.Barn); err != nil {
		return nil, err
	}
	chain, err := j.s.host.Issuer.Issue(pki.NodeNames{Name: n.Name, Control: n.Control(), Addresses: addrs}, key, time.Now())
	if err != nil {
		return nil, err
	}
	authority := pki.AuthorityOf(chain)
	if n.Control() { // it issues its own, and has no use for this one
		authority = req.GetAuthority()
	}
	if err := j.certified(ctx, v, n, authority, req.GetCa()); err != nil {
		return nil, err
	}
	revoked, err := j.s.host.Issuer.Revoked()
	if err != nil {
		return nil, err
	}
	return &v1.RenewResponse{Chain: pki.DER(chain), Revoked: revoked}, nil
}

// certified records which authority a node's certificate comes from, and with which root it was booted, in a cluster that
// ever had another authority.
func (j *joinService) certified(ctx context.Context, v barn.View, n identity.Node, authority, ca string) error {
	c, _, err := identity.ReadCluster(v)
	if err != nil || c.Generation == 0 || authority == "" || authority == n.Authority && ca == n.CA {
		return err
	}
	p := identity.NodeCertified{Name: n.Name, Key: n.Key, Authority: authority, CA: ca}
	return j.s.host.ProposeAs(ctx, "node:"+n.Name, identity.CmdNodeCertified, p, "", nil)
}

// Certify implements JoinService. It is about control nodes that cannot take part in Raft, so it neither needs a
// leader nor records anything; the node reports its certificate when it is back. A node that was removed gets
// nothing that is of use, even from a replica that has not heard of it: its key is revoked.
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
		return nil, errs.E(errs.Denied, op, "the request is for another key than that of control node %s", p.Name).WithField("csr").
			WithHint("a new key needs a new token")
	}
	addrs, err := addresses(n.Addresses)
	if err != nil {
		return nil, err
	}
	if err := h.Issuer.Learn(h.Barn); err != nil {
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

// labelAddress is the label with which an operator allows a node's certificate to name more addresses,
// separated by commas.
const labelAddress = "address"

// named are the addresses that a node's certificate names: of those that a worker says it has, the one that it
// calls from, and what an operator allowed. Else any worker could pass for the machine of another.
func named(ctx context.Context, n identity.Node, labels map[string]string, says []netip.Addr) []netip.Addr {
	if n.Control() {
		return says
	}
	var out []netip.Addr
	for _, a := range strings.Split(labels[labelAddress], ",") {
		if allowed, err := netip.ParseAddr(strings.TrimSpace(a)); err == nil {
			out = append(out, allowed)
		}
	}
	for _, a := range says {
		if accept.ShareOfText(a.String()) == service.RemoteOf(ctx) && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}

// addresses reads the addresses a node says it has.
func addresses(list []string) ([]netip.Addr, error) {
	if len(list) > 16 {
		return nil, errs.E(errs.Invalid, "read addresses", "%d are too many", len(list)).WithField("addresses")
	}
	out := make([]netip.Addr, 0, len(list))
	for _, s := range list {
		a, err := netip.ParseAddr(s)
		if err != nil || a.IsUnspecified() || a.IsMulticast() {
			return nil, errs.E(errs.Invalid, "read addresses", "%q is not an address of a node", s).WithField("addresses")
		}
		out = append(out, a.WithZone(""))
	}
	return out, nil
}
