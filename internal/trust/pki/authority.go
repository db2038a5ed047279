package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net/netip"
	"time"

	"github.com/runink/runink/internal/errs"
)

// Certificate lifetimes. Node certificates are short-lived, because a peer that does not query Barn cannot
// learn that a certificate was revoked. Such a peer accepts the certificate until it expires.
const (
	RootLife         = 20 * 365 * 24 * time.Hour
	IntermediateLife = 10 * 365 * 24 * time.Hour
	OperatorLife     = 2 * 365 * 24 * time.Hour
	NodeLife         = 24 * time.Hour

	// Backdate is how far in the past a certificate's validity starts, so that a peer whose clock is slightly behind
	// accepts it immediately.
	Backdate = 2 * time.Minute
)

// Authority is a certificate authority (CA). Chain starts with its own certificate and ends with the root.
type Authority struct {
	Key   *ecdsa.PrivateKey
	Chain []*x509.Certificate
}

// Cert returns the CA's own certificate.
func (a *Authority) Cert() *x509.Certificate { return a.Chain[0] }

// NewRoot creates a cluster's root CA, which the operator keeps.
func NewRoot(cluster string, now time.Time) (*Authority, error) {
	return selfSigned(pkix.Name{CommonName: "runink root of " + cluster, Organization: []string{cluster}}, rootPathLen, now, RootLife)
}

// NewSliceAuthority creates the CA for a cluster's slices.
func NewSliceAuthority(cluster string, now time.Time) (*Authority, error) {
	return selfSigned(pkix.Name{CommonName: "runink slices of " + cluster, Organization: []string{cluster}}, 0, now, IntermediateLife)
}

func selfSigned(name pkix.Name, pathLen int, now time.Time, life time.Duration) (*Authority, error) {
	k, err := NewKey()
	if err != nil {
		return nil, err
	}
	t := caTemplate(name, pathLen, now, life)
	c, err := sign(t, t, k.Public(), k)
	if err != nil {
		return nil, err
	}
	return &Authority{Key: k, Chain: []*x509.Certificate{c}}, nil
}

func caTemplate(name pkix.Name, pathLen int, now time.Time, life time.Duration) *x509.Certificate {
	return &x509.Certificate{
		Subject:               name,
		NotBefore:             now.Add(-Backdate),
		NotAfter:              now.Add(life),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLen:            pathLen,
		MaxPathLenZero:        pathLen == 0,
		KeyUsage:              x509.KeyUsageCertSign,
	}
}

// Request creates a DER-encoded PKCS #10 request for key. Only the key matters, because the signer chooses the name.
func Request(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, errs.E(errs.Internal, "create certificate request", "%w", err)
	}
	return der, nil
}

// RequestedKey returns the public key in a certificate request, after verifying that the requester holds the private
// key.
func RequestedKey(der []byte) (*ecdsa.PublicKey, error) {
	const op = "read certificate request"
	r, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("csr")
	}
	if err := r.CheckSignature(); err != nil {
		return nil, errs.E(errs.Invalid, op, "invalid request signature: %w", err).WithField("csr")
	}
	k, ok := r.PublicKey.(*ecdsa.PublicKey)
	if !ok || k.Curve.Params().BitSize != 256 {
		return nil, errs.E(errs.Invalid, op, "the key is not ECDSA P-256").WithField("csr")
	}
	return k, nil
}

// SignIntermediate issues a cluster's intermediate CA certificate for the key in csr. Call it on the root CA.
func (a *Authority) SignIntermediate(cluster string, csr []byte, now time.Time) (*Authority, error) {
	pub, err := RequestedKey(csr)
	if err != nil {
		return nil, err
	}
	t := caTemplate(pkix.Name{CommonName: "runink nodes of " + cluster, Organization: []string{cluster}}, 0, now, IntermediateLife)
	c, err := a.issue(t, pub)
	if err != nil {
		return nil, err
	}
	return &Authority{Chain: append([]*x509.Certificate{c}, a.Chain...)}, nil
}

// IssueOperator issues an operator's client certificate. Call it on the root CA.
func (a *Authority) IssueOperator(name string, pub crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	id := Identity{Kind: Operator, Name: name}
	return a.issue(leafTemplate(id, now, OperatorLife, x509.ExtKeyUsageClientAuth), pub)
}

// NodeNames holds the names in a node's certificate. The IP addresses and DNS name are included for tools that
// verify host names (curl, a metrics scraper). Runink itself never checks them.
type NodeNames struct {
	Name      string
	Control   bool
	Addresses []netip.Addr
}

// IssueNode issues a node's certificate, valid for NodeLife. Call it on the intermediate CA.
func (a *Authority) IssueNode(n NodeNames, pub crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	if end := a.Cert().NotAfter; n.Control && now.After(end) {
		now = end // see ErrCAExpired
	}
	t := leafTemplate(Identity{Kind: Node, Name: n.Name, Control: n.Control}, now, NodeLife,
		x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth)
	t.DNSNames = []string{n.Name}
	for _, ip := range n.Addresses {
		t.IPAddresses = append(t.IPAddresses, ip.AsSlice())
	}
	return a.issue(t, pub)
}

// IssueSlice issues the certificate for one attempt of a slice. Call it on the slice CA.
func (a *Authority) IssueSlice(id SliceID, pub crypto.PublicKey, now time.Time, life time.Duration) (*x509.Certificate, error) {
	return a.issue(leafTemplate(Identity{Kind: Slice, Slice: id}, now, life,
		x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth), pub)
}

func leafTemplate(id Identity, now time.Time, life time.Duration, usage ...x509.ExtKeyUsage) *x509.Certificate {
	return &x509.Certificate{
		Subject:     pkix.Name{CommonName: id.String()},
		NotBefore:   now.Add(-Backdate),
		NotAfter:    now.Add(life),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: usage,
		URIs:        id.uris(),
	}
}

// issue signs t, clamping its validity period to the CA's validity period. Verify relies on the clamping. To ignore
// dates, Verify checks the chain as of the leaf's NotBefore, so every issuer must be valid at that time.
func (a *Authority) issue(t *x509.Certificate, pub crypto.PublicKey) (*x509.Certificate, error) {
	ca := withoutRootExpiry(a.Cert())
	if t.NotBefore.Before(ca.NotBefore) {
		t.NotBefore = ca.NotBefore
	}
	if t.NotAfter.After(ca.NotAfter) {
		t.NotAfter = ca.NotAfter
	}
	if !t.NotBefore.Before(t.NotAfter) {
		return nil, errs.E(errs.Unavailable, "issue certificate", "CA %q expired at %s", ca.Subject.CommonName, ca.NotAfter).
			WithHint(expiredCAHint)
	}
	return sign(t, ca, pub, a.Key)
}

func sign(t, parent *x509.Certificate, pub crypto.PublicKey, key *ecdsa.PrivateKey) (*x509.Certificate, error) {
	const op = "issue certificate"
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	t.SerialNumber = serial.Add(serial, big.NewInt(1))
	der, err := x509.CreateCertificate(rand.Reader, t, parent, pub, key)
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	return c, nil
}
