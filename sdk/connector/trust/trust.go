// Package trust parses the certificates in a connector's secret, decides where credentials need TLS, and provides hints for
// certificate errors.
//
// It is a separate package because package connector is also linked into binaries that do not use TLS.
package trust

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// Secret is the parsed form of connector.Endpoint.Auth.
type Secret struct {
	// Credentials is in a connector-specific format and may be empty.
	Credentials string
	// TLS is never nil. Its RootCAs is nil if the secret contains no CA, in which case the public CAs are trusted.
	TLS *tls.Config
}

// Certificates reports whether the secret contains a CA or a client certificate, which implies that its owner
// expects TLS.
func (s Secret) Certificates() bool { return s.TLS.RootCAs != nil || len(s.TLS.Certificates) > 0 }

// Over merges the secret's TLS configuration with fallback and returns the result. The CAs and the client certificate
// come from fallback only if the secret has none. fallback comes from the user's own settings and may be nil.
func (s Secret) Over(fallback *tls.Config) *tls.Config {
	cfg := s.TLS.Clone()
	if fallback != nil && cfg.RootCAs == nil {
		cfg.RootCAs = fallback.RootCAs
	}
	if fallback != nil && len(cfg.Certificates) == 0 {
		cfg.Certificates = fallback.Certificates
	}
	return cfg
}

const secretFormatHint = `set the secret to {"credentials": "…", "ca": "PEM", "certificate": "PEM", "key": "PEM"}, with only the members that you need`

// ParseSecret extracts the certificates from a secret. A secret with certificates is a JSON object with these
// members:
//   - "ca": the CAs to trust instead of the public CAs, in PEM format.
//   - "certificate" and "key": the client certificate and its private key, in PEM format.
//   - "credentials": the credentials. If this member is absent, the remaining members form the credentials, as a
//     JSON object.
//
// If the secret has any other form, all of it is used as the credentials. Errors never quote the secret.
func ParseSecret(auth string) (Secret, error) {
	s := Secret{Credentials: strings.TrimSpace(auth), TLS: &tls.Config{MinVersion: tls.VersionTLS12}}
	var members map[string]json.RawMessage
	if !strings.HasPrefix(s.Credentials, "{") {
		return s, nil
	}
	if json.Unmarshal([]byte(s.Credentials), &members) != nil {
		if strings.Contains(auth, "-----BEGIN") {
			return Secret{}, connector.Invalid(secretFormatHint+`; write line breaks in strings as \n`, "the secret is not valid JSON")
		}
		return s, nil
	}
	known := map[string]string{}
	for _, name := range []string{"credentials", "ca", "certificate", "key"} {
		raw, ok := members[name]
		if !ok {
			continue
		}
		var text string
		if json.Unmarshal(raw, &text) != nil || text == "" {
			return Secret{}, connector.Invalid(secretFormatHint, "%q in the secret must be a non-empty string", name)
		}
		known[name] = text
		delete(members, name)
	}
	switch {
	case len(known) == 0:
		return s, nil
	case len(members) == 0:
		s.Credentials = strings.TrimSpace(known["credentials"])
	case known["credentials"] != "":
		return Secret{}, connector.Invalid(secretFormatHint, "the secret has unknown members")
	default:
		otherMembers, err := json.Marshal(members)
		if err != nil {
			return Secret{}, err
		}
		s.Credentials = string(otherMembers)
	}
	return s, s.load(known["ca"], known["certificate"], known["key"])
}

func (s Secret) load(ca, certificate, key string) error {
	if ca != "" {
		s.TLS.RootCAs = x509.NewCertPool()
		if !s.TLS.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return connector.Invalid("use the content of the file, not its name", `"ca" in the secret does not contain a PEM certificate`)
		}
	}
	if certificate == "" && key == "" {
		return nil
	}
	pair, err := tls.X509KeyPair([]byte(certificate), []byte(key))
	if err != nil {
		return connector.Invalid("provide both in PEM format, and the key without a passphrase", `"certificate" and "key" in the secret are not a valid key pair`)
	}
	s.TLS.Certificates = []tls.Certificate{pair}
	return nil
}

// Unused returns the error for an endpoint that does not use TLS although its secret contains certificates. hint
// explains how to enable TLS.
func Unused(hint string) *connector.Error {
	return connector.Invalid(hint+", or remove the certificates from the secret", "the secret contains certificates, but the connection would not use TLS")
}

// Hint returns a hint if err means that one side of a TLS connection rejected its peer's certificate. Such errors
// are permanent. For all other errors it returns "".
func Hint(err error) (hint string) {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return `check that the server's certificate is valid for this name, and add its CA to the secret as "ca"`
	}
	// Package tls does not export a type for alerts received from the peer.
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" && strings.Contains(e.Err.Error(), "certificate") {
		return `add a client certificate that the server trusts to the secret, as "certificate" and "key"`
	}
	return ""
}
