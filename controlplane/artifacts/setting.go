package artifacts

import (
	"context"
	"encoding/json"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

// SettingKey is the Barn key of the Setting. If it does not exist, the cluster uses the embedded store.
const SettingKey = "/blobstore"

// KeysPath is the path of the cluster secret that holds the credentials for the S3 store.
const KeysPath = "artifacts/store"

// CmdSetStore is the command that changes the Setting. Its payload is a StoreChange.
const CmdSetStore = "artifacts.set_store"

// Setting configures the S3 store.
type Setting struct {
	bucket.Location
	// ID is the last component of the store's directory. It is random, so that two clusters never delete each
	// other's objects.
	ID string `json:"id"`
	// MigratingAway is set while the cluster migrates away from the store. New blobs go to the control nodes, which also
	// pull all existing blobs.
	MigratingAway bool `json:"leaving,omitempty"`
	// Inherited is set if the cluster was bootstrapped from a backup. The cluster that made the backup may still use
	// the directory, so no objects are deleted from it.
	Inherited bool `json:"inherited,omitempty"`
}

// ReadSetting returns the setting and the log index at which it was written. The setting is nil for the embedded
// store.
func ReadSetting(r barn.Reader) (_ *Setting, rev uint64, _ error) {
	v, ok := r.Get(SettingKey)
	if !ok {
		return nil, 0, nil
	}
	var set Setting
	if err := json.Unmarshal(v.Data, &set); err != nil {
		return nil, 0, errs.E(errs.Corrupt, "read store setting", "%w", err)
	}
	return &set, v.Rev, nil
}

// writesObjects reports whether new blobs go to an S3 store.
func (set *Setting) writesObjects() bool { return set != nil && !set.MigratingAway }

// StoreChange replaces the setting, provided that it was last written at the log index Rev.
type StoreChange struct {
	To  *Setting `json:"to"` // nil selects the embedded store
	Rev uint64   `json:"rev"`
}

func setStore(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	const op = "change store setting"
	var c StoreChange
	if err := json.Unmarshal(payload, &c); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	if v, _ := tx.Get(SettingKey); v.Rev != c.Rev {
		return nil, errs.E(errs.Conflict, op, "the store setting was changed concurrently").WithHint("check `runink cluster store` and try again")
	}
	if c.To == nil {
		tx.Audit(map[string]string{"store": "embedded"})
		tx.Delete(SettingKey)
		return nil, nil
	}
	auditKey := "store"
	if c.To.MigratingAway {
		auditKey = "leaving"
	}
	tx.Audit(map[string]string{auditKey: c.To.URI(""), "endpoint": c.To.Endpoint})
	return nil, putSetting(tx, c.To)
}

func putSetting(tx *barn.Tx, set *Setting) error { return barn.Put(tx, SettingKey, set) }

// Inherit marks the S3 store in a backup as Inherited.
func Inherit(backup *barn.Tx) error {
	set, _, err := ReadSetting(backup)
	if err != nil || set == nil {
		return err
	}
	set.Inherited = true
	return putSetting(backup, set)
}

// BucketAt returns a bucket that uses this node's connections.
func (s *Store) BucketAt(location bucket.Location, keys bucket.Keys) *bucket.Bucket {
	return &bucket.Bucket{Location: location, Keys: keys, Client: &s.client, MaxPut: s.cfg.MaxPut}
}

// Bucket returns the S3 store and its setting as of v. Both are nil if the cluster has no S3 store.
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
		return nil, nil, errs.E(errs.Unavailable, "open the S3 store", "the store's credentials are missing").
			WithHint("provide them with `runink cluster store move ... --credentials FILE`")
	}
	return s.BucketAt(set.Location, keys), set, nil
}

// uploadBucket returns the S3 store if new blobs go there according to this replica's state, and nil otherwise.
func (s *Store) uploadBucket(ctx context.Context) (*bucket.Bucket, error) {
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
func WritesObjects(r barn.Reader) (bool, error) {
	set, _, err := ReadSetting(r)
	return set.writesObjects(), err
}
