package barn

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
)

// Checksums miss damaged memory, damage from before they were added, and handlers that are not deterministic. So cmdHash
// makes each replica hash its state at that entry, in the background. Followers report the result with their heartbeats.
// cmdRebuild then names the replicas that must discard their state.
const (
	cmdHash    = "barn.hash"
	cmdRebuild = "barn.rebuild"
)

// stateHash is the hash of the state at one log index.
type stateHash struct {
	Index uint64 `json:"index"`
	Sum   uint32 `json:"sum"`
}

// hashResult is a replica's latest hash.
type hashResult struct {
	stateHash
	finished time.Time
	took     time.Duration
}

// hashState leaves out stored responses and the text of audit records, because releases word their errors differently. A
// change of the result needs a new version of cmdHash.
func hashState(ctx context.Context, s *state) (stateHash, error) {
	const chunk = 64 << 10
	var sum uint32
	var buf []byte
	add := func(key string, v Value) bool {
		switch {
		case strings.HasPrefix(key, requestPrefix), strings.HasPrefix(key, orderPrefix):
			return true
		case strings.HasPrefix(key, auditPrefix):
			v.Data = nil
		}
		buf = binary.AppendUvarint(binary.AppendUvarint(buf, uint64(len(key))), uint64(len(v.Data)))
		buf = appendValue(append(buf, key...), v)
		if len(buf) < chunk {
			return true
		}
		sum, buf = crc32.Update(sum, checksumTable, buf), buf[:0]
		return ctx.Err() == nil
	}
	s.kv.Scan(add)
	return stateHash{s.index, crc32.Update(sum, checksumTable, buf)}, ctx.Err()
}

func applyHash(tx *Tx, _ Meta, _ []byte) ([]byte, error) {
	tx.hashWanted = true
	return nil, nil
}

// applyRebuild is given the wrong hashes by replica ID. An ID alone would strike again when the log is replayed.
func applyRebuild(tx *Tx, wrong map[string]stateHash) error {
	tx.Audit(map[string]string{"replicas": strings.Join(slices.Sorted(maps.Keys(wrong)), ",")})
	tx.wrongHashes = wrong
	return nil
}

// sendLatest replaces the value that waits in a channel of capacity 1, which must have no other sender.
func sendLatest[T any](c chan T, value T) {
	select {
	case <-c:
	default:
	}
	c <- value
}

// hashLoop does this replica's part of the comparisons, until ctx is cancelled.
func (b *Barn) hashLoop(ctx context.Context) {
	for b.health.cause.Load() == nil { // A later hash would tell the leader that the rebuild is over.
		select {
		case s := <-b.fsm.toHash:
			began := time.Now()
			hash, err := hashState(ctx, s)
			if err != nil {
				return // cancelled
			}
			b.hash.Store(&hashResult{hash, time.Now(), time.Since(began)})
		case wrong := <-b.fsm.wrongHashes:
			b.handleWrongHashes(ctx, wrong)
		case <-ctx.Done():
			return
		}
	}
}

func (b *Barn) handleWrongHashes(ctx context.Context, wrong map[string]stateHash) {
	hash, isNamed := wrong[b.id]
	if !isNamed { // An older snapshot and the log after it might lead to the same difference again.
		if err := b.takeSnapshot(ctx); err != nil {
			b.log.Warn("cannot take a snapshot for the replicas that are rebuilt", "err", err)
		}
	} else if hash == b.hash.Load().stateHash && b.rebuild.Load() == nil {
		reason := errs.E(errs.Corrupt, "", "the state at log entry %d differs from that of the other control nodes", hash.Index)
		b.health.fail(errors.Join(fmt.Errorf("%w: %w", ErrDamaged, reason), b.saveRebuild(rebuildOfAll(reason))))
	}
}

func (f *fsm) notifyHashLoop(tx *Tx) {
	if tx.hashWanted {
		f.hashIndex.Store(f.applied)
		sendLatest(f.toHash, &state{kv: f.kv.Copy(), index: f.applied})
	}
	for id, hash := range tx.wrongHashes {
		f.wrongIndex.Store(id, hash.Index)
	}
	if tx.wrongHashes != nil {
		sendLatest(f.wrongHashes, tx.wrongHashes)
	}
}

// awaitsRebuild reports whether a replica was ordered to rebuild itself, and has computed no hash since.
func (f *fsm) awaitsRebuild(id string, latest stateHash) bool {
	index, ordered := f.wrongIndex.Load(id)
	return ordered && latest.Index <= index.(uint64)
}
