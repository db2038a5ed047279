package annotations

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdAdd      = "annotations.add"
	cmdDelete   = "annotations.delete"
	cmdReplace  = "annotations.replace"
	cmdMoved    = "annotations.moved"
	cmdSetStore = "annotations.set_store"
	cmdJoin     = "annotations.join"
	cmdPurged   = "annotations.purged"
	cmdSnapshot = "annotations.snapshot"
	cmdRelease  = "annotations.release"

	principal = "system:annotations"
)

const (
	batches   barn.Table[*batch]      = "/annotation/batch/" // the embedded store, keyed by batch ID
	newestID  barn.Table[int64]       = "/annotation/newest" // single value: the ID of the newest batch
	settings  barn.Table[storeConfig] = "/annotation/store"  // single value
	lastMoved barn.Table[int64]       = "/annotation/moved"  // single value: the ID of the most recently moved batch
	purges    barn.Table[purge]       = "/annotation/purge/" // keyed by herd
)

// batch is a file with one annotation per line. An empty line marks a deleted annotation.
type batch struct {
	ID           int64     `json:"id"`
	Herd         string    `json:"herd"`
	Run          string    `json:"run,omitempty"`
	Pipeline     string    `json:"pipeline,omitempty"`
	Author       string    `json:"author,omitempty"`
	Time         time.Time `json:"time"`
	Digest       string    `json:"digest"`
	Rows         int64     `json:"rows"`
	ExtraDigests []string  `json:"more,omitempty"` // additional blobs, whose lines follow those of Digest
}

func batchKey(id int64) string { return fmt.Sprintf("%016x", id) }

// owner returns the name under which the batch holds references to its blobs. These references keep the blobs alive
// after the run is deleted.
func (b *batch) owner() string { return "annotations-" + batchKey(b.ID) }

func (b *batch) blobs() []string {
	if b.Digest == "" {
		return nil
	}
	return append([]string{b.Digest}, b.ExtraDigests...)
}

// contentID returns a string that identifies the batch's current content.
func (b *batch) contentID() string {
	if len(b.ExtraDigests) == 0 {
		return b.Digest
	}
	return fmt.Sprint(b.Digest, "+", len(b.ExtraDigests), "+", b.ExtraDigests[len(b.ExtraDigests)-1])
}

func (b *batch) put(tx *barn.Tx) error {
	for _, digest := range b.blobs() {
		artifacts.Ref(tx, digest, b.owner())
	}
	return batches.Put(tx, batchKey(b.ID), b)
}

func (b *batch) delete(tx *barn.Tx) {
	for _, digest := range b.blobs() {
		artifacts.Unref(tx, digest, b.owner())
	}
	batches.Delete(tx, batchKey(b.ID))
}

func eraseBlobs(tx *barn.Tx, digests []string) (err error) {
	for _, digest := range digests {
		err = cmp.Or(err, artifacts.Erase(tx, digest))
	}
	return err
}

// storeConfig holds the database settings. The password is stored as a cluster secret at passwordPath.
type storeConfig struct {
	URL string `json:"url"`
	CA  string `json:"ca,omitempty"`
}

const passwordPath = "annotations/password"

func register(reg *barn.Registry) {
	reg.Handle(cmdAdd, 1, barn.JSONHandler(addBatch))
	reg.Handle(cmdDelete, 1, barn.JSONHandler(recordDeletion))
	reg.Handle(cmdReplace, 1, barn.JSONHandler(replaceBatch), barn.Unaudited())
	reg.Handle(cmdMoved, 1, barn.JSONHandler(markMoved), barn.Unaudited())
	reg.Handle(cmdSetStore, 1, barn.JSONHandler(setStore))
	reg.Handle(cmdPurged, 1, barn.JSONHandler(finishPurge), barn.Unaudited())
	reg.Handle(cmdJoin, 1, barn.JSONHandler(mergeBlobs), barn.Unaudited())
	reg.Handle(cmdSnapshot, 1, barn.JSONHandler(recordSnapshot), barn.Unaudited())
	reg.Handle(cmdRelease, 1, barn.JSONHandler(eraseSnapshots), barn.Unaudited())
}

// insertBatches stores batches under new IDs that are lower than all existing IDs. The IDs are derived from the
// clock, so that a cluster restored from a backup does not reuse an ID that is already in the database.
func insertBatches(tx *barn.Tx, now time.Time, all []*batch) error {
	last, err := lastID(tx, now)
	if err != nil || len(all) == 0 {
		return err
	}
	first := last - int64(len(all))
	for i, b := range all {
		b.ID, b.Time = first+int64(i), now
		err = errors.Join(err, b.put(tx))
	}
	return errors.Join(err, newestID.Put(tx, "", first))
}

// lastID returns a lower bound for the IDs of all existing batches.
func lastID(tx *barn.Tx, now time.Time) (int64, error) {
	last, _, err := newestID.Get(tx, "")
	return min(cmp.Or(last, math.MaxInt64), math.MaxInt64-max(0, now.UnixNano())), err
}

func insertRunBatches(tx *barn.Tx, m barn.Meta, spec *model.Spec, outputs []model.Output) error {
	var all []*batch
	for _, o := range outputs {
		for _, p := range o.Parts {
			if o.URI != annotation.OutputURI || p.Rows <= 0 {
				continue
			}
			b := &batch{Herd: spec.Herd, Run: spec.ID, Pipeline: spec.Name, Digest: p.Digest, Rows: p.Rows}
			if spec.Stream == nil {
				all = append(all, b)
			} else if err := appendCheckpoint(tx, m.Time, b, p.Bytes); err != nil {
				return err
			}
		}
	}
	return insertBatches(tx, m.Time, all)
}

func requireBlob(tx *barn.Tx, digest string) error {
	_, ok, err := artifacts.Lookup(tx, digest)
	if err == nil && !ok {
		err = errs.E(errs.Unavailable, "", "the annotations were not stored in time").WithHint("try again")
	}
	return err
}

func addBatch(tx *barn.Tx, m barn.Meta, b *batch) (int64, error) {
	tx.Audit(map[string]string{"herd": b.Herd, "annotations": fmt.Sprint(b.Rows)})
	if err := cmp.Or(identity.RequireHerd(tx, "add annotations", b.Herd), requireBlob(tx, b.Digest)); err != nil {
		return 0, err
	}
	err := insertBatches(tx, m.Time, []*batch{b})
	return b.ID, err
}

type deletePayload struct {
	Herd   string `json:"herd"`
	Filter string `json:"filter"`
}

// recordDeletion writes the audit record of a deletion and changes nothing else. It returns the ID of the newest
// batch.
func recordDeletion(tx *barn.Tx, _ barn.Meta, d deletePayload) (int64, error) {
	tx.Audit(map[string]string{"herd": d.Herd, "filter": cmp.Or(d.Filter, "all")})
	last, _, err := newestID.Get(tx, "")
	return cmp.Or(last, math.MaxInt64), cmp.Or(err, identity.RequireHerd(tx, "delete annotations", d.Herd))
}

// batchUpdate is a compare-and-swap on a batch: it applies only if the batch still has the content that the proposer
// read.
type batchUpdate struct {
	ID              int64  `json:"id"`
	ExpectedContent string `json:"read"`
	Digest          string `json:"digest,omitempty"` // digest of the new content; empty if no rows remain
	Rows            int64  `json:"rows,omitempty"`
}

// takeBatch removes the batch from the state and returns it. It returns nil if the batch has been changed or moved
// since it was read.
func (c batchUpdate) takeBatch(tx *barn.Tx) (*batch, error) {
	b, ok, err := batches.Get(tx, batchKey(c.ID))
	if err != nil || !ok || b.contentID() != c.ExpectedContent {
		return nil, err
	}
	b.delete(tx)
	return b, nil
}

// replaceBatch handles cmdReplace and reports whether it changed the batch.
func replaceBatch(tx *barn.Tx, _ barn.Meta, c batchUpdate) (bool, error) {
	b, err := c.takeBatch(tx)
	if b == nil {
		return false, err
	}
	if err := eraseBlobs(tx, b.blobs()); err != nil {
		return false, err
	}
	b.Digest, b.ExtraDigests, b.Rows = c.Digest, nil, c.Rows
	if c.Rows > 0 {
		err = requireBlob(tx, b.Digest)
	} else if _, hasDatabase := tx.Get(string(settings)); !hasDatabase {
		// If a database is configured, the empty batch is kept instead. The leader may be copying the old content to
		// the database, and moving the empty batch later overwrites that copy.
		return true, nil
	}
	return true, cmp.Or(err, b.put(tx))
}

// movedPayload is the payload of cmdMoved. It reports that a batch has been copied to the database that was
// configured at Revision.
type movedPayload struct {
	batchUpdate
	Revision uint64 `json:"revision"`
}

func markMoved(tx *barn.Tx, _ barn.Meta, m movedPayload) (bool, error) {
	if v, _ := tx.Get(string(settings)); v.Rev != m.Revision {
		return false, nil
	}
	b, err := m.takeBatch(tx)
	if b == nil {
		return false, err
	}
	return true, lastMoved.Put(tx, "", b.ID)
}

type setStorePayload struct {
	Setting  storeConfig        `json:"setting"`
	Password secrets.Attachment `json:"password"`
	// LastMovedID is the ID of the most recently moved batch, or 0 if the new store does not contain that batch.
	// Abandon allows switching to a store that does not contain it.
	LastMovedID int64 `json:"has,omitempty"`
	Abandon     bool  `json:"abandon,omitempty"`
}

func setStore(tx *barn.Tx, m barn.Meta, p setStorePayload) (done bool, err error) {
	tx.Audit(map[string]string{"store": cmp.Or(p.Setting.URL, "embedded"), "abandon": fmt.Sprint(p.Abandon)})
	last, _, err := lastMoved.Get(tx, "")
	switch {
	case err != nil:
		return false, err
	case last != p.LastMovedID && !p.Abandon:
		return false, errs.E(errs.Conflict, opSetStore, "the new store is missing annotations that were moved to the current store").
			WithHint("copy the database first, or discard those annotations with --abandon")
	case last != p.LastMovedID:
		lastMoved.Delete(tx, "")
	}
	if p.Setting.URL == "" {
		settings.Delete(tx, "")
		secrets.Detach(tx, passwordPath)
		return true, nil
	}
	return true, cmp.Or(identity.CheckSealingKey(tx, p.Password.Box), secrets.Attach(tx, m, p.Password), settings.Put(tx, "", p.Setting))
}

// keepDatabase preserves the current database settings during a restore, because the database is not part of the
// backup.
func keepDatabase(backup *barn.Tx, current barn.View) {
	for _, key := range []string{string(settings), string(lastMoved), secrets.ClusterSecretKey(passwordPath)} {
		backup.ReplaceAll(current, key)
	}
}
