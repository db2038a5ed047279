package pki

import (
	"crypto/ecdsa"
	"crypto/x509"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
)

// Verify verifies chain against root and returns the holder's identity. chain[0] is the holder's certificate. The
// others are intermediates and may include root itself. For a node, chain[1] must be the issuing CA. usage is the
// holder's role on this connection (client or server authentication).
//
// The chain is first verified without regard to dates. If it is valid but one of its certificates expired before
// now, Verify returns the identity together with ErrExpired. A zero now disables that check. Any other error comes
// with no identity. All errors are of kind Unauthenticated.
//
// NotBefore is not checked. It would protect nothing here, and the issuer's clock may be ahead of ours.
func Verify(chain []*x509.Certificate, root *x509.Certificate, usage x509.ExtKeyUsage, now time.Time) (Identity, error) {
	return VerifyAny(chain, []*x509.Certificate{root}, usage, now)
}

// VerifyAny is like Verify, but accepts a chain that ends in any of the trusted roots, as is needed during a root
// rotation.
func VerifyAny(chain, trusted []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) (Identity, error) {
	const op = "verify certificate"
	if len(chain) == 0 {
		return Identity{}, errs.E(errs.Unauthenticated, op, "no certificate was presented")
	}
	leaf := chain[0]
	if leaf.IsCA {
		return Identity{}, errs.E(errs.Unauthenticated, op, "the leaf certificate is a CA certificate")
	}
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	for _, r := range trusted {
		roots.AddCert(withoutRootExpiry(r))
	}
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	verified, err := leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage},
		CurrentTime: leaf.NotBefore, // within the validity of every issuer; see Authority.issue
	})
	if err != nil {
		return Identity{}, errs.E(errs.Unauthenticated, op, "%w", err)
	}
	id, err := identityOf(leaf)
	if err != nil {
		return Identity{}, err
	}
	// Check the path length, so that a stolen intermediate key cannot issue operator certificates.
	want := map[Kind]int{Operator: 2, Node: 3, Slice: 2}[id.Kind]
	i := slices.IndexFunc(verified, func(p []*x509.Certificate) bool { return len(p) == want })
	if i < 0 {
		return Identity{}, errs.E(errs.Unauthenticated, op, "%s was signed by %q, which is not allowed to sign it", id, verified[0][1].Subject.CommonName)
	}
	path := verified[i]
	// chain[1] must be the CA that really issued the certificate, because AuthorityOf and Recheck read it. A peer
	// could otherwise insert another certificate there, to hide a revoked CA or to claim that its CA has expired.
	if id.Kind == Node && !(sameKey(chain[1], path[1]) && chain[1].NotAfter.Equal(path[1].NotAfter)) {
		return Identity{}, errs.E(errs.Unauthenticated, op, "the certificate of %s is not followed by its issuer's certificate", id)
	}
	return id, checkDates(id, path, now)
}

// VerifyIssued checks a newly issued certificate before it replaces the node's current certificate. The new
// certificate must be valid, and must be for this node and key.
func VerifyIssued(chain, roots []*x509.Certificate, node string, key *ecdsa.PublicKey, now time.Time) error {
	const op = "check the issued certificate"
	id, err := VerifyAny(chain, roots, x509.ExtKeyUsageClientAuth, now)
	if err != nil {
		return errs.Wrap(op, err)
	}
	if id.Kind != Node || id.Name != node || !key.Equal(chain[0].PublicKey) {
		return errs.E(errs.Unauthenticated, op, "the certificate, issued to %s, is for another node or key", id)
	}
	return nil
}

// Recheck rechecks a chain that Verify has already accepted on the same connection. It checks only expiry, not
// signatures.
func Recheck(chain []*x509.Certificate, now time.Time) (Identity, error) {
	id, err := identityOf(chain[0])
	if err != nil {
		return Identity{}, err
	}
	return id, checkDates(id, chain, now)
}

// PinnedRoot returns the self-signed CA certificate in chain whose key has the fingerprint pin. This is how a
// machine that knows only the fingerprint obtains the root certificate.
func PinnedRoot(chain []*x509.Certificate, pin string) (*x509.Certificate, error) {
	for _, c := range chain {
		if CertFingerprint(c) == pin && c.IsCA && c.CheckSignatureFrom(c) == nil {
			return c, nil
		}
	}
	return nil, errs.E(errs.Unauthenticated, "check pin", "the peer's root CA is not %s", pin).
		WithHint("this is a different cluster or a man in the middle; compare runink.ca with the output of `runink cluster init`")
}

// RenewAt returns when a certificate should be renewed: after two thirds of its lifetime.
func RenewAt(c *x509.Certificate) time.Time {
	return c.NotBefore.Add(c.NotAfter.Sub(c.NotBefore) / 3 * 2)
}
