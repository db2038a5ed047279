package barn

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
)

// restoringFile is a marker that a disk may still have. Below state version 5, a replica restored a backup as a Raft
// snapshot. It created the marker first, and removed it once a majority had the restored state.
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
	return errs.Classify(errs.Unavailable, op, os.Remove(marker))
}
