package secrets

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/trust/seal"
)

// Attachment is a sealed cluster secret that another package stores as part of its own command. Store.ClusterSecret reads it,
// and a key rotation reseals it. A path must not be used more than once.
type Attachment struct {
	Path string   `json:"path"`
	Box  seal.Box `json:"box"`
}

// Seal encrypts value and returns it as an attachment for path.
func (s *Store) Seal(v barn.View, path string, value []byte) (Attachment, error) {
	kek, err := s.keys.Sealing(v)
	if err != nil {
		return Attachment{}, err
	}
	box, err := kek.Seal(value, secretContext(Cluster, path, 1)...)
	return Attachment{path, box}, err
}

// Attach stores an attachment. The caller must have checked that the cluster still has the attachment's sealing key.
func Attach(tx *barn.Tx, m barn.Meta, a Attachment) error {
	return barn.Put(tx, ClusterSecretKey(a.Path), record{Version: 1, Updated: m.Time, Box: a.Box})
}

// Detach removes an attachment.
func Detach(tx *barn.Tx, path string) { tx.Delete(ClusterSecretKey(path)) }
