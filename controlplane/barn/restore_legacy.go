package barn

import (
	"bufio"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// restoreAsSnapshot restores a backup in the only way that replicas without feature.AtomicRestore can follow. If this
// replica loses the leadership before a majority has the snapshot, it may never catch up, and must be replaced.
func (b *Barn) restoreAsSnapshot(ctx context.Context, index uint64, snapshot io.Reader, size int64) (err error) {
	const op = "install backup"
	// Verify leadership first, because Raft replaces this replica's state before it contacts the other replicas. If
	// this replica were a partitioned leader, it alone would have the restored state, and it would be unable to
	// follow the next leader.
	if err := b.VerifyLeader(ctx); err != nil {
		return err
	}
	if b.isClosed() {
		return closedError(op)
	}
	if err := b.requireFreeSpace(b.Reserve()); err != nil {
		return err
	}
	lastIndex := b.raft.LastIndex()
	marker := filepath.Join(b.dir, restoringFile)
	if err := fsx.WriteFileAtomic(marker, nil, 0o600); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	restored := make(chan error, 1)
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: index, Size: size}
	// Pass no timeout to Raft. The time spent on the restore itself would count towards the timeout, so after a long
	// restore Raft would stop waiting for the followers.
	go func() { restored <- b.raft.Restore(meta, bufio.NewReader(snapshot), 0) }() // see await
	select {
	case err = <-restored:
	case <-b.health.failed:
		err = ErrClosed
		b.restoreStuck = b.fsm.published.Load().index <= lastIndex
	}
	b.leader.restart(ctx) // even after an error, because the state may already have been replaced
	if err != nil {
		return unknownOutcomeError(op, err)
	}
	if err := os.Remove(marker); err != nil {
		b.log.Warn("cannot remove the restore marker; it will be removed at the next start", "err", err)
	}
	return nil
}

// stopRaft shuts Raft down. Raft panics if that happens while it waits for the tables to be restored, so stopRaft lets
// a restore finish. If the restore never will, because the replica has failed, stopRaft only silences Raft.
func (b *Barn) stopRaft() error {
	b.restoreMu.Lock()
	stuck := b.restoreStuck
	b.restoreMu.Unlock()
	if stuck {
		b.stop() // the disk's watchdog would reset hung
		b.wg.Wait()
		b.acks.hung.Store(true)
		return b.acks.Close()
	}
	return b.raft.Shutdown().Error()
}

// restoringFile is a marker file. It is created before this replica starts to restore a backup, and removed once a
// majority has the restored state.
const restoringFile = "restoring"

// undoRestore rolls back an interrupted restore. A restore is interrupted if the process exited before it wrote any
// log entry after the restore. In that case no other replica has confirmed the restore, so the next leader may still
// have the old state. Without the rollback, this replica would apply that leader's entries on top of the backup.
//
// After the rollback, the replica recovers from the older snapshot and the log, or from the other replicas. A sole
// voter needs no rollback, and keeps the restored backup.
func (b *Barn) undoRestore() error {
	const op = "roll back restore"
	marker := filepath.Join(b.dir, restoringFile)
	if _, err := os.Stat(marker); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	last, err := b.store.LastIndex()
	if err != nil {
		return errs.E(errs.Corrupt, op, "raft log: %w", err)
	}
	s, err := b.snaps.newest()
	if err != nil {
		return errs.E(errs.Corrupt, op, "list snapshots: %w", err)
	}
	if s != nil && s.Index > last && countVoters(s.Configuration) > 1 {
		b.log.Warn("rolling back an interrupted restore", "index", s.Index)
		if b.fsm.applied >= s.Index { // Reset the tables before removing the snapshot, which is the only sign that they hold the backup.
			if err := b.fsm.replace(&state{kv: newMap()}); err != nil {
				return errs.E(errs.Unavailable, op, "%w", err)
			}
		}
		if err := os.RemoveAll(filepath.Join(b.snaps.dir, s.ID)); err != nil {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	if err := os.Remove(marker); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	return nil
}

func countVoters(c raft.Configuration) (n int) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}
