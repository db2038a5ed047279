package inprocess

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/seal"
)

// SelfSignedPair returns a self-signed certificate for a DNS name, and its key, both in PEM format. The certificate
// is valid for the hour before notAfter.
func SelfSignedPair(t *testing.T, name string, notAfter time.Time) (cert, key []byte) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), DNSNames: []string{name}, NotBefore: notAfter.Add(-max(time.Hour, time.Until(notAfter))), NotAfter: notAfter, IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, k.Public(), k)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})
}

// OperatorPin returns the fingerprint of the operator's certificate.
func (c *Cluster) OperatorPin() string { return pki.CertFingerprint(c.OperatorCert) }

// RootPin returns the fingerprint of the root CA's certificate.
func (c *Cluster) RootPin() string { return pki.CertFingerprint(c.Root.Cert()) }

// OperatorTLS returns the operator's key and certificate chain.
func (c *Cluster) OperatorTLS() *tls.Certificate {
	return pki.TLSCertificate(c.OperatorKey, []*x509.Certificate{c.OperatorCert, c.Root.Cert()})
}

// Operator returns a client that uses the operator's certificate.
func (c *Cluster) Operator(addrs ...string) *apiclient.Client {
	return c.Dial(apiclient.Config{Addresses: addrs}, pki.ClientOptions{
		Certificate: func() (*tls.Certificate, error) { return c.OperatorTLS(), nil },
	})
}

// Dial returns a client that is closed when the test ends. By default, it trusts c.Root and uses all control nodes.
func (c *Cluster) Dial(cfg apiclient.Config, o pki.ClientOptions) *apiclient.Client {
	c.T.Helper()
	if o.Root == nil && o.Pin == "" && o.KeyPin == "" {
		o.Root = c.Root.Cert()
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	cfg.TLS = pki.ClientTLS(o)
	if cfg.Addresses == nil {
		cfg.Addresses = c.Addrs()
	}
	cl, err := apiclient.New(cfg)
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { cl.Close() })
	return cl
}

// Credential identifies a caller over gRPC or REST. The zero value is an anonymous caller.
type Credential struct {
	Key  string // an API key
	Cert func() (*tls.Certificate, error)
}

// CreateAccount creates or updates a service account with the given role in the herd "analytics". It returns a new
// API key for the account.
func (c *Cluster) CreateAccount(name string, role service.Role) Credential {
	c.T.Helper()
	op := c.Operator()
	if _, err := v1.NewAccountServiceClient(op).Put(c.Context(), &v1.PutAccountRequest{Herd: "analytics", Name: name, Role: role.String()}); err != nil {
		c.T.Fatal(err)
	}
	k, err := v1.NewIdentityServiceClient(op).CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: "analytics", Account: name})
	if err != nil {
		c.T.Fatal(err)
	}
	return Credential{Key: k.GetSecret()}
}

// AsNode returns a client that uses the node certificate in dir.
func (c *Cluster) AsNode(dir pki.NodeDir, addrs ...string) *apiclient.Client {
	return c.Dial(apiclient.Config{Addresses: addrs}, pki.ClientOptions{Certificate: dir.TLSCertificate})
}

// IssueExpired uses the cluster's own CA to issue a node certificate that expired a minute ago.
func (c *Cluster) IssueExpired(dir pki.NodeDir, name string) *tls.Certificate {
	c.T.Helper()
	n := c.Nodes["n1"]
	ring, err := seal.LoadRing(n.KEKFile())
	if err != nil {
		c.T.Fatal(err)
	}
	key, err := dir.Key()
	if err != nil {
		c.T.Fatal(err)
	}
	iss, err := replica.NewIssuer(n.NodeDir(), ring, key, name)
	if err != nil {
		c.T.Fatal(err)
	}
	chain, err := iss.Issue(pki.NodeNames{Name: name}, &key.PublicKey, time.Now().Add(-pki.NodeLife-time.Minute))
	if err != nil {
		c.T.Fatal(err)
	}
	return pki.TLSCertificate(key, chain)
}

// OperatorCertificate is OperatorTLS in the form that pki.ClientOptions takes.
func (c *Cluster) OperatorCertificate() (*tls.Certificate, error) { return c.OperatorTLS(), nil }

// DialAs returns a client that authenticates with id.
func (c *Cluster) DialAs(id Credential) *apiclient.Client {
	return c.Dial(apiclient.Config{APIKey: id.Key}, pki.ClientOptions{Certificate: id.Cert})
}

// AsOperator returns a credential with the operator's certificate.
func (c *Cluster) AsOperator() Credential {
	return Credential{Cert: c.OperatorCertificate}
}

// CreateKey creates an API key with a role in a herd, and returns the key's secret.
func (c *Cluster) CreateKey(herd, role string) string {
	c.T.Helper()
	k, err := v1.NewIdentityServiceClient(c.Operator()).CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: herd, Role: role})
	if err != nil {
		c.T.Fatal(err)
	}
	return k.GetSecret()
}
