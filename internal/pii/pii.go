// Package pii masks the values of columns that hold personal data, and names the subject that a value stands for.
package pii

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The masks that a contract can choose for a column. The default is Redact.
const (
	Redact   = "redact"
	Hash     = "hash"
	Tokenize = "tokenize"
)

// Redacted replaces a value that is redacted.
const Redacted = "***"

// Mask returns the text that replaces a value.
//
// Hash gives the SHA-256 in hexadecimal. It matches the hashes of other systems, but whoever can guess the value can
// confirm the guess. Tokenize gives the first half of the HMAC-SHA256 under the herd's key, and redacts without a key.
func Mask(how, value string, key []byte) string {
	switch {
	case how == Hash:
		sum := sha256.Sum256([]byte(value))
		return hex.EncodeToString(sum[:])
	case how == Tokenize && len(key) > 0:
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(value))
		return "tok_" + hex.EncodeToString(mac.Sum(nil)[:16])
	}
	return Redacted
}

// Subject returns the name under which annotations and cached answers remember a value, so that they can be found
// when its subject is forgotten. Case and surrounding spaces do not matter. Numbers are given in decimal.
func Subject(value string) string {
	sum := sha256.Sum256([]byte("runink subject\x00" + strings.ToLower(strings.TrimSpace(value))))
	return hex.EncodeToString(sum[:12])
}

// HasWord reports whether a text has one of some values where no letter or digit touches it. No value may be empty.
func HasWord(text string, values []string) bool {
	inWord := func(r rune, _ int) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for _, value := range values {
		for from := 0; ; from++ {
			at := strings.Index(text[from:], value)
			if at < 0 {
				break
			}
			if from += at; !inWord(utf8.DecodeLastRuneInString(text[:from])) && !inWord(utf8.DecodeRuneInString(text[from+len(value):])) {
				return true
			}
		}
	}
	return false
}
