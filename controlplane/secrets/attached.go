package secrets

import (
	"encoding/json"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/seal"
)

// Attachment is a sealed value that another package stores in its own command, as a value of the cluster. Store.Own reads
// it, and a rotation of the key seals it again. Each path is used once.
type Attachment struct {
	Path string   `json:"path"`
	Box  seal.Box `json:"box"`
}

// Seal prepares an attachment.
func (s *Store) Seal(v barn.View, path string, value []byte) (Attachment, error) {
	kek, err := s.keys.Sealing(v)
	if err != nil {
		return Attachment{}, err
	}
	box, err := kek.Seal(value, bound(Cluster, path, 1)...)
	return Attachment{path, box}, err
}

// Attach stores an attachment. The caller has checked that the cluster still has the key that sealed it.
func Attach(tx *barn.Tx, m barn.Meta, a Attachment) error {
	data, err := json.Marshal(record{Version: 1, Updated: m.Time, Box: a.Box})
	if err != nil {
		return errs.Wrap("store "+a.Path, err)
	}
	tx.Put(OwnKey(a.Path), data)
	return nil
}

// Detach removes an attachment.
func Detach(tx *barn.Tx, path string) { tx.Delete(OwnKey(path)) }
