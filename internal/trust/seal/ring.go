package seal

import (
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// Ring holds a control node's key-encryption keys: normally one, and more during a key rotation. It opens values
// sealed with any of them. It is safe for concurrent use.
type Ring struct {
	path string // empty for an in-memory ring
	mu   sync.Mutex
	keys []KEK
}

// NewRing returns an in-memory Ring.
func NewRing(keys ...KEK) *Ring { return &Ring{keys: keys} }

// SaveRing atomically writes the keys to path, one per line, with mode 0600.
func SaveRing(path string, keys ...KEK) error {
	const op = "write key-encryption keys"
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	var text strings.Builder
	for _, k := range keys {
		text.WriteString(hex.EncodeToString(k.key) + "\n")
	}
	return errs.Classify(errs.Internal, op, fsx.WriteFileAtomic(path, []byte(text.String()), 0o600))
}

// LoadRing reads a file written by SaveRing. It returns NotFound if the file does not exist.
func LoadRing(path string) (*Ring, error) {
	const op = "read key-encryption keys"
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errs.E(errs.NotFound, op, "%w", err)
	}
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	r := &Ring{path: path}
	for line := range strings.Lines(strings.TrimSpace(string(data))) {
		b, err := hex.DecodeString(strings.TrimSpace(line))
		if err != nil || len(b) != keySize {
			return nil, errs.E(errs.Corrupt, op, "line %d is not %d hex-encoded bytes", len(r.keys)+1, keySize).At(path)
		}
		r.keys = append(r.keys, newKEKFromKey(b))
	}
	if len(r.keys) == 0 {
		return nil, errs.E(errs.Corrupt, op, "the file is empty").At(path)
	}
	return r, nil
}

// Keys returns all keys, oldest first.
func (r *Ring) Keys() []KEK {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.keys)
}

// Key returns the key with the given ID, or Denied if the ring does not have it.
func (r *Ring) Key(id string) (KEK, error) {
	var knownIDs []string
	for _, k := range r.Keys() {
		if k.ID() == id {
			return k, nil
		}
		knownIDs = append(knownIDs, k.ID())
	}
	return KEK{}, errs.E(errs.Denied, "choose key-encryption key", "this node does not have key %s, only %s", id, strings.Join(knownIDs, ", ")).
		WithHint("restore the cluster's own key-encryption key from the recovery copy with `runink server recover-kek`, or replace the node")
}

// Open opens a box with the key that sealed it. It returns the same errors as KEK.Open.
func (r *Ring) Open(b Box, context ...string) ([]byte, error) {
	k, err := r.Key(b.KEK)
	if err != nil {
		return nil, errs.Wrap("open sealed value", err)
	}
	return k.Open(b, context...)
}

// Add adds the keys that are not yet in the ring. They are durable when Add returns.
func (r *Ring) Add(keys ...KEK) error {
	return r.update(func(current []KEK) []KEK {
		for _, k := range keys {
			if !slices.ContainsFunc(current, func(h KEK) bool { return h.ID() == k.ID() }) {
				current = append(current, k)
			}
		}
		return current
	})
}

// Drop deletes the keys with the given IDs. It does nothing if that would leave the ring empty.
func (r *Ring) Drop(ids ...string) error {
	return r.update(func(current []KEK) []KEK {
		return slices.DeleteFunc(current, func(k KEK) bool { return slices.Contains(ids, k.ID()) })
	})
}

func (r *Ring) update(edit func([]KEK) []KEK) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := edit(slices.Clone(r.keys))
	if len(keys) == 0 || len(keys) == len(r.keys) { // an edit either adds or deletes, so the same length means no change
		return nil
	}
	if r.path != "" {
		if err := SaveRing(r.path, keys...); err != nil {
			return err
		}
	}
	r.keys = keys
	return nil
}
