package service

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// OpaqueDigests names blobs for callers who may not read them. A real digest would let them confirm a guess at the content. An
// opaque digest is the real one, encrypted with a key that only control nodes have. It has the same form, so clients need not
// tell the two apart. It changes when the cluster's keys are rotated.
type OpaqueDigests struct {
	keys []cipher.Block // the current one first; none while a control node may not know opaque digests
}

// OpaqueDigests returns those of a herd. Each herd has its own, because a user who can store a guess in one herd may be a
// viewer in another.
func (h *Host) OpaqueDigests(v barn.View, herd string) (o OpaqueDigests, _ error) {
	if !v.Has(feature.OpaqueDigests) {
		return o, nil
	}
	keys, err := h.Keys.Derive(v, "opaque digest", herd)
	if err != nil {
		return o, err
	}
	for _, key := range keys {
		block, err := aes.NewCipher(key)
		if err != nil {
			return o, errs.E(errs.Internal, "derive the key for digests", "%w", err)
		}
		o.keys = append(o.keys, block)
	}
	return o, nil
}

// Hide returns the opaque form of a digest.
func (o OpaqueDigests) Hide(digest string) string {
	if len(o.keys) == 0 {
		return digest
	}
	return transformDigest(digest, o.keys[0].Encrypt)
}

// Candidates returns, for each key, the digest that an opaque one would stand for. At most one of them names a blob.
func (o OpaqueDigests) Candidates(opaque string) (digests []string) {
	for _, key := range o.keys {
		digests = append(digests, transformDigest(opaque, key.Decrypt))
	}
	return digests
}

// transformDigest returns "" for a malformed digest. It needs no mode of operation, because the blocks of a hash do not repeat.
func transformDigest(digest string, transform func(to, from []byte)) string {
	const prefix = "sha256:"
	sum, err := hex.DecodeString(strings.TrimPrefix(digest, prefix))
	if err != nil || len(sum) != sha256.Size {
		return ""
	}
	for i := 0; i < len(sum); i += aes.BlockSize {
		transform(sum[i:], sum[i:])
	}
	return prefix + hex.EncodeToString(sum)
}

// HideDigestIn replaces a real digest in the text of an error.
func HideDigestIn(err error, digest, opaque string) error {
	if err == nil || !strings.Contains(err.Error()+errs.HintOf(err), digest) {
		return err
	}
	hidden := errs.E(errs.KindOf(err), "", "%s", strings.ReplaceAll(err.Error(), digest, opaque))
	hidden.Hint = strings.ReplaceAll(errs.HintOf(err), digest, opaque)
	return hidden
}
