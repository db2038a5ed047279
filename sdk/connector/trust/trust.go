// Package trust reads the certificates in a connector's secret, and explains errors about certificates.
//
// It is apart from package connector, which programs without TLS link, too.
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

// Secret is what connector.Endpoint.Auth holds.
type Secret struct {
	// Credentials are in the form of the connector. They may be empty.
	Credentials string
	// TLS is never nil. Its RootCAs are nil if the secret names no authority: the public ones are trusted then.
	TLS *tls.Config
}

// Certificates reports whether the secret has an authority or a client certificate. Its owner then expects TLS.
func (s Secret) Certificates() bool { return s.TLS.RootCAs != nil || len(s.TLS.Certificates) > 0 }

// Over returns the secret's configuration of TLS, with the authorities and the client certificate of another one where the
// secret has none. That one is from the user's own settings, and may be nil.
func (s Secret) Over(own *tls.Config) *tls.Config {
	cfg := s.TLS.Clone()
	if own != nil && cfg.RootCAs == nil {
		cfg.RootCAs = own.RootCAs
	}
	if own != nil && len(cfg.Certificates) == 0 {
		cfg.Certificates = own.Certificates
	}
	return cfg
}

const secretForm = `write {"credentials": "…", "ca": "PEM", "certificate": "PEM", "key": "PEM"} into it, with the members that you need`

// ParseSecret takes the certificates out of a secret. A secret that has some is a JSON object: "ca" holds the authorities
// that are trusted instead of the public ones, "certificate" and "key" are those of the client, all in PEM. The credentials
// are the member "credentials", or else the object of all other members. Any other secret is credentials as a whole.
//
// Errors quote nothing of the secret.
func ParseSecret(auth string) (Secret, error) {
	s := Secret{Credentials: strings.TrimSpace(auth), TLS: &tls.Config{MinVersion: tls.VersionTLS12}}
	var members map[string]json.RawMessage
	if !strings.HasPrefix(s.Credentials, "{") {
		return s, nil
	}
	if json.Unmarshal([]byte(s.Credentials), &members) != nil {
		if strings.Contains(auth, "-----BEGIN") {
			return Secret{}, connector.Invalid(secretForm+`; a line end in a text is \n`, "the secret is not valid JSON")
		}
		return s, nil
	}
	own := map[string]string{}
	for _, name := range []string{"credentials", "ca", "certificate", "key"} {
		raw, ok := members[name]
		if !ok {
			continue
		}
		var text string
		if json.Unmarshal(raw, &text) != nil || text == "" {
			return Secret{}, connector.Invalid(secretForm, "%q of the secret is empty or not a text", name)
		}
		own[name] = text
		delete(members, name)
	}
	switch {
	case len(own) == 0:
		return s, nil
	case len(members) == 0:
		s.Credentials = strings.TrimSpace(own["credentials"])
	case own["credentials"] != "":
		return Secret{}, connector.Invalid(secretForm, "the secret has members that are not known")
	default:
		rest, err := json.Marshal(members)
		if err != nil {
			return Secret{}, err
		}
		s.Credentials = string(rest)
	}
	return s, s.load(own["ca"], own["certificate"], own["key"])
}

func (s Secret) load(ca, certificate, key string) error {
	if ca != "" {
		s.TLS.RootCAs = x509.NewCertPool()
		if !s.TLS.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return connector.Invalid("put the content of the file there, not its name", `"ca" of the secret has no certificate in PEM`)
		}
	}
	if certificate == "" && key == "" {
		return nil
	}
	pair, err := tls.X509KeyPair([]byte(certificate), []byte(key))
	if err != nil {
		return connector.Invalid("put both there in PEM, the key without a passphrase", `"certificate" and "key" of the secret are not a certificate and its key`)
	}
	s.TLS.Certificates = []tls.Certificate{pair}
	return nil
}

// Unused is the error of an endpoint without TLS whose secret has certificates. hint says how TLS is turned on.
func Unused(hint string) *connector.Error {
	return connector.Invalid(hint+", or take the certificates out of the secret", "the secret has certificates, and the connection would have no TLS")
}

// Hint returns the next step after an error by which one side of a connection refused the certificate of the other.
// Such an error is permanent. For all other errors it returns "".
func Hint(err error) (hint string) {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return `see whether the server's certificate is for this name, and put its authority into the secret as "ca"`
	}
	// Package tls has no type for the alerts of the other side.
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" && strings.Contains(e.Err.Error(), "certificate") {
		return `put a client certificate that the server trusts into the secret, as "certificate" and "key"`
	}
	return ""
}
