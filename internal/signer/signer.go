// Package signer signs and checks what a site says about its images, systems and extensions.
//
// A signed statement carries its public key, so a node needs only that key's fingerprint (runink.signer).
// The package never reads what a statement is about: the caller computes the digest.
package signer

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
)

// Kinds of statements.
const (
	Image     = "image"
	System    = "system"
	Extension = "extension"
)

// KeyFile is the manifest key in a site's folder of keys.
const KeyFile = "manifest.key"

// A Statement says that the site approves of some content.
type Statement struct {
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Digest string `json:"digest"`
	Time   int64  `json:"time"` // seconds since 1970; it orders versions
	// Replaces is the order to go back: the digest of one newer version that this one may replace.
	Replaces string `json:"replaces,omitempty"`
}

type envelope struct {
	Statement json.RawMessage `json:"statement"`
	Key       []byte          `json:"key"` // PKIX
	Signature []byte          `json:"signature"`
}

func (e envelope) hash() []byte {
	sum := sha256.Sum256(append([]byte("runink statement 1\n"), e.Statement...))
	return sum[:]
}

// LoadKey reads the manifest key from a site's folder of keys.
func LoadKey(dir string) (*ecdsa.PrivateKey, error) {
	key, err := pki.LoadKey(filepath.Join(dir, KeyFile))
	if err != nil {
		return nil, errs.E(errs.KindOf(err), "", "%w", err).WithHint("name the folder that `runink image keys` wrote")
	}
	return key, nil
}

// Sign returns s with its signature, as JSON.
func Sign(key *ecdsa.PrivateKey, s Statement) (_ []byte, err error) {
	var e envelope
	if e.Statement, err = json.Marshal(s); err != nil {
		return nil, err
	}
	if e.Key, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
		return nil, err
	}
	if e.Signature, err = ecdsa.SignASN1(rand.Reader, key, e.hash()); err != nil {
		return nil, err
	}
	return json.Marshal(e)
}

const (
	op       = "check signature"
	signHint = "sign it with the site's keys (docs/operate/secure-boot.md)"
)

// Read returns a statement and the fingerprint of the key that signed it, which may be anybody's. Errors: Denied.
func Read(signed []byte) (s Statement, pin string, err error) {
	damaged := errs.E(errs.Denied, op, "the signature is damaged").WithHint(signHint)
	var e envelope
	if json.Unmarshal(signed, &e) != nil {
		return s, "", damaged
	}
	parsed, err := x509.ParsePKIXPublicKey(e.Key)
	key, ok := parsed.(*ecdsa.PublicKey)
	if err != nil || !ok || !ecdsa.VerifyASN1(key, e.hash(), e.Signature) || json.Unmarshal(e.Statement, &s) != nil {
		return Statement{}, "", damaged
	}
	pin, err = pki.Fingerprint(key)
	return s, pin, err
}

// Verify returns the statement if the key with the fingerprint pin made it about this kind and digest. Errors: Denied.
func Verify(pin string, signed []byte, kind, digest string) (Statement, error) {
	if len(signed) == 0 {
		return Statement{}, Unsigned(kind)
	}
	s, by, err := Read(signed)
	switch {
	case err != nil:
		return Statement{}, err
	case by != pin:
		return Statement{}, errs.E(errs.Denied, op, "the %s is signed by %s, and runink.signer is %s", kind, by, pin).WithHint(signHint)
	case s.Kind != kind || s.Digest != digest:
		return Statement{}, errs.E(errs.Denied, op, "the %s was changed after it was signed: it is %s, and the signature is for %s %s", kind, digest, s.Kind, s.Digest).
			WithHint("copy it again, or sign it again")
	}
	return s, nil
}

// Unsigned is the refusal of content without a signature.
func Unsigned(kind string) error {
	return errs.E(errs.Denied, op, "the %s is not signed, and the node has runink.signer", kind).WithHint(signHint)
}

// MayReplace refuses s if it is older than the version in use, which has this digest and time, unless s names
// that version in Replaces. Errors: Denied.
func (s Statement) MayReplace(digest string, at int64) error {
	if s.Time >= at || s.Replaces != "" && s.Replaces == digest {
		return nil
	}
	date := func(t int64) string { return time.Unix(t, 0).UTC().Format(time.RFC3339) }
	return errs.E(errs.Denied, op, "the %s of %s is older than the one in use, of %s", s.Kind, date(s.Time), date(at)).
		WithHint("to go back on purpose, sign it with --replaces %s", digest)
}
