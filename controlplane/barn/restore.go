package barn

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"

	"github.com/runink/runink/internal/errs"
)

// A restore is a sequence of ordinary log entries, so Raft makes it happen on all replicas or on none. The first entry
// begins it, the following ones stage the backup under internal keys, and the last one replaces the state with the
// staged backup. Each payload after the first starts with the index of the previous step.
//
// Any other command discards the staged backup. An interrupted restore therefore leaves nothing behind, and a restore
// cannot undo a change that the edit function of Barn.Restore has not seen, such as a revocation.
const (
	cmdRestoreBegin  = "barn.restore.begin"
	cmdRestoreChunk  = "barn.restore.chunk"
	cmdRestoreCommit = "barn.restore.commit"

	// restoreKey is written by every step, so its revision is the index of the latest. It is also the prefix of the
	// chunks, which are numbered from zero. Its value is their number.
	restoreKey       = internalPrefix + "restore/"
	restoreChunkSize = 512 << 10
	// restoreCopies counts the copies of a backup on a replica's disk: in the log, staged, and restored.
	restoreCopies = 3

	offsetKey = internalPrefix + "offset" // see state.offset
)

func encodeUint(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// uintAt returns the number that an internal key holds, or 0.
func uintAt(kv *keymap, key string) uint64 {
	if v, _ := kv.Get(key); len(v.Data) == 8 {
		return binary.BigEndian.Uint64(v.Data)
	}
	return 0
}

func chunkKey(n uint64) string { return restoreKey + string(encodeUint(n)) }

// proposeRestoreStep returns the index of the step. The caller must hold b.restoreMu.
func (b *Barn) proposeRestoreStep(ctx context.Context, kind string, payload []byte) (uint64, error) {
	c := Command{Kind: kind, Version: 1, Payload: payload}
	data, err := c.encode()
	if err != nil {
		return 0, err
	}
	r, err := b.propose(ctx, &c, data)
	if errors.Is(err, ErrUnknownOutcome) && kind != cmdRestoreCommit {
		// Only the last step changes what readers see, so the outcome of the restore is known.
		return 0, errs.E(errs.Unavailable, "stage backup", "a majority of the replicas did not confirm the restore").
			WithHint("try again; nothing was restored")
	}
	return r.Index, err
}

// restoreThroughLog completes the restore that began at index step, with a snapshot of the given size.
func (b *Barn) restoreThroughLog(ctx context.Context, step uint64, snapshot io.Reader, size int64) (err error) {
	if err := b.requireFreeSpace(b.Reserve() + restoreCopies*uint64(size)); err != nil {
		return err
	}
	for ; size > 0; size -= restoreChunkSize {
		payload := bytes.NewBuffer(encodeUint(step))
		if _, err := io.CopyN(payload, snapshot, min(size, restoreChunkSize)); err != nil {
			return errs.E(errs.Unavailable, "read backup", "%w", err)
		}
		if step, err = b.proposeRestoreStep(ctx, cmdRestoreChunk, payload.Bytes()); err != nil {
			return err
		}
	}
	// Wait even if the caller gives up, so that the current Leadership never writes to the restored state.
	_, err = b.proposeRestoreStep(context.WithoutCancel(ctx), cmdRestoreCommit, encodeUint(step))
	b.leader.restart(ctx)
	return err
}

func applyRestoreBegin(tx *Tx, _ Meta, _ []byte) ([]byte, error) {
	discardInterruptedRestore(tx)
	tx.put(restoreKey, encodeUint(0))
	return nil, nil
}

func applyRestoreChunk(tx *Tx, _ Meta, payload []byte) ([]byte, error) {
	chunk, err := continueRestore(tx, payload)
	if err != nil {
		return nil, err
	}
	n := uintAt(tx.kv, restoreKey)
	tx.put(chunkKey(n), bytes.Clone(chunk))
	tx.put(restoreKey, encodeUint(n+1))
	return nil, nil
}

func applyRestoreCommit(tx *Tx, _ Meta, payload []byte) ([]byte, error) {
	_, err := continueRestore(tx, payload)
	if err == nil {
		tx.restored, err = readSnapshot(&stagedBackup{kv: tx.kv})
	}
	return nil, err
}

// continueRestore checks that a step directly follows the previous one, and returns the rest of its payload.
func continueRestore(tx *Tx, payload []byte) ([]byte, error) {
	latest, begun := tx.kv.Get(restoreKey)
	rest, follows := bytes.CutPrefix(payload, encodeUint(latest.Rev))
	if !begun || !follows {
		return nil, errs.E(errs.Unavailable, "stage backup", "another change interrupted the restore").WithHint("try again; nothing was restored")
	}
	return rest, nil
}

// discardInterruptedRestore removes the staged backup, unless tx has just continued it.
func discardInterruptedRestore(tx *Tx) {
	if latest, begun := tx.kv.Get(restoreKey); !begun || latest.Rev == tx.index {
		return
	}
	for key, ok := restoreKey, true; ok; key, ok = firstKey(tx, key, restoreKey) {
		tx.remove(key)
	}
}

// stagedBackup reads the chunks one at a time, because those of a large backup are on disk.
type stagedBackup struct {
	kv     *keymap
	next   uint64
	unread []byte
}

func (s *stagedBackup) Read(p []byte) (int, error) {
	if len(s.unread) == 0 {
		chunk, ok := s.kv.Get(chunkKey(s.next))
		if !ok {
			return 0, io.EOF
		}
		s.next, s.unread = s.next+1, chunk.Data
	}
	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

// switchTo makes a backup the state at the entry that is being applied.
func (f *fsm) switchTo(backup *state) {
	index := max(f.applied+f.offset, View{backup}.Index()+1)
	backup.kv.Set(offsetKey, Value{Data: encodeUint(index - f.applied), Rev: index, Created: index})
	if err := f.replace(&state{kv: backup.kv, index: f.applied}); err != nil {
		f.fail(errs.Wrap("restore backup", err))
	}
}
