package barn

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// Backup writes a backup of the state in this view to w. It does not block reads or writes.
func (v View) Backup(ctx context.Context, w io.Writer) error {
	if err := writeSnapshot(&ctxWriter{ctx, w}, v.s); err != nil {
		return errs.E(errs.Unavailable, "write backup", "%w", err)
	}
	return nil
}

// Restore replaces the state of the whole cluster with a backup, and keeps the current Raft membership. All writes
// since the backup are lost, and every watch fails with ErrCompacted. Restore must be called on the leader.
//
// If edit is not nil, it is called first to modify the backup. Its second argument is the current state, which does
// not change until the restore has finished. edit runs only on this replica, so unlike a handler it does not need to
// be deterministic.
//
// The command c is applied to the backup last, as if it followed the backup's final entry. The restore and its audit
// record are therefore atomic, and a retried request gets the stored response instead of causing a second restore.
// Like any command, c must be of a registered kind. If the request has parameters besides the backup, c.Request must
// be their digest.
//
// A restore ends the current Leadership and begins a new one, because code that runs on the leader still remembers
// the state from before the restore.
//
// Errors: errs.Corrupt, errs.Exhausted, or the error returned by edit or by the command, in which case nothing was changed;
// errs.Unavailable with *NotLeaderError; errs.Timeout with ErrUnknownOutcome.
func (b *Barn) Restore(ctx context.Context, r io.Reader, c Command, edit func(backup *Tx, current View) error) (Result, error) {
	const op = "restore"
	if !b.IsLeader() {
		return Result{}, b.leader.notLeader(op)
	}
	f, err := os.CreateTemp(b.dir, ".restore-*")
	if err != nil {
		return Result{}, errs.E(errs.Unavailable, op, "%w", err)
	}
	defer f.Close()
	if err := os.Remove(f.Name()); err != nil {
		return Result{}, errs.E(errs.Unavailable, op, "%w", err)
	}
	sum := sha256.New()
	sum.Write(c.Request)
	if _, err = io.Copy(io.MultiWriter(f, sum), &ctxReader{ctx, r}); err != nil {
		return Result{}, errs.E(errs.Unavailable, op, "receive backup: %w", err)
	}
	if c.RequestID != "" { // the digest covers the backup, so a different backup with the same ID is rejected
		c.Request = sum.Sum(nil)
	}
	if result, ok, err := b.replayRestore(&c); ok {
		return result, err
	}
	// Raft panics if it cannot restore a snapshot, so validate the whole backup first.
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return Result{}, errs.E(errs.Unavailable, op, "%w", err)
	}
	s, err := readSnapshot(f)
	if err != nil {
		return Result{}, errs.Wrap(op, err)
	}
	// Block proposals. From here on, a proposal is either applied to the restored state or rejected.
	b.restoreMu.Lock()
	defer b.restoreMu.Unlock()
	if result, ok, err := b.replayRestore(&c); ok { // another attempt may have finished while we waited for the lock
		return result, err
	}
	if !b.IsLeader() {
		return Result{}, b.leader.notLeader(op)
	}
	if err := b.alignStateVersion(s); err != nil {
		return Result{}, errs.Wrap(op, err)
	}
	if edit != nil {
		tx := &Tx{kv: s.kv, index: s.index + 1, time: c.Time}
		if err := edit(tx, View{b.fsm.published.Load()}); err != nil {
			return Result{}, errs.Wrap(op, err)
		}
		s.index++
	}
	result, err := b.fsm.applyDetached(s, &c)
	if err != nil {
		return Result{}, errs.Wrap(op, err)
	}
	if _, err = f.Seek(0, io.SeekStart); err == nil {
		err = f.Truncate(0)
	}
	if err == nil {
		err = writeSnapshot(f, s)
	}
	var size int64
	if err == nil {
		size, err = f.Seek(0, io.SeekCurrent)
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return Result{}, errs.E(errs.Unavailable, op, "%w", err)
	}
	// Verify leadership first, because Raft replaces this replica's state before it contacts the other replicas. If
	// this replica were a partitioned leader, it alone would have the restored state, and it would be unable to
	// follow the next leader.
	if err := b.VerifyLeader(ctx); err != nil {
		return Result{}, errs.Wrap(op, err)
	}
	if b.isClosed() {
		return Result{}, closedError(op)
	}
	if err := b.checkFreeSpace(&c); err != nil {
		return Result{}, errs.Wrap(op, err)
	}
	lastIndex := b.raft.LastIndex()
	marker := filepath.Join(b.dir, restoringFile)
	if err := fsx.WriteFileAtomic(marker, nil, 0o600); err != nil {
		return Result{}, errs.E(errs.Unavailable, op, "%w", err)
	}
	restored := make(chan error, 1)
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: s.index, Size: size}
	// Pass no timeout to Raft. The time spent on the restore itself would count towards the timeout, so after a long
	// restore Raft would stop waiting for the followers.
	go func() { restored <- b.raft.Restore(meta, bufio.NewReader(f), 0) }() // see await
	select {
	case err = <-restored:
	case <-b.health.failed:
		err = ErrClosed
		b.restoreStuck = b.fsm.published.Load().index <= lastIndex
	}
	b.leader.restart(ctx) // even after an error, because the state may already have been replaced
	if err != nil {
		return Result{}, unknownOutcomeError(op, err)
	}
	if err := os.Remove(marker); err != nil {
		b.log.Warn("cannot remove the restore marker; it will be removed at the next start", "err", err)
	}
	return result, nil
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
			b.fsm.ring.reset(0)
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

// replayRestore returns the stored response if the restore request c has already been processed.
func (b *Barn) replayRestore(c *Command) (result Result, ok bool, err error) {
	response, ok := replayResponse(&Tx{kv: b.fsm.published.Load().kv}, c)
	if !ok {
		return Result{}, false, nil
	}
	if response.Failure != nil {
		return Result{}, true, response.Failure.toError()
	}
	return Result{Index: response.Index, Data: response.Data, Replayed: true}, true, nil
}

// alignStateVersion raises a backup from an older release to the cluster's state version, because the state version
// must never decrease. It rejects a backup whose version is newer than the cluster's.
func (b *Barn) alignStateVersion(s *state) error {
	clusterVersion, backupVersion := versionOf(b.fsm.published.Load().kv), versionOf(s.kv)
	switch {
	case backupVersion.Version > clusterVersion.Version:
		return errs.E(errs.Conflict, "read backup", "the backup has state version %d, but the cluster has version %d", backupVersion.Version, clusterVersion.Version).
			WithHint("upgrade all control nodes to release %s or later first; `runink cluster status` shows the cluster's state version", backupVersion.Release)
	case backupVersion.Version < clusterVersion.Version:
		c, err := newRaiseCommand(clusterVersion.Version)
		if err == nil {
			_, err = b.fsm.applyDetached(s, &c)
		}
		return err
	}
	return nil
}

// applyDetached applies a command to s at the next log index of s. s must not be the published state.
func (f *fsm) applyDetached(s *state, c *Command) (Result, error) {
	data, err := c.encode()
	if err != nil {
		return Result{}, err
	}
	detached := &fsm{reg: f.reg, log: f.log, kv: s.kv, retention: computeRetention(s, f.retention.limits)}
	if _, ok := f.reg.lookup(c.Kind, c.Version); !ok {
		return Result{}, errs.E(errs.Unimplemented, "propose", "no handler for version %d", c.Version).WithField(c.Kind)
	}
	r, tx := detached.apply(&raft.Log{Index: s.index + 1, Data: data})
	detached.trim(tx)
	s.index++
	return r.res, r.err
}

// IsBackup reports whether r starts with the magic bytes of a backup from any release.
func IsBackup(r io.Reader) bool {
	head := make([]byte, len(snapshotMagic))
	_, err := io.ReadFull(r, head)
	return err == nil && string(head) == snapshotMagic
}

// ReadBackup returns the state stored in a backup, so that it can be inspected without a cluster.
//
// Errors: errs.Corrupt; errs.Unimplemented if the backup was written by a later release.
func ReadBackup(r io.Reader) (View, error) {
	s, err := readSnapshot(r)
	if err != nil {
		return View{}, err
	}
	return View{s}, nil
}

type ctxWriter struct {
	ctx context.Context
	w   io.Writer
}

func (w *ctxWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.w.Write(p)
}

type ctxReader struct {
	ctx context.Context
	r   io.Reader
}

func (r *ctxReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}
