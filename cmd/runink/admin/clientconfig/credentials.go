package clientconfig

import (
	"crypto/tls"
	"errors"
	"os"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// Base names of a context's root CAs. Each has a .key and a .crt file. RootNext and RootFormer exist only during a
// root CA rotation.
const (
	RootCurrent = "root"
	RootNext    = "root-next"   // generated but not yet in use
	RootFormer  = "root-former" // replaced but still trusted
)

// Root loads a context's root CA. Its key exists only on the machine where the cluster was created.
func (c *Config) Root(name string) (*pki.Authority, error) {
	const op = "load root CA"
	key, err := pki.LoadKey(c.File(name, "root.key"))
	if err != nil {
		return nil, errs.E(errs.KindOf(err), op, "%w", err).WithHint("run this command on the machine where `runink cluster init` was run")
	}
	certs, err := pki.LoadCerts(c.File(name, "root.crt"))
	if err != nil {
		return nil, err
	}
	return &pki.Authority{Key: key, Chain: certs[:1]}, nil
}

// LoadRoot returns the context's root CA with the given base name, or nil if it does not exist.
func (c *Config) LoadRoot(name, file string) (*pki.Authority, error) {
	key, err := pki.LoadKey(c.File(name, file+".key"))
	if errors.Is(err, errs.NotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	certs, err := pki.LoadCerts(c.File(name, file+".crt"))
	if err != nil {
		return nil, err
	}
	return &pki.Authority{Key: key, Chain: certs[:1]}, nil
}

// SaveRoot writes a root CA. It writes the certificate first, because LoadRoot treats the key file as proof that the CA
// exists.
func (c *Config) SaveRoot(name, file string, a *pki.Authority) error {
	if err := pki.SaveCerts(c.File(name, file+".crt"), a.Cert()); err != nil {
		return err
	}
	return pki.SaveKey(c.File(name, file+".key"), a.Key)
}

// RemoveRoot removes the files of a root CA, if they exist.
func (c *Config) RemoveRoot(name, file string) error {
	err := os.Remove(c.File(name, file+".key"))
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	if cerr := os.Remove(c.File(name, file+".crt")); !errors.Is(cerr, os.ErrNotExist) {
		err = errors.Join(err, cerr)
	}
	return errs.Classify(errs.Internal, "remove root CA", err)
}

// OperatorCertificate loads a context's operator certificate.
func (c *Config) OperatorCertificate(name string) (func() (*tls.Certificate, error), error) {
	key, err := pki.LoadKey(c.File(name, "operator.key"))
	if err != nil {
		return nil, errs.E(errs.KindOf(err), "load operator key", "%w", err).
			WithHint("set %s, or use the machine where the cluster was created", EnvAPIKey)
	}
	chain, err := pki.LoadCerts(c.File(name, "operator.crt"))
	if err != nil {
		return nil, err
	}
	cert := pki.TLSCertificate(key, chain)
	return func() (*tls.Certificate, error) { return cert, nil }, nil
}
