// Package seal encrypts the cluster's data at rest: secrets and CA keys.
//
// Each value is encrypted with AES-256-GCM under its own data key, and the data key is wrapped by the key-encryption
// key (KEK). Both layers are bound to a context, which says what the value is and where it is stored, so a sealed
// value that is moved elsewhere cannot be opened. A value is stored as JSON with the ID of its KEK, so that a
// rotated KEK can be distinguished from a wrong one.
//
// A value opens only under the same KEK and context, and only if it is complete and unmodified. The package never
// logs keys or values, and never includes them in errors.
package seal

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"strings"

	"github.com/runink/runink/internal/errs"
)

const keySize = 32

// KEK is a key-encryption key. The zero value cannot be used to seal.
type KEK struct {
	key []byte
	id  string
}

func newKEKFromKey(key []byte) KEK {
	m := hmac.New(sha256.New, key)
	m.Write([]byte("runink key-encryption key id"))
	return KEK{key, hex.EncodeToString(m.Sum(nil)[:8])}
}

// Box is a sealed value.
type Box struct {
	KEK     string `json:"kek"`     // ID of the key-encryption key
	Wrapped []byte `json:"wrapped"` // the data key: nonce, ciphertext, tag
	Value   []byte `json:"value"`   // nonce, ciphertext, tag
}

// NewKEK generates a key-encryption key.
func NewKEK() (KEK, error) {
	k := make([]byte, keySize)
	if _, err := rand.Read(k); err != nil {
		return KEK{}, errs.E(errs.Internal, "generate key-encryption key", "%w", err)
	}
	return newKEKFromKey(k), nil
}

// KEKFromBytes returns the KEK for 32 raw bytes, the form in which it is sent to a control node.
func KEKFromBytes(b []byte) (KEK, error) {
	if len(b) != keySize {
		return KEK{}, errs.E(errs.Invalid, "read key-encryption key", "the key has %d bytes, want %d", len(b), keySize)
	}
	return newKEKFromKey(append([]byte(nil), b...)), nil
}

// Bytes returns a copy of the raw key.
func (k KEK) Bytes() []byte { return append([]byte(nil), k.key...) }

// ID returns an identifier that reveals nothing about the key.
func (k KEK) ID() string { return k.id }

// Derive deterministically derives 32 bytes from the key and parts. Only holders of the key can compute them.
// Callers use it to generate credentials, so that a retried request receives the same credential as its first
// attempt.
func (k KEK) Derive(parts ...string) []byte {
	m := hmac.New(sha256.New, k.key)
	m.Write([]byte("runink derived secret"))
	m.Write(contextBytes(parts))
	return m.Sum(nil)
}

const recoveryPrefix = "rkek_"

// Recovery returns the key as a recovery string for an operator to store. The string has a checksum, so RecoveryKEK
// detects typos.
func (k KEK) Recovery() string {
	sum := sha256.Sum256(k.key)
	enc := base32.StdEncoding.WithPadding(base32.NoPadding)
	return recoveryPrefix + strings.ToLower(enc.EncodeToString(append(k.Bytes(), sum[:3]...)))
}

// RecoveryKEK parses a string returned by Recovery.
func RecoveryKEK(s string) (KEK, error) {
	const op = "read recovery key"
	enc := base32.StdEncoding.WithPadding(base32.NoPadding)
	body, ok := strings.CutPrefix(strings.TrimSpace(s), recoveryPrefix)
	b, err := enc.DecodeString(strings.ToUpper(body))
	if !ok || err != nil || len(b) != keySize+3 {
		return KEK{}, errs.E(errs.Invalid, op, "not a recovery key").WithHint("a recovery key starts with %s", recoveryPrefix)
	}
	if sum := sha256.Sum256(b[:keySize]); string(sum[:3]) != string(b[keySize:]) {
		return KEK{}, errs.E(errs.Invalid, op, "checksum mismatch").WithHint("check for a mistyped character")
	}
	return newKEKFromKey(b[:keySize]), nil
}

// Seal encrypts plain under a new data key and binds it to context, a list of strings that identifies the value and
// is encoded unambiguously.
func (k KEK) Seal(plain []byte, context ...string) (Box, error) {
	const op = "seal"
	if len(k.key) != keySize {
		return Box{}, errs.E(errs.Internal, op, "no key-encryption key is set")
	}
	dek := make([]byte, keySize)
	if _, err := rand.Read(dek); err != nil {
		return Box{}, errs.E(errs.Internal, op, "%w", err)
	}
	aad := contextBytes(context)
	value, err := encrypt(dek, plain, aad)
	if err != nil {
		return Box{}, errs.E(errs.Internal, op, "%w", err)
	}
	wrapped, err := encrypt(k.key, dek, aad)
	if err != nil {
		return Box{}, errs.E(errs.Internal, op, "%w", err)
	}
	return Box{KEK: k.ID(), Wrapped: wrapped, Value: value}, nil
}

// Open is the inverse of Seal. It returns Denied if the box was sealed under another key-encryption key, and Corrupt
// if it was modified or belongs to another context.
func (k KEK) Open(b Box, context ...string) ([]byte, error) {
	const op = "open sealed value"
	if len(k.key) != keySize {
		return nil, errs.E(errs.Internal, op, "no key-encryption key is set")
	}
	if id := k.ID(); b.KEK != id {
		return nil, errs.E(errs.Denied, op, "the value was sealed under key %s, but this is key %s", b.KEK, id).
			WithHint("restore the cluster's own key-encryption key from the recovery copy with `runink server recover-kek`, or replace the node")
	}
	aad := contextBytes(context)
	dek, err := decrypt(k.key, b.Wrapped, aad)
	if err != nil || len(dek) != keySize {
		return nil, errs.E(errs.Corrupt, op, "cannot decrypt the data key in this context")
	}
	plain, err := decrypt(dek, b.Value, aad)
	if err != nil {
		return nil, errs.E(errs.Corrupt, op, "cannot decrypt the value in this context")
	}
	return plain, nil
}

// contextBytes concatenates parts with length prefixes, so that ("a","bc") and ("ab","c") differ.
func contextBytes(parts []string) []byte {
	var b []byte
	for _, p := range parts {
		b = binary.BigEndian.AppendUint32(b, uint32(len(p)))
		b = append(b, p...)
	}
	return b
}

func newGCM(key []byte) (cipher.AEAD, error) {
	c, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(c)
}

func encrypt(key, plain, aad []byte) ([]byte, error) {
	g, err := newGCM(key)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, g.NonceSize(), g.NonceSize()+len(plain)+g.Overhead())
	if _, err := rand.Read(nonce); err != nil {
		return nil, err
	}
	return g.Seal(nonce, nonce, plain, aad), nil
}

func decrypt(key, box, aad []byte) ([]byte, error) {
	g, err := newGCM(key)
	if err != nil {
		return nil, err
	}
	if len(box) < g.NonceSize() {
		return nil, errors.New("too short")
	}
	return g.Open(nil, box[:g.NonceSize()], box[g.NonceSize():], aad)
}

// SealedWith reports whether any box in a JSON document was sealed with the key-encryption key whose ID is kek.
func SealedWith(document []byte, kek string) bool {
	return bytes.Contains(document, []byte(`"kek":"`+kek+`"`))
}

// Size returns the length of the plaintext in bytes.
func (b Box) Size() int { return max(len(b.Value)-boxOverhead, 0) }

// boxOverhead is the number of bytes that encrypt adds: the GCM nonce and tag.
const boxOverhead = 12 + 16
