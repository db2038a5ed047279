// Package pii masks values in columns that hold personal data, and derives an identifier for the data subject that a
// value refers to.
package pii

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// The masks that a contract can choose for a column. The default is Redact.
const (
	Redact   = "redact"
	Hash     = "hash"
	Tokenize = "tokenize"
)

// Redacted is the replacement for a redacted value.
const Redacted = "***"

// Mask returns the replacement for a value under the given mask.
//
// With Hash, the replacement is the hex-encoded SHA-256 of the value. It matches the hashes that other systems
// compute, but anyone who can guess the value can confirm the guess. With Tokenize, the replacement is "tok_"
// followed by the first half of the value's HMAC-SHA256 under the herd's key. If there is no key, the value is
// redacted instead.
func Mask(mask, value string, key []byte) string {
	switch {
	case mask == Hash:
		sum := sha256.Sum256([]byte(value))
		return hex.EncodeToString(sum[:])
	case mask == Tokenize && len(key) > 0:
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(value))
		return "tok_" + hex.EncodeToString(mac.Sum(nil)[:16])
	}
	return Redacted
}

// Subject returns the data subject identifier for a value. Annotations and cached answers store this identifier, so
// that they can be found when the subject's data is erased. Case and surrounding spaces are ignored. Numbers must be
// passed in decimal.
func Subject(value string) string {
	sum := sha256.Sum256([]byte("runink subject\x00" + strings.ToLower(strings.TrimSpace(value))))
	return hex.EncodeToString(sum[:12])
}
