package sqldb

import (
	"crypto/tls"
	"crypto/x509"
)

// Secured completes how a server is verified. With name, its certificate must be for the host; with authority, it must be
// from a trusted authority. An authority that the configuration names is always held against the certificate.
func Secured(cfg *tls.Config, host string, authority, name bool) *tls.Config {
	cfg.ServerName = host
	cfg.InsecureSkipVerify = !name // Go verifies the name together with the rest
	if !name && (authority || cfg.RootCAs != nil) {
		cfg.VerifyConnection = func(s tls.ConnectionState) error { return verifyChain(s, cfg.RootCAs) }
	}
	return cfg
}

// verifyChain verifies a server's certificate for any name.
func verifyChain(s tls.ConnectionState, roots *x509.CertPool) error {
	between := x509.NewCertPool()
	for _, c := range s.PeerCertificates[1:] {
		between.AddCert(c)
	}
	_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between})
	if err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
	}
	return nil
}
