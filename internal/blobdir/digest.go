package blobdir

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"
)

// MismatchError reports that content does not have the expected digest.
type MismatchError struct {
	Got string // the digest of the content, as sha256:<64 hex digits>
}

// Error implements error.
func (*MismatchError) Error() string { return "content does not match its digest" }

// Verify reads r to its end. It returns a *MismatchError unless the content has the given digest, which has the form
// sha256:<64 hex digits>.
func Verify(r io.Reader, digest string) error {
	sum := sha256.New()
	if _, err := io.Copy(sum, r); err != nil {
		return err
	}
	return compare(sum, digest)
}

func compare(sum hash.Hash, digest string) error {
	if got := Digest(sum); got != digest {
		return &MismatchError{Got: got}
	}
	return nil
}

// Digest returns the digest of what has been written to a SHA-256 hash, in the form sha256:<64 hex digits>.
func Digest(sum hash.Hash) string { return "sha256:" + hex.EncodeToString(sum.Sum(nil)) }
