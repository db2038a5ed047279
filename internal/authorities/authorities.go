// Package authorities says whom a node trusts when it connects to a server outside the cluster.
package authorities

import (
	"crypto/x509"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/runink/runink/internal/errs"
)

// Pool returns the authorities in a PEM text, else those that browsers trust: the image of a node has no files
// with them.
func Pool(text string) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if text != "" {
		if !pool.AppendCertsFromPEM([]byte(text)) {
			return nil, errs.E(errs.Invalid, "read the certificate authority", "the PEM text holds no certificate").WithField("ca").WithHint("give the PEM file of the authority that signed the server's certificate")
		}
		return pool, nil
	}
	for root := range bundle.Roots() {
		c, err := x509.ParseCertificate(root.Certificate)
		if err != nil {
			return nil, errs.E(errs.Internal, "read the authorities that browsers trust", "%w", err)
		}
		if root.Constraint == nil {
			pool.AddCert(c)
		} else {
			pool.AddCertWithConstraint(c, root.Constraint)
		}
	}
	return pool, nil
}
