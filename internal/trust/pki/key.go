package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

const (
	pemKey  = "PRIVATE KEY"
	pemCert = "CERTIFICATE"
)

// NewKey generates an ECDSA P-256 key.
func NewKey() (*ecdsa.PrivateKey, error) {
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, errs.E(errs.Internal, "generate key", "%w", err)
	}
	return k, nil
}

// Fingerprint returns "sha256:" followed by the hex SHA-256 of the key's SubjectPublicKeyInfo.
func Fingerprint(pub crypto.PublicKey) (string, error) {
	der, err := x509.MarshalPKIXPublicKey(pub)
	if err != nil {
		return "", errs.E(errs.Invalid, "fingerprint key", "%w", err)
	}
	return fingerprintSPKI(der), nil
}

// CertFingerprint returns the fingerprint of the certificate's key.
func CertFingerprint(c *x509.Certificate) string {
	return fingerprintSPKI(c.RawSubjectPublicKeyInfo)
}

func fingerprintSPKI(der []byte) string {
	sum := sha256.Sum256(der)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// EncodeKey encodes a key as PKCS #8 in PEM.
func EncodeKey(k *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		return nil, errs.E(errs.Internal, "encode key", "%w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: der}), nil
}

// DecodeKey is the inverse of EncodeKey.
func DecodeKey(data []byte) (*ecdsa.PrivateKey, error) {
	const op = "decode key"
	b, _ := pem.Decode(data)
	if b == nil || b.Type != pemKey {
		return nil, errs.E(errs.Corrupt, op, "no PEM block %q", pemKey)
	}
	k, err := x509.ParsePKCS8PrivateKey(b.Bytes)
	if err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	ec, ok := k.(*ecdsa.PrivateKey)
	if !ok {
		return nil, errs.E(errs.Corrupt, op, "the key is a %T, not ECDSA", k)
	}
	return ec, nil
}

// SaveKey atomically writes the key to path with mode 0600.
func SaveKey(path string, k *ecdsa.PrivateKey) error {
	data, err := EncodeKey(k)
	if err != nil {
		return err
	}
	return errs.Classify(errs.Internal, "write key", fsx.WriteFileAtomic(path, data, 0o600))
}

// LoadKey reads a key file. It returns NotFound if the file does not exist.
func LoadKey(path string) (*ecdsa.PrivateKey, error) {
	data, err := readFile("read key", path)
	if err != nil {
		return nil, err
	}
	k, err := DecodeKey(data)
	if err != nil {
		return nil, errs.Wrap("read key "+path, err)
	}
	return k, nil
}

// EncodeCerts encodes certificates as PEM, in the given order.
func EncodeCerts(certs ...*x509.Certificate) []byte {
	var out []byte
	for _, c := range certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: pemCert, Bytes: c.Raw})...)
	}
	return out
}

// DecodeCerts decodes one or more PEM certificates, preserving their order.
func DecodeCerts(data []byte) ([]*x509.Certificate, error) {
	const op = "decode certificates"
	var certs []*x509.Certificate
	for {
		var b *pem.Block
		b, data = pem.Decode(data)
		if b == nil {
			break
		}
		if b.Type != pemCert {
			return nil, errs.E(errs.Corrupt, op, "unexpected PEM block %q", b.Type)
		}
		c, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, errs.E(errs.Corrupt, op, "%w", err)
		}
		certs = append(certs, c)
	}
	if len(certs) == 0 {
		return nil, errs.E(errs.Corrupt, op, "no certificate found")
	}
	return certs, nil
}

// ParseChain parses DER certificates, the form used in API messages.
func ParseChain(der [][]byte) ([]*x509.Certificate, error) {
	certs := make([]*x509.Certificate, 0, len(der))
	for i, d := range der {
		c, err := x509.ParseCertificate(d)
		if err != nil {
			return nil, errs.E(errs.Invalid, "read certificate chain", "certificate %d: %w", i, err)
		}
		certs = append(certs, c)
	}
	if len(certs) == 0 {
		return nil, errs.E(errs.Invalid, "read certificate chain", "the chain is empty")
	}
	return certs, nil
}

// DER is the inverse of ParseChain.
func DER(certs []*x509.Certificate) [][]byte {
	out := make([][]byte, len(certs))
	for i, c := range certs {
		out[i] = c.Raw
	}
	return out
}

// SaveCerts atomically writes the certificates to path with mode 0644.
func SaveCerts(path string, certs ...*x509.Certificate) error {
	return errs.Classify(errs.Internal, "write certificates", fsx.WriteFileAtomic(path, EncodeCerts(certs...), 0o644))
}

// LoadCerts reads a certificate file. It returns NotFound if the file does not exist.
func LoadCerts(path string) ([]*x509.Certificate, error) {
	data, err := readFile("read certificates", path)
	if err != nil {
		return nil, err
	}
	certs, err := DecodeCerts(data)
	if err != nil {
		return nil, errs.Wrap("read certificates "+path, err)
	}
	return certs, nil
}

func readFile(op, path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errs.E(errs.NotFound, op, "%w", err)
	}
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	return data, nil
}

// ReloadingServerConfig returns a configuration that reads a PEM certificate and key at each handshake, so that a
// renewal needs no restart. If that fails, the previous pair is used.
//
// Errors: Invalid if the files cannot be loaded now.
func ReloadingServerConfig(certFile, keyFile string, log *slog.Logger) (*tls.Config, error) {
	var current atomic.Pointer[tls.Certificate]
	load := func() error {
		pair, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err != nil {
			return errs.WrapAs(errs.Invalid, "load the certificate", err)
		}
		current.Store(&pair)
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		if err := load(); err != nil {
			log.Warn("using the previous certificate", "err", err)
		}
		return current.Load(), nil
	}}, load()
}
