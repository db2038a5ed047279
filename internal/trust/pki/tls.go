package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"time"

	"github.com/runink/runink/internal/errs"
)

// ClientOptions specifies a client's own identity and which servers it trusts. Exactly one of Root, Roots, Pin and
// KeyPin must be set.
type ClientOptions struct {
	Root   *x509.Certificate // the cluster's root
	Roots  RootsFunc         // on a node, NodeDir.Roots
	Pin    string            // fingerprint of the root, which the server must include in its chain
	KeyPin string            // fingerprint of the server's own key, for a node that is not yet bootstrapped

	// Accept checks the server's identity after its chain has been verified. If nil, only control nodes are
	// accepted, since they serve the API. It is not called with KeyPin.
	Accept func(Identity) error

	// Trusts checks the server's chain after it has been verified (see NodeDir.Trusts). If nil, every CA that the
	// root signed is trusted. It is not called with KeyPin.
	Trusts func(chain []*x509.Certificate) error

	// Now returns the time for expiry checks. If nil, expiry is not checked.
	Now func() time.Time

	// AllowExpiredCA accepts a server despite ErrCAExpired. It is for control nodes and operators.
	AllowExpiredCA bool

	// Certificate is called on every handshake, so that a renewed certificate takes effect immediately. If it is nil
	// or returns nil, the client is anonymous.
	Certificate func() (*tls.Certificate, error)

	// NextProtos lists the protocols to offer with ALPN. The default is h2.
	NextProtos []string
}

// RootsFunc returns the cluster's roots. It is called on every handshake, because the root can be rotated.
type RootsFunc func() ([]*x509.Certificate, error)

// ClientTLS returns a client TLS configuration. It replaces Go's standard verification, which requires a host name,
// with Verify.
func ClientTLS(o ClientOptions) *tls.Config {
	c := &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         o.NextProtos,
		InsecureSkipVerify: true, // VerifyConnection verifies by identity instead of by host name
		VerifyConnection:   o.verify,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if o.Certificate == nil {
				return &tls.Certificate{}, nil
			}
			cert, err := o.Certificate()
			if cert == nil && err == nil {
				cert = &tls.Certificate{}
			}
			return cert, err
		},
	}
	if c.NextProtos == nil {
		c.NextProtos = []string{"h2"}
	}
	return c
}

func (o ClientOptions) verify(s tls.ConnectionState) error {
	const op = "verify server"
	chain := s.PeerCertificates
	if len(chain) == 0 {
		return errs.E(errs.Unauthenticated, op, "the server presented no certificate")
	}
	if o.KeyPin != "" {
		if got := CertFingerprint(chain[0]); got != o.KeyPin {
			return errs.E(errs.Unauthenticated, op, "the server's key is %s, not %s", got, o.KeyPin).
				WithHint("compare it with the fingerprint on the node's console")
		}
		return nil
	}
	roots := []*x509.Certificate{o.Root}
	var err error
	switch {
	case o.Roots != nil:
		roots, err = o.Roots()
	case o.Root == nil:
		roots[0], err = PinnedRoot(chain, o.Pin)
	}
	if err != nil {
		return err
	}
	var now time.Time
	if o.Now != nil {
		now = o.Now()
	}
	id, err := VerifyAny(chain, roots, x509.ExtKeyUsageServerAuth, now)
	if o.AllowExpiredCA {
		err = IgnoreExpiredCA(err)
	}
	if err != nil {
		return err
	}
	if o.Trusts != nil {
		if err := o.Trusts(chain); err != nil {
			return err
		}
	}
	if o.Accept != nil {
		return o.Accept(id)
	}
	return ControlNode(id)
}

// ControlNode returns an error unless id is a control node.
func ControlNode(id Identity) error {
	if id.Kind != Node || !id.Control {
		return errs.E(errs.Unauthenticated, "verify peer", "%s is not a control node", id)
	}
	return nil
}

// MutualTLS returns the server and client configurations for connections between nodes. Both ends
// present a cluster certificate, and accept checks the peer's identity and chain. cert is called on every handshake,
// so that a renewed certificate takes effect immediately.
func MutualTLS(roots RootsFunc, cert func() (*tls.Certificate, error), now func() time.Time, accept func(Identity, []*x509.Certificate) error) (server, client *tls.Config) {
	return mutualTLS(roots, cert, now, accept, false)
}

// ReplicaTLS is MutualTLS for Raft. It ignores ErrCAExpired, so accept must check revocations.
func ReplicaTLS(roots RootsFunc, cert func() (*tls.Certificate, error), now func() time.Time, accept func(Identity, []*x509.Certificate) error) (server, client *tls.Config) {
	return mutualTLS(roots, cert, now, accept, true)
}

func mutualTLS(roots RootsFunc, cert func() (*tls.Certificate, error), now func() time.Time, accept func(Identity, []*x509.Certificate) error, allowExpiredCA bool) (server, client *tls.Config) {
	verify := func(usage x509.ExtKeyUsage) func(tls.ConnectionState) error {
		return func(s tls.ConnectionState) error {
			trusted, err := roots()
			if err != nil {
				return err
			}
			id, err := VerifyAny(s.PeerCertificates, trusted, usage, now())
			if allowExpiredCA {
				err = IgnoreExpiredCA(err)
			}
			if err != nil {
				return err
			}
			return accept(id, s.PeerCertificates)
		}
	}
	server = &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		ClientAuth:       tls.RequireAnyClientCert,
		VerifyConnection: verify(x509.ExtKeyUsageClientAuth),
		GetCertificate:   func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return cert() },
	}
	client = &tls.Config{
		MinVersion:           tls.VersionTLS13,
		InsecureSkipVerify:   true, // VerifyConnection verifies by identity instead of by host name
		VerifyConnection:     verify(x509.ExtKeyUsageServerAuth),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert() },
	}
	return server, client
}

// TLSCertificate combines a key and its chain for crypto/tls.
func TLSCertificate(key *ecdsa.PrivateKey, chain []*x509.Certificate) *tls.Certificate {
	return &tls.Certificate{Certificate: DER(chain), PrivateKey: key, Leaf: chain[0]}
}

// SelfSigned creates a certificate that only carries a key. A node presents this certificate before bootstrap, and
// the operator compares its fingerprint with the fingerprint on the node's console.
func SelfSigned(key *ecdsa.PrivateKey, name string) (*tls.Certificate, error) {
	t := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: name + ", not bootstrapped"},
		// Valid at any time, because only the fingerprint is checked.
		NotBefore: time.Unix(0, 0), NotAfter: NoExpiry(),
		KeyUsage: x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, errs.E(errs.Internal, "create certificate", "%w", err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, errs.E(errs.Internal, "create certificate", "%w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, nil
}
