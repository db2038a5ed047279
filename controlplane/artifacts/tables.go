package artifacts

import (
	"encoding/json"
	"regexp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/release"
)

const (
	blobPrefix = "/blob/"
	blobsEnd   = "/blob0" // the first key after all keys with blobPrefix
	refPrefix  = "/blobref/"
)

// Blob is the record of a registered blob. At the time of registration, a majority of the control nodes or the S3
// store had a copy.
type Blob struct {
	Digest string    `json:"digest"`
	Size   int64     `json:"size"`
	Herds  []string  `json:"herds"` // herds that have proved that they have the content; sorted
	Time   time.Time `json:"time"`  // time of the last registration
	// Temporary is set if the blob was stored only by checkpoints (see Adopt). Drop may collect it at any time.
	Temporary bool `json:"passing,omitempty"`
}

// OwnedBy reports whether herd uploaded the content.
func (b Blob) OwnedBy(herd string) bool { return slices.Contains(b.Herds, herd) }

var digestPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// CheckDigest returns an errs.Invalid error unless d is "sha256:" followed by 64 lower-case hex digits.
func CheckDigest(op, d string) error {
	if !digestPattern.MatchString(d) {
		return errs.E(errs.Invalid, op, "%.80q is not sha256:<64 hex digits>", d).WithField("digest").WithHint("use the SHA-256 digest of the content")
	}
	return nil
}

// Lookup returns a registered blob.
func Lookup(r barn.Reader, digest string) (Blob, bool, error) {
	v, ok := r.Get(blobPrefix + digest)
	if !ok {
		return Blob{}, false, nil
	}
	var b Blob
	if err := json.Unmarshal(v.Data, &b); err != nil {
		return b, false, errs.E(errs.Corrupt, "read blob table", "%w", err).WithField(digest)
	}
	return b, true, nil
}

func registeredIn(r barn.Reader, digest string) bool {
	_, ok := r.Get(blobPrefix + digest)
	return ok
}

// Blobs returns all registered blobs, sorted by digest.
func Blobs(r barn.Reader) (out []Blob, _ error) {
	for key, v := range barn.Scan(r, blobPrefix) {
		var b Blob
		if err := json.Unmarshal(v.Data, &b); err != nil {
			return out, errs.E(errs.Corrupt, "read blob table", "%w", err).WithField(key)
		}
		out = append(out, b)
	}
	return out, nil
}

// Referrers returns the runs that reference a blob.
func Referrers(r barn.Reader, digest string) []string {
	return slices.Collect(barn.Names(r, refPrefix+digest+"/"))
}

// Ref records that a run references a blob, which protects the blob from collection. It is for command handlers.
func Ref(tx *barn.Tx, digest, run string) { tx.Put(refPrefix+digest+"/"+run, []byte("{}")) }

// Unref removes a reference that Ref recorded. It is for command handlers.
func Unref(tx *barn.Tx, digest, run string) { tx.Delete(refPrefix + digest + "/" + run) }

// Renew restarts the grace period of an unreferenced blob. It is for command handlers.
func Renew(tx *barn.Tx, digest string) error {
	b, ok, err := Lookup(tx, digest)
	if err != nil || !ok {
		return err
	}
	return put(tx, b)
}

func put(tx *barn.Tx, b Blob) error {
	return barn.Put(tx, blobPrefix+b.Digest, b)
}

// IsReferencedBy reports whether a run references a blob.
func IsReferencedBy(r barn.Reader, digest, run string) bool {
	_, ok := r.Get(refPrefix + digest + "/" + run)
	return ok
}

// Erase unregisters an unreferenced blob without the grace period, so that it can no longer be requested by its
// digest.
func Erase(tx *barn.Tx, digest string) error {
	if isReferenced(tx, digest) {
		return nil
	}
	return remove(tx, digest)
}

// Release removes a run's references, and erases the blobs. A blob that was uploaded again after the run referenced it
// keeps its grace period, because another run is about to use it.
func Release(tx *barn.Tx, digests []string, run string) error {
	for _, digest := range digests {
		reference, _ := tx.Get(refPrefix + digest + "/" + run)
		Unref(tx, digest, run)
		if !IsUnused(tx, digest, reference.Rev) {
			continue
		}
		if err := remove(tx, digest); err != nil {
			return err
		}
	}
	return nil
}

// BlobsToBackUp is like Blobs, but omits the releases that no rollout needs, because the nodes of a recovered
// cluster already have their binaries.
func BlobsToBackUp(r barn.Reader) ([]Blob, error) {
	all, err := Blobs(r)
	return slices.DeleteFunc(all, func(b Blob) bool { return slices.Equal(b.Herds, []string{release.Owner}) && !isReferenced(r, b.Digest) }), err
}
