package metastore

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// VersionRetention is how long a version can be read after the next one was created.
const VersionRetention = 7 * 24 * time.Hour

// OldestToKeep returns the first version that is pinned, or that was still the latest at cutoff.
func (t *Table) OldestToKeep(r barn.Reader, cutoff time.Time) (int, error) {
	readers, err := t.pinsInForce(r)
	if err != nil {
		return 0, err
	}
	limit := t.Latest
	for _, p := range readers {
		limit = min(limit, p.Version)
	}
	oldest := t.Oldest
	for ; oldest < limit; oldest++ {
		next, err := t.version(r, oldest+1)
		if err != nil {
			return 0, err
		}
		if !next.Time.Before(cutoff) {
			break
		}
	}
	return oldest, nil
}

// Expire removes the versions before OldestToKeep, and releases the files that only they contain.
func Expire(tx *barn.Tx, n Name, cutoff time.Time) error {
	t, exists, err := Find(tx, n)
	if err != nil || !exists {
		return err
	}
	oldest, err := t.OldestToKeep(tx, cutoff)
	if err == nil && t.Layout != nil {
		err = t.expirePartitions(tx, oldest)
	}
	if err != nil {
		return err
	}
	t.Oldest = oldest
	return cmp.Or(n.removeVersionsBefore(tx, t.Oldest), tables.Put(tx, n.key(), t))
}

// removeVersionsBefore also releases those of the given files that no remaining version has.
func (n Name) removeVersionsBefore(tx *barn.Tx, oldest int, released ...File) error {
	all, err := versions.List(tx, n.key()+"/")
	if err != nil {
		return err
	}
	isAncestor, isKept := map[int]bool{}, map[string]bool{}
	for _, v := range slices.Backward(all) {
		if v.Number < oldest && !isAncestor[v.Number] {
			versions.Delete(tx, n.versionKey(v.Number))
			released = append(released, v.Files...)
			continue
		}
		isAncestor[v.Parent] = true
		for _, f := range v.Files {
			isKept[f.Digest] = true
		}
	}
	for _, f := range released {
		if !isKept[f.Digest] {
			artifacts.Unref(tx, f.Digest, n.owner())
		}
	}
	return nil
}

// Drop removes a table with all its versions.
//
// Errors: NotFound; Conflict if a run is reading it.
func Drop(tx *barn.Tx, n Name) error {
	t, err := Read(tx, n)
	if err := cmp.Or(err, CheckUnread(tx, "drop table", n)); err != nil {
		return err
	}
	tables.Delete(tx, n.key())
	pins.DeleteAll(tx, n.key()+"/")
	derivations.Delete(tx, n.key())
	externals.Delete(tx, n.key())
	return cmp.Or(t.dropPartitions(tx), n.removeVersionsBefore(tx, t.Latest+1))
}

// ReplaceFile puts a registered blob in the place of another, in all versions. It creates no version, and so starts no run.
// partition is empty unless the table is partitioned.
//
// Errors: NotFound if the table or the new blob does not exist; Conflict if a run is reading the table, because all its tasks
// must see the same files.
func ReplaceFile(tx *barn.Tx, n Name, partition, old string, with File) error {
	const op = "replace a file of a table"
	t, err := Read(tx, n)
	if err := cmp.Or(err, CheckUnread(tx, op, n)); err != nil {
		return err
	}
	if _, isStored, err := artifacts.Lookup(tx, with.Digest); err != nil || !isStored {
		return cmp.Or(err, error(errs.E(errs.NotFound, op, "%s is not stored", with.Digest)))
	}
	if t.Layout != nil {
		return t.replacePartitionFile(tx, partition, old, with)
	}
	all, err := versions.List(tx, n.key()+"/")
	if err != nil {
		return err
	}
	for _, v := range all {
		var isReplaced bool
		if v.Files, isReplaced = replaceAll(v.Files, old, with); !isReplaced {
			continue
		}
		artifacts.Ref(tx, with.Digest, n.owner())
		if err := versions.Put(tx, n.versionKey(v.Number), v); err != nil {
			return err
		}
	}
	artifacts.Unref(tx, old, n.owner())
	latest, err := ContentOf(tx, n, t.Latest)
	t.Size = latest.Size
	return cmp.Or(err, tables.Put(tx, n.key(), t))
}

// replaceAll returns a copy of files in which others take the place of each file with a digest.
func replaceAll(files []File, digest string, with ...File) (out []File, isReplaced bool) {
	for _, f := range files {
		if f.Digest == digest {
			out, isReplaced = append(out, with...), true
		} else {
			out = append(out, f)
		}
	}
	return out, isReplaced
}
