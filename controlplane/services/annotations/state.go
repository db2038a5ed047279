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
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/annotation"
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

	principal = "system:annotations"
)

const (
	batches  service.Table[*batch]  = "/annotation/batch/" // the embedded store, by id
	newest   service.Table[int64]   = "/annotation/newest" // one value: the id of the newest batch
	settings service.Table[setting] = "/annotation/store"  // one value
	moves    service.Table[int64]   = "/annotation/moved"  // one value: the batch that was moved last
	purges   service.Table[purge]   = "/annotation/purge/" // by herd
)

// batch is a file of annotations. A line of it that is empty was deleted.
type batch struct {
	ID       int64     `json:"id"`
	Herd     string    `json:"herd"`
	Run      string    `json:"run,omitempty"`
	Pipeline string    `json:"pipeline,omitempty"`
	Author   string    `json:"author,omitempty"`
	Time     time.Time `json:"time"`
	Digest   string    `json:"digest"`
	Rows     int64     `json:"rows"`
	More     []string  `json:"more,omitempty"` // the blobs whose lines follow those of Digest
}

func batchKey(id int64) string { return fmt.Sprintf("%016x", id) }

// owner is the name by which a batch refers to its blob, which so outlives the run.
func (b *batch) owner() string { return "annotations-" + batchKey(b.ID) }

func (b *batch) blobs() []string {
	if b.Digest == "" {
		return nil
	}
	return append([]string{b.Digest}, b.More...)
}

// content names the lines of the batch.
func (b *batch) content() string {
	if len(b.More) == 0 {
		return b.Digest
	}
	return fmt.Sprint(b.Digest, "+", len(b.More), "+", b.More[len(b.More)-1])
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

func erase(tx *barn.Tx, digests []string) (err error) {
	for _, digest := range digests {
		err = cmp.Or(err, artifacts.Erase(tx, digest))
	}
	return err
}

// setting names the database. Its password is the cluster's secret passwordPath.
type setting struct {
	URL string `json:"url"`
	CA  string `json:"ca,omitempty"`
}

const passwordPath = "annotations/password"

func register(reg *barn.Registry) {
	since := barn.Since(2)
	reg.Handle(cmdAdd, 1, service.Handler(add), since)
	reg.Handle(cmdDelete, 1, service.Handler(recordDeletion), since)
	reg.Handle(cmdReplace, 1, service.Handler(replace), since, barn.Unaudited())
	reg.Handle(cmdMoved, 1, service.Handler(moved), since, barn.Unaudited())
	reg.Handle(cmdSetStore, 1, service.Handler(setStore), since)
	reg.Handle(cmdPurged, 1, service.Handler(purged), since, barn.Unaudited())
	reg.Handle(cmdJoin, 1, service.Handler(join), barn.Since(3), barn.Unaudited())
}

// index stores batches under ids below all earlier ones. The ids follow the clock, so that a cluster which was restored
// from a backup gives none again that the database has.
func index(tx *barn.Tx, now time.Time, all []*batch) error {
	last, err := lastID(tx, now)
	if err != nil || len(all) == 0 {
		return err
	}
	first := last - int64(len(all))
	for i, b := range all {
		b.ID, b.Time = first+int64(i), now
		err = errors.Join(err, b.put(tx))
	}
	return errors.Join(err, newest.Put(tx, "", first))
}

// lastID returns an id that no earlier batch is below.
func lastID(tx *barn.Tx, now time.Time) (int64, error) {
	last, _, err := newest.Get(tx, "")
	return min(cmp.Or(last, math.MaxInt64), math.MaxInt64-max(0, now.UnixNano())), err
}

func indexRun(tx *barn.Tx, m barn.Meta, spec *model.Spec, outputs []model.Output) error {
	var all []*batch
	for _, o := range outputs {
		for _, p := range o.Parts {
			if o.URI != annotation.OutputURI || p.Rows <= 0 {
				continue
			}
			b := &batch{Herd: spec.Herd, Run: spec.ID, Pipeline: spec.Name, Digest: p.Digest, Rows: p.Rows}
			if spec.Stream == nil {
				all = append(all, b)
			} else if err := grow(tx, m.Time, b, p.Bytes); err != nil {
				return err
			}
		}
	}
	return index(tx, m.Time, all)
}

func requireBlob(tx *barn.Tx, digest string) error {
	_, ok, err := artifacts.Lookup(tx, digest)
	if err == nil && !ok {
		err = errs.E(errs.Unavailable, "", "the annotations were not stored in time").WithHint("try again")
	}
	return err
}

func add(tx *barn.Tx, m barn.Meta, b *batch) (int64, error) {
	tx.Audit(map[string]string{"herd": b.Herd, "annotations": fmt.Sprint(b.Rows)})
	if err := cmp.Or(identity.RequireHerd(tx, "add annotations", b.Herd), requireBlob(tx, b.Digest)); err != nil {
		return 0, err
	}
	err := index(tx, m.Time, []*batch{b})
	return b.ID, err
}

type deletion struct {
	Herd   string `json:"herd"`
	Filter string `json:"filter"`
}

// recordDeletion writes only the audit record, and returns the newest batch.
func recordDeletion(tx *barn.Tx, _ barn.Meta, d deletion) (int64, error) {
	tx.Audit(map[string]string{"herd": d.Herd, "filter": cmp.Or(d.Filter, "all")})
	last, _, err := newest.Get(tx, "")
	return cmp.Or(last, math.MaxInt64), cmp.Or(err, identity.RequireHerd(tx, "delete annotations", d.Herd))
}

// change applies to a batch only while it has the content that the proposer has read.
type change struct {
	ID     int64  `json:"id"`
	Read   string `json:"read"`
	Digest string `json:"digest,omitempty"` // the new content; empty if no row is left
	Rows   int64  `json:"rows,omitempty"`
}

// take removes the batch of a change from the state. It returns nil if the batch has changed or moved since.
func (c change) take(tx *barn.Tx) (*batch, error) {
	b, ok, err := batches.Get(tx, batchKey(c.ID))
	if err != nil || !ok || b.content() != c.Read {
		return nil, err
	}
	b.delete(tx)
	return b, nil
}

// replace reports whether it changed the batch.
func replace(tx *barn.Tx, _ barn.Meta, c change) (bool, error) {
	b, err := c.take(tx)
	if b == nil {
		return false, err
	}
	if err := erase(tx, b.blobs()); err != nil {
		return false, err
	}
	if b.Digest, b.More, b.Rows = c.Digest, nil, c.Rows; c.Rows > 0 {
		err = requireBlob(tx, b.Digest)
	} else if _, moving := tx.Get(string(settings)); !moving {
		return true, nil // With a database the empty batch stays, so that its move overwrites a copy that is under way.
	}
	return true, cmp.Or(err, b.put(tx))
}

// move says that the database of a setting's revision has a batch.
type move struct {
	change
	Revision uint64 `json:"revision"`
}

func moved(tx *barn.Tx, _ barn.Meta, m move) (bool, error) {
	if v, _ := tx.Get(string(settings)); v.Rev != m.Revision {
		return false, nil
	}
	b, err := m.take(tx)
	if b == nil {
		return false, err
	}
	return true, moves.Put(tx, "", b.ID)
}

type newStore struct {
	Setting  setting            `json:"setting"`
	Password secrets.Attachment `json:"password"`
	// Has is the batch that was moved last, which the new store has. Abandon says that it need not.
	Has     int64 `json:"has,omitempty"`
	Abandon bool  `json:"abandon,omitempty"`
}

func setStore(tx *barn.Tx, m barn.Meta, p newStore) (done bool, err error) {
	tx.Audit(map[string]string{"store": cmp.Or(p.Setting.URL, "embedded"), "abandon": fmt.Sprint(p.Abandon)})
	last, _, err := moves.Get(tx, "")
	switch {
	case err != nil:
		return false, err
	case last != p.Has && !p.Abandon:
		return false, errs.E(errs.Conflict, opSetStore, "the new store lacks annotations that were moved to the present one").
			WithHint("copy the database first, or give them up with --abandon")
	case last != p.Has:
		moves.Delete(tx, "")
	}
	if p.Setting.URL == "" {
		settings.Delete(tx, "")
		secrets.Detach(tx, passwordPath)
		return true, nil
	}
	return true, cmp.Or(identity.MaySeal(tx, p.Password.Box), secrets.Attach(tx, m, p.Password), settings.Put(tx, "", p.Setting))
}

// keepDatabase keeps the present database in a restore, because it is not part of the backup.
func keepDatabase(backup *barn.Tx, now barn.View) {
	for _, key := range []string{string(settings), string(moves), secrets.OwnKey(passwordPath)} {
		service.Keep(backup, now, key)
	}
}
