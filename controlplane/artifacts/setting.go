package artifacts

import (
	"context"
	"encoding/json"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

// SettingKey has the Setting. Without it the cluster has the embedded store.
const SettingKey = "/blobstore"

// KeysPath is where the cluster keeps the credentials of its S3 store, among its own secrets.
const KeysPath = "artifacts/store"

// CmdSetStore takes a StoreChange.
const CmdSetStore = "artifacts.set_store"

// Setting names the S3 store.
type Setting struct {
	bucket.Location
	// ID is the last part of the folder. It is random, so that two clusters never delete each other's objects.
	ID string `json:"id"`
	// Leaving says that new blobs go to the control nodes, which pull all others.
	Leaving bool `json:"leaving,omitempty"`
	// Inherited says that the cluster was founded from a backup. The cluster that made the backup may still use the
	// folder, so nothing in it is deleted.
	Inherited bool `json:"inherited,omitempty"`
}

// ReadSetting returns nil for the embedded store, and the log index at which the setting was written.
func ReadSetting(r Reader) (_ *Setting, rev uint64, _ error) {
	v, ok := r.Get(SettingKey)
	if !ok {
		return nil, 0, nil
	}
	var set Setting
	if err := json.Unmarshal(v.Data, &set); err != nil {
		return nil, 0, errs.E(errs.Corrupt, "read the setting of the store", "%w", err)
	}
	return &set, v.Rev, nil
}

// writesObjects reports whether new blobs go to an S3 store.
func (set *Setting) writesObjects() bool { return set != nil && !set.Leaving }

// StoreChange replaces the setting that was written at the log index Rev.
type StoreChange struct {
	To  *Setting `json:"to"` // nil: the embedded store
	Rev uint64   `json:"rev"`
}

func setStore(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	const op = "set the store"
	var c StoreChange
	if err := json.Unmarshal(payload, &c); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	if v, _ := tx.Get(SettingKey); v.Rev != c.Rev {
		return nil, errs.E(errs.Conflict, op, "the store was changed meanwhile").WithHint("look at `runink cluster store`, and try again")
	}
	if c.To == nil {
		tx.Audit(map[string]string{"store": "embedded"})
		tx.Delete(SettingKey)
		return nil, nil
	}
	what := "store"
	if c.To.Leaving {
		what = "leaving"
	}
	tx.Audit(map[string]string{what: c.To.URI(""), "endpoint": c.To.Endpoint})
	return nil, putSetting(tx, c.To)
}

func putSetting(tx *barn.Tx, set *Setting) error {
	data, err := json.Marshal(set)
	if err != nil {
		return errs.E(errs.Internal, "set the store", "%w", err)
	}
	tx.Put(SettingKey, data)
	return nil
}

// Inherit marks the store that a backup names as Inherited.
func Inherit(backup *barn.Tx) error {
	set, _, err := ReadSetting(backup)
	if err != nil || set == nil {
		return err
	}
	set.Inherited = true
	return putSetting(backup, set)
}

// BucketAt returns a bucket that uses this node's connections.
func (s *Store) BucketAt(at bucket.Location, keys bucket.Keys) *bucket.Bucket {
	return &bucket.Bucket{Location: at, Keys: keys, Client: &s.client, MaxPut: s.cfg.MaxPut}
}

// Bucket returns the S3 store of a state and its setting, both nil if there is none.
func (s *Store) Bucket(v barn.View) (*bucket.Bucket, *Setting, error) {
	set, _, err := ReadSetting(v)
	if err != nil || set == nil {
		return nil, nil, err
	}
	text, err := s.cfg.Keys(v)
	if err != nil {
		return nil, nil, err
	}
	keys, err := bucket.ParseKeys(string(text))
	if err != nil {
		return nil, nil, errs.E(errs.Unavailable, "open the S3 store", "its credentials are missing").
			WithHint("give them with `runink cluster store move ... --credentials FILE`")
	}
	return s.BucketAt(set.Location, keys), set, nil
}

// target returns the S3 store if new blobs go there, as far as this replica knows, else nil.
func (s *Store) target(ctx context.Context) (*bucket.Bucket, error) {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	b, set, err := s.Bucket(v)
	if err != nil || !set.writesObjects() {
		return nil, err
	}
	return b, nil
}

// WritesObjects reports whether new blobs go to an S3 store.
func WritesObjects(r Reader) (bool, error) {
	set, _, err := ReadSetting(r)
	return set.writesObjects(), err
}
