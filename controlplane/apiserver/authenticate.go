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
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
)

// Metadata between control nodes. It is believed from control nodes only, and nobody
// else's reaches a handler.
const (
	mdPrincipal     = "runink-principal" // kind:name of the caller, as the follower authenticated it
	mdKey           = "runink-key"       // fingerprint of its certificate's key
	mdExpired       = "runink-expired"   // its certificate had expired
	mdAuthorization = "authorization"
)

// private are the metadata that no handler sees.
func private() []string {
	return []string{mdPrincipal, mdKey, mdExpired, mdRemote, mdAuthorization, rest.CertificateKey}
}

// authenticator says who calls. Chains are judged at the handshake (verifyConnection);
// records, which change while a connection lives, at every RPC.
type authenticator struct {
	roots pki.RootsFunc
	now   func() time.Time // for the end of certificates
	// trusts is pki.NodeDir.Trusts.
	trusts func(chain []*x509.Certificate) error
	// view is this replica's state; on the leader it contains everything answered.
	view func() (identity.Reader, error)
}

// verifyConnection ends the handshake of whoever shows a certificate that is neither good
// nor that of a known node, expired or from a revoked authority. Nobody has to show one.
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
		err, renewable = terr, true // operators have no authority but the root
	}
	r, verr := a.view()
	if verr != nil {
		return verr
	}
	key := pki.CertFingerprint(leaf)
	if gone, ok, err := identity.Revoked(r, key); err != nil {
		return err
	} else if ok {
		return errs.E(errs.Unauthenticated, op, "the key of %s was revoked at %s: %s", id, gone.Time.Format(time.RFC3339), gone.Why)
	}
	if !renewable {
		return nil
	}
	n, ok, rerr := identity.ReadNode(r, id.Name)
	if rerr != nil {
		return rerr
	}
	if !ok || n.Key != key {
		return err // of nobody we know
	}
	return nil
}

// caller authenticates an RPC on this replica.
//
// On the leader that is final. A follower may lack the record of a node or API key that
// was made a moment ago: known is false then, and who is asked is the leader.
func (a *authenticator) caller(ctx context.Context, md metadata.MD) (p service.Caller, known bool, err error) {
	const op = "authenticate"
	pr, ok := peer.FromContext(ctx)
	if !ok {
		return service.Caller{}, true, errs.E(errs.Internal, op, "an RPC without a connection")
	}
	var certs []*x509.Certificate
	now, untrusted := a.now(), false
	switch info := pr.AuthInfo.(type) {
	case handshaken:
		certs, now, untrusted = info.State.PeerCertificates, info.now(now), info.untrusted
	case inMemory:
		if certs, err = shown(md); err != nil {
			return service.Caller{}, true, err
		}
		untrusted = a.trusts(certs) != nil
	default:
		return service.Caller{}, true, errs.E(errs.Unauthenticated, op, "the connection is not TLS")
	}
	r, err := a.view()
	if err != nil {
		return service.Caller{}, true, err
	}
	self := service.Caller{}
	if len(certs) > 0 {
		if self, err = a.holder(certs, now); err != nil {
			return service.Caller{}, true, err
		}
		self.Expired = self.Expired || untrusted
	}
	if self, known, err = a.lookUp(r, self); errors.Is(err, errs.Unauthenticated) && len(md.Get(mdPrincipal)) > 0 {
		// The caller behind a removed control node is not at fault, and must try another node.
		return service.Caller{}, known, errs.E(errs.Unavailable, "forward", "%v", err).WithHint("ask another control node, and switch this one off")
	} else if err != nil {
		return service.Caller{}, known, err
	}
	if on := md.Get(mdPrincipal); len(on) == 1 && self.Role == service.Control && !self.Expired {
		p, known, err = a.onBehalf(r, md, on[0])
		p.Forwarded = true
		return p, known, err
	}
	if text := bearer(md); text != "" {
		if self.Role != service.Anonymous {
			return service.Caller{}, true, errs.E(errs.Invalid, op, "a certificate and an API key at once").WithHint("use one of them")
		}
		return a.bearer(r, text)
	}
	return self, known, nil
}

// holder reads who a verified connection's certificate names. It has been verified at the
// handshake, but the connection may have outlived it.
func (a *authenticator) holder(certs []*x509.Certificate, now time.Time) (service.Caller, error) {
	id, err := pki.Again(certs, now)
	p := service.Caller{Name: id.Name, Key: pki.CertFingerprint(certs[0])}
	switch {
	case err == nil:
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

// lookUp completes a principal by its record: a node is a control node because Barn says
// so, whatever its certificate said when it was issued.
func (a *authenticator) lookUp(r identity.Reader, p service.Caller) (service.Caller, bool, error) {
	const op = "authenticate"
	if p.Key != "" {
		if gone, ok, err := identity.Revoked(r, p.Key); err != nil {
			return p, true, err
		} else if ok {
			return p, true, errs.E(errs.Unauthenticated, op, "the key of %s was revoked: %s", p, gone.Why).
				WithHint("a new token lets the machine join again; a worker that attests needs only a reboot")
		}
	}
	if p.Role != service.Node {
		return p, true, nil
	}
	n, ok, err := identity.ReadNode(r, p.Name)
	switch {
	case err != nil:
		return p, true, err
	case !ok:
		return p, false, errs.E(errs.Unauthenticated, op, "node %q is not admitted", p.Name)
	case n.Key != p.Key:
		return p, false, errs.E(errs.Unauthenticated, op, "node %q was admitted with another key", p.Name)
	case n.Control():
		p.Role = service.Control
	}
	return p, true, nil
}

// still reports whether a principal that was authenticated before still is one, by what
// this replica knows. A follower that has no record yet lets it pass, as it did before.
func (a *authenticator) still(p service.Caller) error {
	r, err := a.view()
	if err != nil {
		return err
	}
	if _, known, err := a.lookUp(r, asNode(p)); err != nil && known {
		return err
	}
	if p.Person != nil {
		s, ok, err := identity.ReadSession(r, p.Person.Session)
		if err != nil || !ok {
			return err
		}
		if err := s.Still(r, time.Now()); err != nil {
			return err
		}
		return p.KeepsRoles(r, s)
	}
	if p.Role != service.Viewer && p.Role != service.Runner && p.Role != service.Admin && p.Role != service.Netboot {
		return nil
	}
	k, ok, err := identity.ReadKey(r, p.Name)
	if err != nil || !ok {
		return err
	}
	if service.RoleNamed(k.Role) < p.Role {
		return p.LostRole()
	}
	return k.Ended(time.Now())
}

// asNode is the principal before its record said that it is a control node.
func asNode(p service.Caller) service.Caller {
	if p.Role == service.Control {
		p.Role = service.Node
	}
	return p
}

// onBehalf reads the identity a control node forwarded.
func (a *authenticator) onBehalf(r identity.Reader, md metadata.MD, name string) (service.Caller, bool, error) {
	const op = "authenticate forwarded caller"
	if text := bearer(md); text != "" {
		return a.bearer(r, text)
	}
	kind, rest, _ := strings.Cut(name, ":")
	p := service.Caller{Name: rest}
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
		return service.Caller{}, true, errs.E(errs.Unauthenticated, op, "%q is not a principal", name)
	}
	return a.lookUp(r, p)
}

// bearer authenticates whoever presents a text: an API key's holder, or a session's.
func (a *authenticator) bearer(r identity.Reader, text string) (service.Caller, bool, error) {
	if identity.IsSession(text) {
		return a.session(r, text)
	}
	return a.apiKey(r, text)
}

func (a *authenticator) apiKey(r identity.Reader, text string) (service.Caller, bool, error) {
	k, err := identity.AuthenticateKey(r, text, time.Now())
	if err != nil {
		return service.Caller{}, false, err
	}
	p, err := service.KeyHolder(k)
	return p, true, err
}

func bearer(md metadata.MD) string {
	for _, v := range md.Get(mdAuthorization) {
		if scheme, text, ok := strings.Cut(v, " "); ok && strings.EqualFold(scheme, "bearer") {
			return strings.TrimSpace(text)
		}
	}
	return ""
}

// onBehalfOf is the metadata with which this node forwards a call of p. An API key goes
// as it came: the leader knows it best.
func onBehalfOf(p service.Caller, md metadata.MD) metadata.MD {
	out := metadata.Pairs(mdPrincipal, p.String())
	if text := bearer(md); text != "" {
		out.Set(mdAuthorization, "Bearer "+text)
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
func stateView(b *barn.Barn) func() (identity.Reader, error) {
	return func() (identity.Reader, error) {
		v, err := b.View(context.Background(), barn.Stale)
		if err != nil {
			return nil, err
		}
		return v, nil
	}
}

// session authenticates the holder of a session.
func (a *authenticator) session(r identity.Reader, text string) (service.Caller, bool, error) {
	s, err := identity.AuthenticateSession(r, text, time.Now())
	if err != nil {
		return service.Caller{}, false, err
	}
	p, err := service.PersonOf(r, s)
	return p, true, err
}
