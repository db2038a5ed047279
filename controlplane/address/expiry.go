package address

import (
	"crypto/x509"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
)

// Certificate returns the external address's certificate, or nil if there is none.
func Certificate(h *service.Host, v barn.View) (*x509.Certificate, error) {
	c, err := New(h, nil).loadCertificate(v, certificatePath)
	if c == nil {
		return nil, err
	}
	return c.pair.Leaf, nil
}

// Expiry returns the expiry time of the external address's certificate, or the zero time if there is no certificate.
func Expiry(h *service.Host, v barn.View) (time.Time, error) {
	c, err := Certificate(h, v)
	if c == nil {
		return time.Time{}, err
	}
	return c.NotAfter, nil
}
