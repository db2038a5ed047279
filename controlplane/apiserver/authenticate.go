package apiserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// Metadata keys that control nodes send to each other. They are trusted only when the sender is a control node, and
// they are stripped before any handler runs.
const (
	mdPrincipal     = "runink-principal" // the caller's kind:name, as authenticated by the follower
	mdKey           = "runink-key"       // fingerprint of the key in the caller's certificate
	mdExpired       = "runink-expired"   // set if the caller's certificate has expired
	mdAuthorization = "authorization"
)

// internalMetadataKeys returns the metadata keys that are hidden from handlers.
func internalMetadataKeys() []string {
	return []string{mdPrincipal, mdKey, mdExpired, mdRemote, mdAuthorization, rest.CertificateKey}
}

// authenticator identifies the caller of an RPC. Certificate chains are verified once, during the handshake
// (verifyConnection). Records in Barn can change while a connection is open, so they are checked on every RPC.
type authenticator struct {
	roots pki.RootsFunc
	now   func() time.Time // the time against which certificate expiry is checked
	// trusts returns an error if the CA that issued chain has been revoked. It is pki.NodeDir.Trusts.
	trusts func(chain []*x509.Certificate) error
	// view returns this replica's state. On the leader it includes every acknowledged write.
	view func() (barn.Reader, error)

	nodes identity.NodeCache
}

// verifyConnection fails the TLS handshake if the client presents an invalid certificate. The exception is a known
// node whose certificate has expired or was issued by a revoked CA: it may connect in order to renew. A client
// certificate is optional.
func (a *authenticator) verifyConnection(s tls.ConnectionState) error {
	const op = "verify client"
	if len(s.PeerCertificates) == 0 {
		return nil
	}
	leaf := s.PeerCertificates[0]
	roots, err := a.roots()
	if err != nil {
		return err
	}
	id, err := pki.VerifyAny(s.PeerCertificates, roots, x509.ExtKeyUsageClientAuth, a.now())
	renewable := errors.Is(err, pki.ErrExpired) && id.Kind == pki.Node
	if err != nil && !renewable {
		return err
	}
	if terr := a.trusts(s.PeerCertificates); terr != nil {
		// The certificate is from a revoked CA, so it is a node's: operator certificates are issued directly by the
		// root.
		err, renewable = terr, true
	}
	r, verr := a.view()
	if errors.Is(verr, errs.Unavailable) {
		return nil // Every call fails as unavailable. A client would not retry after a rejected certificate.
	} else if verr != nil {
		return verr
	}
	key := pki.CertFingerprint(leaf)
	if revocation, ok, err := identity.Revoked(r, key); err != nil {
		return err
	} else if ok {
		return errs.E(errs.Unauthenticated, op, "the key of %s was revoked at %s: %s", id, revocation.Time.Format(time.RFC3339), revocation.Reason)
	}
	if !renewable {
		return nil
	}
	n, ok, rerr := identity.ReadNode(r, id.Name)
	if rerr != nil {
		return rerr
	}
	if !ok || n.Key != key {
		return err // the certificate does not belong to a known node
	}
	return nil
}

// authenticate identifies the caller of an RPC from this replica's state.
//
// On the leader the result is final. A follower may not yet have the record of a node or API key that was just
// created. In that case known is false, and the follower must ask the leader.
func (a *authenticator) authenticate(ctx context.Context, md metadata.MD) (p service.Caller, known bool, err error) {
	const op = "authenticate"
	pr, ok := peer.FromContext(ctx)
	if !ok {
		return service.Caller{}, true, errs.E(errs.Internal, op, "the RPC has no peer information")
	}
	var certs []*x509.Certificate
	now, untrusted := a.now(), false
	switch info := pr.AuthInfo.(type) {
	case handshakeInfo:
		certs, now, untrusted = info.State.PeerCertificates, info.now(now), info.untrusted
	case memoryAuthInfo:
		if certs, err = gatewayCertificates(md); err != nil {
			return service.Caller{}, true, err
		}
		untrusted = a.trusts(certs) != nil
	default:
		return service.Caller{}, true, errs.E(errs.Unauthenticated, op, "the connection does not use TLS")
	}
	r, err := a.view()
	if err != nil {
		return service.Caller{}, true, err
	}
	self := service.Caller{}
	if len(certs) > 0 {
		if self, err = a.callerFromCertificate(certs, now); err != nil {
			return service.Caller{}, true, err
		}
		self.Expired = self.Expired || untrusted
	}
	if self, known, err = a.checkRecord(r, self); errors.Is(err, errs.Unauthenticated) && len(md.Get(mdPrincipal)) > 0 {
		// The forwarding control node was removed from the cluster. The original caller is not at fault, and must
		// try another node.
		return service.Caller{}, known, errs.E(errs.Unavailable, "forward", "%v", err).WithHint("connect to another control node, and shut this one down")
	} else if err != nil {
		return service.Caller{}, known, err
	}
	if principals := md.Get(mdPrincipal); len(principals) == 1 && self.Role == service.Control && !self.Expired {
		p, known, err = a.forwardedCaller(r, md, principals[0])
		p.Forwarded = true
		return p, known, err
	}
	if token := bearerToken(md); token != "" {
		if self.Role != service.Anonymous {
			return service.Caller{}, true, errs.E(errs.Invalid, op, "the request has both a client certificate and an API key").WithHint("send only one of them")
		}
		return a.bearerCaller(r, token)
	}
	return self, known, nil
}

// callerFromCertificate returns the caller that a connection's certificate identifies. The certificate was verified
// during the handshake, but it may have expired since then.
func (a *authenticator) callerFromCertificate(certs []*x509.Certificate, now time.Time) (service.Caller, error) {
	id, err := pki.Recheck(certs, now)
	p := service.Caller{Name: id.Name, Key: pki.CertFingerprint(certs[0])}
	switch {
	case pki.IgnoreExpiredCA(err) == nil:
	case errors.Is(err, pki.ErrExpired) && id.Kind == pki.Node:
		p.Expired = true
	default:
		return service.Caller{}, err
	}
	switch id.Kind {
	case pki.Operator:
		p.Role = service.Operator
	case pki.Node:
		p.Role = service.Node
	default:
		return service.Caller{}, errs.E(errs.Unauthenticated, "authenticate", "%s may not call the API", id)
	}
	return p, nil
}

// checkRecord checks p against its record in Barn and returns p with its current role. The record decides whether a
// node is a control node, regardless of what the certificate stated when it was issued. The boolean result is false
// if this replica has no matching record.
func (a *authenticator) checkRecord(r barn.Reader, p service.Caller) (service.Caller, bool, error) {
	const op = "authenticate"
	if p.Key != "" {
		if revocation, ok, err := identity.Revoked(r, p.Key); err != nil {
			return p, true, err
		} else if ok {
			return p, true, errs.E(errs.Unauthenticated, op, "the key of %s was revoked: %s", p, revocation.Reason).
				WithHint("rejoin the machine with a new token; a worker that uses attestation only needs a reboot")
		}
	}
	if p.Role != service.Node {
		return p, true, nil
	}
	n, ok, err := a.nodes.Read(r, p.Name)
	switch {
	case err != nil:
		return p, true, err
	case !ok:
		return p, false, errs.E(errs.Unauthenticated, op, "node %q is not admitted", p.Name)
	case n.Key != p.Key:
		return p, false, errs.E(errs.Unauthenticated, op, "node %q was admitted with a different key", p.Name)
	case n.Control():
		p.Role = service.Control
	}
	return p, true, nil
}

// revalidate returns an error if this replica's state shows that a previously authenticated caller has lost its
// access. hadRecord is false if the leader has authenticated the caller for a follower, which may still lack the record.
// Otherwise, a key or a session without a record has been deleted.
func (a *authenticator) revalidate(p service.Caller, hadRecord bool) error {
	missing := func(err error) error {
		if err != nil || !hadRecord {
			return err
		}
		return errs.E(errs.Unauthenticated, "authenticate", "the credential of %s has been deleted", p)
	}
	r, err := a.view()
	if err != nil {
		return err
	}
	if _, known, err := a.checkRecord(r, asNode(p)); err != nil && known {
		return err
	}
	if p.User != nil {
		s, ok, err := identity.ReadSession(r, p.User.Session)
		if err != nil || !ok {
			return missing(err)
		}
		if err := s.Revalidate(r, time.Now()); err != nil {
			return err
		}
		return p.CheckRolesRetained(r, s)
	}
	if p.KeyID() == "" {
		return nil
	}
	k, ok, err := identity.ReadKey(r, p.Name)
	if err != nil || !ok {
		return missing(err)
	}
	if service.RoleNamed(k.Role) < p.Role {
		return p.LostRoleError()
	}
	return k.CheckActive(time.Now())
}

// asNode changes the role of a control node back to Node, which undoes the promotion by checkRecord.
func asNode(p service.Caller) service.Caller {
	if p.Role == service.Control {
		p.Role = service.Node
	}
	return p
}

// forwardedCaller returns the caller on whose behalf a control node forwarded the RPC.
func (a *authenticator) forwardedCaller(r barn.Reader, md metadata.MD, name string) (service.Caller, bool, error) {
	const op = "authenticate forwarded caller"
	if token := bearerToken(md); token != "" {
		return a.bearerCaller(r, token)
	}
	kind, callerName, _ := strings.Cut(name, ":")
	p := service.Caller{Name: callerName}
	if k := md.Get(mdKey); len(k) == 1 {
		p.Key = k[0]
	}
	switch kind {
	case "anonymous":
		return service.Caller{}, true, nil
	case "operator":
		p.Role = service.Operator
	case "node":
		p.Role = service.Node
		p.Expired = len(md.Get(mdExpired)) > 0
	default:
		return service.Caller{}, true, errs.E(errs.Unauthenticated, op, "invalid principal %q", name)
	}
	return a.checkRecord(r, p)
}

// bearerCaller authenticates a bearer token, which is either an API key or a session token.
func (a *authenticator) bearerCaller(r barn.Reader, token string) (service.Caller, bool, error) {
	if identity.IsSession(token) {
		return a.sessionCaller(r, token)
	}
	return a.apiKeyCaller(r, token)
}

func (a *authenticator) apiKeyCaller(r barn.Reader, token string) (service.Caller, bool, error) {
	k, err := identity.AuthenticateKey(r, token, time.Now())
	if err != nil {
		return service.Caller{}, false, err
	}
	p, err := service.CallerFromKey(k)
	return p, true, err
}

func bearerToken(md metadata.MD) string {
	for _, v := range md.Get(mdAuthorization) {
		if scheme, token, ok := strings.Cut(v, " "); ok && strings.EqualFold(scheme, "bearer") {
			return strings.TrimSpace(token)
		}
	}
	return ""
}

// forwardingMetadata returns the metadata with which this node forwards a call made by p. A bearer token is passed
// on unchanged, because the leader has the most recent record of the token.
func forwardingMetadata(p service.Caller, md metadata.MD) metadata.MD {
	out := metadata.Pairs(mdPrincipal, p.String())
	if token := bearerToken(md); token != "" {
		out.Set(mdAuthorization, "Bearer "+token)
	}
	if p.Key != "" {
		out.Set(mdKey, p.Key)
	}
	if p.Expired {
		out.Set(mdExpired, "1")
	}
	return out
}

// stateView adapts a Barn to authenticator.view.
func stateView(b *barn.Barn) func() (barn.Reader, error) {
	return func() (barn.Reader, error) {
		v, err := b.View(context.Background(), barn.Stale)
		if err != nil {
			return nil, err
		}
		if damage := b.Rebuilding(); damage != "" {
			if _, ok := v.Get(identity.ClusterKey); !ok { // It would know no revocation.
				return nil, replica.Emptied(damage)
			}
		}
		return v, nil
	}
}

// sessionCaller authenticates a session token.
func (a *authenticator) sessionCaller(r barn.Reader, token string) (service.Caller, bool, error) {
	s, err := identity.AuthenticateSession(r, token, time.Now())
	if err != nil {
		return service.Caller{}, false, err
	}
	p, err := service.CallerFromSession(r, s)
	return p, true, err
}
