package barn

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/retry"
)

// A deleted value stays in three kinds of files: the log, older snapshots, and the free pages of the tables. PadLog and
// Purge remove it from all of them.
//
// raft-wal deletes only whole segments, and has no call that ends the current one. Padding does so on every replica with
// ordinary entries. We rejected copying the newest entries to a new log, because a crash could lose acknowledged ones.
const (
	cmdPad       = "barn.pad"
	padEntrySize = 512 << 10

	compactedSuffix = ".compacted"
	compactTxSize   = 16 << 20
	purgePoll       = 10 * time.Millisecond
)

func applyPad(*Tx, Meta, []byte) ([]byte, error) { return nil, nil }

// PadLog fills the current segment of every replica's log, and returns the index to pass to their Purge. It must be
// called on the leader, and requires feature.Erasure.
//
// Errors: as for Propose.
func (b *Barn) PadLog(ctx context.Context) (uint64, error) {
	padding := make([]byte, min(padEntrySize, b.store.segmentSize))
	for written := 0; written <= b.store.segmentSize; written += len(padding) {
		if _, err := b.Propose(ctx, Command{Kind: cmdPad, Version: 1, Payload: padding}); err != nil {
			return 0, err
		}
	}
	last, err := b.Propose(ctx, Command{Kind: cmdPad, Version: 1}) // Purge keeps this entry, so that the log is never empty.
	return last.Index, err
}

// Purge waits until this replica has applied the result of PadLog. It then removes from the replica's files all values that
// were deleted or replaced before PadLog was called. It does not overwrite the blocks that the file system frees.
func (b *Barn) Purge(ctx context.Context, index uint64) error {
	const op = "purge barn"
	b.purging.Lock()
	defer b.purging.Unlock()
	s := b.fsm.published.Load()
	for ; s.index+s.offset < index; s = b.fsm.published.Load() {
		if err := retry.Sleep(ctx, purgePoll); err != nil {
			return errs.E(errs.Timeout, op, "this replica has not reached log index %d: %w", index, err)
		}
	}
	if err := b.EnsureSnapshot(ctx); err != nil {
		return errs.Classify(errs.Unavailable, op, err)
	}
	if err := b.requireFreeSpace(2 * b.Reserve()); err != nil { // for a second copy of the tables
		return err
	}
	last := max(index, s.offset+1) - s.offset - 1
	return errs.Classify(errs.Unavailable, op, errors.Join(b.snaps.removeOlder(), b.truncateLog(last), b.tables.compact()))
}

// truncateLog deletes the entries up to last, as far as the newest snapshot covers them.
func (b *Barn) truncateLog(last uint64) error {
	snapshot, err := b.snaps.newest()
	if err != nil || snapshot == nil {
		return err
	}
	first, err := b.store.FirstIndex()
	if err != nil {
		return err
	}
	return b.store.DeleteRange(first, min(last, snapshot.Index))
}

// removeOlder removes all snapshots but the newest.
func (s snapshotStore) removeOlder() error {
	all, err := s.List()
	if err != nil || len(all) == 0 {
		return err
	}
	for _, meta := range all[1:] {
		err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, meta.ID)))
	}
	return errors.Join(err, s.removeUnlisted(), fsx.SyncDir(s.dir))
}

// compact replaces the file with a copy that has no free pages. Existing views go on reading the unlinked file.
func (t *tables) compact() error {
	t.writeMu.Lock()
	defer t.writeMu.Unlock()
	dir := filepath.Dir(t.db.Path())
	path := filepath.Join(dir, tablesFile)
	if err := os.RemoveAll(path + compactedSuffix); err != nil { // left by a crash
		return err
	}
	db, err := bbolt.Open(path+compactedSuffix, 0o600, &bbolt.Options{Timeout: lockTimeout, InitialMmapSize: mmapSize})
	if err != nil {
		return err
	}
	if err = bbolt.Compact(db, t.db, compactTxSize); err == nil {
		err = os.Rename(db.Path(), path)
	}
	if err != nil {
		return errors.Join(err, db.Close(), os.Remove(path+compactedSuffix))
	}
	old := t.db
	t.db = db
	t.retiring.Go(func() { _ = old.Close() }) // waits for the views; the file is gone, so an error loses nothing
	if err := fsx.SyncDir(dir); err != nil {
		t.fail(errs.Wrap("replace tables", err)) // After a crash, the old file could return without the later writes.
	}
	return nil
}
