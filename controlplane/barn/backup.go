package barn

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
)

// Backup writes a backup of the state in this view to w. It does not block reads or writes.
func (v View) Backup(ctx context.Context, w io.Writer) error {
	return errs.Classify(errs.Unavailable, "write backup", writeSnapshot(&ctxWriter{ctx, w}, v.s))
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
		if errors.Is(err, errs.Corrupt) {
			return Result{}, errs.Wrap(op, err)
		}
		return Result{}, errs.E(errs.Unavailable, op, "receive backup: %w", err)
	}
	if c.RequestID != "" { // the digest covers the backup, so a different backup with the same ID is rejected
		c.Request = sum.Sum(nil)
	}
	if result, ok, err := b.replayRestore(&c); ok {
		return result, err
	}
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
	begin, err := b.proposeRestoreStep(ctx, cmdRestoreBegin, nil)
	if err != nil {
		return Result{}, errs.Wrap(op, err)
	}
	if err := b.alignStateVersion(s); err != nil {
		return Result{}, errs.Wrap(op, err)
	}
	if edit != nil {
		tx := &Tx{kv: s.kv, index: View{s}.Index() + 1, time: c.Time}
		if err := edit(tx, View{b.fsm.published.Load()}); err != nil {
			return Result{}, errs.Wrap(op, err)
		}
		s.index = tx.index - s.offset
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
	if err := b.restoreThroughLog(ctx, begin, f, size); err != nil {
		return Result{}, errs.Wrap(op, err)
	}
	return result, nil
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
	f.mu.Lock() // A follower may be installing a snapshot.
	limits := f.retention.limits
	f.mu.Unlock()
	detached := &fsm{reg: f.reg, log: f.log, kv: s.kv, offset: s.offset, retention: computeRetention(s, limits)}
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
