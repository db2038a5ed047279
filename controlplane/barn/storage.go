package barn

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
)

// openOrRebuildStorage opens the replica's files. If they are damaged beyond local repair, it begins a rebuild.
func (b *Barn) openOrRebuildStorage(c *Config) error {
	damage := b.openStorage(c)
	if errs.KindOf(damage) != errs.Corrupt || !b.health.ok() {
		return damage
	}
	r := rebuildOfLog(damage)
	if b.tables == nil {
		r = rebuildOfAll(damage)
	}
	err := errors.Join(b.saveRebuild(r), b.closeResources())
	b.store, b.tables = nil, nil
	if err != nil {
		return errors.Join(err, damage)
	}
	return b.openStorage(c)
}

// openStorage opens the tables, the snapshots and the log, and loads the state. b.tables stays nil if they are damaged.
func (b *Barn) openStorage(c *Config) (err error) {
	const op = "open barn"
	if err := b.resumeRebuild(); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := os.MkdirAll(filepath.Join(b.dir, logDir), 0o700); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err).WithField("dir")
	}
	hlog := newHCLogger(c.Logger)
	var damage damagedTables
	if b.tables, err = openTables(b.dir, b.disk); err != nil && !errors.As(err, &damage) {
		return err
	}
	if b.snaps, err = openSnapshots(b.dir, b.disk, hlog); err != nil {
		return errs.E(errs.Unavailable, op, "snapshots: %w", err)
	}
	if b.store, err = openLog(filepath.Join(b.dir, logDir), c.SegmentSize, b.disk, b.health, hlog); err != nil {
		return err
	}
	if b.tables == nil {
		if err := b.discardTables(damage); err != nil {
			return err
		}
	}
	if err := b.loadState(c); err != nil {
		return err
	}
	if err := b.verifyRaftState(c.HadState); err != nil {
		return errs.E(readErrorKind(err), op, "%w", err)
	}
	if err := b.replayLog(damage.applied); err != nil {
		return errs.Wrap("rebuild tables", err)
	}
	b.fsm.delivered = 0
	if snapshot, err := b.snaps.newest(); err != nil {
		return errs.E(errs.Unavailable, op, "snapshots: %w", err)
	} else if snapshot != nil {
		b.fsm.delivered = snapshot.Index
	}
	return nil
}

func (b *Barn) loadState(c *Config) (err error) {
	defer func() {
		if p := recover(); p != nil {
			d, ok := p.(loadPanic)
			if !ok {
				panic(p)
			}
			err = d.err
		}
	}()
	b.tables.hasSpace = func() bool { return !b.isNearlyFull(b.freeBytes.Load()) }
	kv, applied, err := b.tables.load()
	if err != nil {
		return err
	}
	b.fsm = newFSM(c.Registry, c.Logger, b.tables, b.health, kv, applied)
	return b.reconcile()
}

// verifyRaftState reads everything that Raft relies on when it starts.
func (b *Barn) verifyRaftState(hadState bool) error {
	applied := b.fsm.applied
	if b.rebuild.Load() != nil {
		applied = 0
	} else if hadState {
		applied = max(applied, 1)
	}
	if err := b.store.verifyLastEntry(); err != nil {
		return err
	}
	last, err := b.verifyLog(applied)
	if err != nil {
		return err
	}
	return b.store.verifyTerm(last)
}

// reconcile brings the tables and the log in line with the newest snapshot. A received snapshot is handled in three
// steps: it is stored, it is restored, and the log that it supersedes is deleted. A crash between the steps can
// leave the snapshot ahead of both the tables and the log. If the log ends before the snapshot, reconcile deletes
// the log, because the next entry would otherwise leave a gap in it.
func (b *Barn) reconcile() error {
	const op = "open barn"
	if err := b.undoRestore(); err != nil {
		return err
	}
	meta, err := b.snaps.newest()
	if err != nil {
		return errs.E(readErrorKind(err), op, "list snapshots: %w", err)
	}
	if meta == nil {
		return b.undoPartialBootstrap()
	}
	if meta.Index > b.fsm.applied {
		_, r, err := b.snaps.Open(meta.ID)
		if err != nil {
			return errs.E(readErrorKind(err), op, "snapshot %s: %w", meta.ID, err)
		}
		s, err := readSnapshot(r)
		if err := errors.Join(err, r.Close()); err != nil {
			return errs.Wrap(op, err)
		}
		if err := b.fsm.replace(s); err != nil {
			return errs.E(errs.Unavailable, op, "restore snapshot %s: %w", meta.ID, err)
		}
	}
	first, err := b.store.FirstIndex()
	if err != nil {
		return errs.E(readErrorKind(err), op, "raft log: %w", err)
	}
	last, err := b.store.LastIndex()
	if err != nil {
		return errs.E(readErrorKind(err), op, "raft log: %w", err)
	}
	if last > 0 && last < meta.Index {
		if err := b.store.wal.DeleteRange(first, last); err != nil {
			return errs.E(errs.Unavailable, op, "remove the log before snapshot %s: %w", meta.ID, err)
		}
	}
	return nil
}

// undoPartialBootstrap rolls back an interrupted bootstrap. Raft stores term 1 before it writes the first entry, and
// refuses to bootstrap a replica that has a stored term. No real election takes place in term 1, so a replica with
// term 1, no vote and an empty log was never part of a group.
func (b *Barn) undoPartialBootstrap() error {
	const op = "open barn"
	term, vote := []byte(currentTermKey), []byte(voteTermKey)
	last, err1 := b.store.LastIndex()
	t, err2 := b.store.GetUint64(term)
	v, err3 := b.store.GetUint64(vote)
	if err := errors.Join(err1, err2, err3); err != nil {
		return errs.E(readErrorKind(err), op, "raft log: %w", err)
	}
	if last != 0 || t != 1 || v != 0 {
		return nil
	}
	if err := b.store.wal.SetUint64(term, 0); err != nil {
		return errs.E(errs.Unavailable, op, "raft log: %w", err)
	}
	return nil
}
