package barn

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// opCheckBatch identifies the rejection of a stale batch. A sentinel would not survive in the stored response.
const opCheckBatch = "check for concurrent changes"

// batch is the payload that Draft.Commit proposes. It is compressed, because a batch may have tens of thousands of
// similar commands and must fit in MaxEntry.
type batch struct {
	Commands       []batchedCommand `json:"commands"`
	MergedPrefixes []string         `json:"merged,omitempty"`
	Overwrites     []byte           `json:"overwrites"` // overwrittenRevisions in the draft
}

type batchedCommand struct {
	Kind    string          `json:"kind"`
	Version uint16          `json:"version"`
	Payload json.RawMessage `json:"payload"`
}

func encodeBatch(b batch) ([]byte, error) {
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.DefaultCompression)
	if err != nil {
		return nil, errs.Wrap("encode batch", err)
	}
	err = errors.Join(json.NewEncoder(w).Encode(b), w.Close())
	return out.Bytes(), errs.Wrap("encode batch", err)
}

// HandleBatch registers a command kind for Draft.Commit. Its handler runs the draft's commands in order, and rejects
// all of them if one fails. The audit record has a detail for each command.
func (r *Registry) HandleBatch(kind string, opts ...HandleOption) {
	r.Handle(kind, 1, r.applyBatch, opts...)
}

func (r *Registry) applyBatch(tx *Tx, m Meta, payload []byte) ([]byte, error) {
	var b batch
	if err := json.NewDecoder(flate.NewReader(bytes.NewReader(payload))).Decode(&b); err != nil {
		return nil, errs.E(errs.Corrupt, "decode batch", "%w", err)
	}
	details := map[string]string{}
	for i, c := range b.Commands {
		reg, ok := r.lookup(c.Kind, c.Version)
		if !ok { // Propose has checked that the cluster's state version includes the command.
			return nil, errs.E(errs.Corrupt, "apply batch", "unknown command %s version %d", c.Kind, c.Version)
		}
		tx.detail = nil
		if _, err := reg.run(tx, m, c.Payload); err != nil {
			return nil, err
		}
		if !reg.unaudited {
			details[fmt.Sprintf("%05d %s", i+1, c.Kind)] = joinDetails(tx.detail)
		}
	}
	tx.detail = nil
	if !bytes.Equal(b.Overwrites, overwrittenRevisions(tx.undo, b.MergedPrefixes)) {
		return nil, errs.E(errs.Conflict, opCheckBatch, "%w", ErrStaleDraft)
	}
	tx.detail = details
	return nil, nil
}

func joinDetails(detail map[string]string) string {
	var parts []string
	for key, value := range mapsx.Sorted(detail) {
		parts = append(parts, key+": "+value)
	}
	return strings.Join(parts, "; ")
}

// overwrittenRevisions returns a digest of the keys that were written, and of the revisions that they had before.
func overwrittenRevisions(writes []undo, ignoredPrefixes []string) []byte {
	h := sha256.New()
	seen := map[string]bool{}
	for _, w := range writes {
		isIgnored := slices.ContainsFunc(ignoredPrefixes, func(prefix string) bool { return strings.HasPrefix(w.key, prefix) })
		if isIgnored || seen[w.key] {
			continue
		}
		seen[w.key] = true
		h.Write(fmt.Appendf(nil, "%q %d\n", w.key, w.old.Rev))
	}
	return h.Sum(nil)
}
