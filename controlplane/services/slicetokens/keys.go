package slicetokens

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

const (
	// algorithm is the one that OpenID Connect Discovery 1.0, section 3, requires of every issuer.
	algorithm = jose.RS256
	keyBits   = 2048

	keyLife = 30 * 24 * time.Hour
	// overlap is how long a key is published before it signs and after it has stopped. Verifiers cache the key set.
	overlap = 24 * time.Hour
)

type signingKey struct {
	JWK  jose.JSONWebKey `json:"jwk"` // private
	From time.Time       `json:"from"`
}

// keySet holds the published keys, oldest first. Each key signs from its time until that of the next one.
type keySet []signingKey

// signer returns the index of the key that signs at a time. The first key also signs on a clock that is behind.
func (ks keySet) signer(now time.Time) int {
	i := len(ks) - 1
	for i > 0 && ks[i].From.After(now) {
		i--
	}
	return i
}

// rotated returns the set with a new key, which replaces a key that does not sign yet. The first key of a set signs at once.
func (ks keySet) rotated(now time.Time) (keySet, error) {
	const op = "create signing key"
	private, err := rsa.GenerateKey(rand.Reader, keyBits)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	k := signingKey{JWK: jose.JSONWebKey{Key: private, Algorithm: string(algorithm), Use: "sig"}, From: now}
	thumbprint, err := k.JWK.Thumbprint(crypto.SHA256)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	k.JWK.KeyID = base64.RawURLEncoding.EncodeToString(thumbprint)
	if len(ks) > 0 {
		k.From = now.Add(overlap)
	}
	return append(slices.Clone(ks[:ks.signer(now)+1]), k), nil
}

// maintained returns the set without retired keys, and with a new key if one is due.
func (ks keySet) maintained(now time.Time) (keySet, error) {
	if len(ks) == 0 {
		return ks.rotated(now)
	}
	ks = ks[ks.signer(now.Add(-overlap)):]
	if now.Sub(ks[len(ks)-1].From) >= keyLife-overlap {
		return ks.rotated(now)
	}
	return ks, nil
}

func (ks keySet) public() (*v1.WebKeySet, error) {
	var set jose.JSONWebKeySet
	for _, k := range ks {
		set.Keys = append(set.Keys, k.JWK.Public())
	}
	data, err := json.Marshal(set)
	if err != nil {
		return nil, errs.Wrap("publish signing keys", err)
	}
	out := &v1.WebKeySet{}
	return out, protojson.Unmarshal(data, out)
}
