package barn

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/retry"
)

// metaChecksumFile protects a snapshot's position and members. Raft has a checksum only for the content. Snapshots of
// release 0.4 lack the file.
const metaChecksumFile = "meta.crc"

func metaChecksum(m *raft.SnapshotMeta) []byte {
	position := fmt.Append(nil, m.Version, m.Index, m.Term, m.ConfigurationIndex, m.Size)
	var members []byte
	for _, s := range m.Configuration.Servers {
		members = fmt.Appendf(members, "%d %s %s\n", s.Suffrage, s.ID, s.Address)
	}
	return fmt.Appendf(nil, "%08x\n", checksumOf(position, members))
}

// List implements raft.SnapshotStore. It omits snapshots whose metadata is damaged.
func (s snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.SnapshotStore.List()
	all = slices.DeleteFunc(all, func(m *raft.SnapshotMeta) bool {
		checksum, err := os.ReadFile(filepath.Join(s.dir, m.ID, metaChecksumFile))
		if errors.Is(err, fs.ErrNotExist) {
			_, err = os.Stat(filepath.Join(s.dir, m.ID, snapshotState))
			return err != nil || !strings.HasPrefix(m.ID, fmt.Sprintf("%d-%d-", m.Term, m.Index))
		}
		return !bytes.Equal(checksum, metaChecksum(m))
	})
	if dirs, dirErr := os.ReadDir(s.dir); dirErr != nil || len(all) < min(len(dirs), snapshotsKept) {
		s.requestScrub()
	}
	return all, err
}

// removeUnlisted removes the snapshots that List omits, which Raft might keep for ever.
func (s snapshotStore) removeUnlisted() error {
	dirs, dirErr := os.ReadDir(s.dir) // first, so that a snapshot that is finished meanwhile is kept
	listed, err := s.List()
	if err := errors.Join(dirErr, err); err != nil {
		return err
	}
	for _, dir := range dirs {
		isListed := slices.ContainsFunc(listed, func(m *raft.SnapshotMeta) bool { return m.ID == dir.Name() })
		if !isListed && !strings.HasSuffix(dir.Name(), unfinishedSuffix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, dir.Name())))
		}
	}
	return err
}

func (s snapshotStore) requestScrub() {
	select {
	case s.scrub <- struct{}{}:
	default:
	}
}

// checkRebuildable reads the newest snapshot and the whole log after it, which must reach the given index.
func (b *Barn) checkRebuildable(applied uint64) error {
	snapshot, err := b.snaps.newest()
	if err != nil {
		return err
	}
	if snapshot != nil {
		_, content, err := b.snaps.SnapshotStore.Open(snapshot.ID) // verifies its checksum
		if err != nil {
			return fmt.Errorf("snapshot %s: %w", snapshot.ID, err)
		}
		defer content.Close()
	}
	_, err = b.verifyLog(applied)
	return err
}

const (
	scrubInterval = time.Hour
	scrubBackoff  = 10 * time.Second
)

// scrubLoop replaces a damaged snapshot or log with a new snapshot, while the state is still intact.
func (b *Barn) scrubLoop(ctx context.Context) {
	for {
		select {
		case <-time.After(scrubInterval):
		case <-b.snaps.scrub:
		case <-ctx.Done():
			return
		}
		if err := b.scrub(ctx); err != nil && !b.isClosed() {
			b.log.Warn("cannot replace the damaged snapshot or log yet", "err", err)
			b.snaps.requestScrub()
		}
		if retry.Sleep(ctx, b.scale.Apply(scrubBackoff)) != nil {
			return
		}
	}
}

func (b *Barn) scrub(ctx context.Context) error {
	damage := b.checkRebuildable(b.raft.AppliedIndex())
	if damage != nil { // Raft may have truncated the log meanwhile.
		damage = b.checkRebuildable(b.raft.AppliedIndex())
	}
	if damage == nil {
		return b.snaps.removeUnlisted()
	}
	b.log.Error("the snapshot or the log is damaged, and is replaced; check this node's disk", "err", damage)
	b.snaps.requestScrub()
	return b.takeSnapshot(ctx)
}

func (b *Barn) takeSnapshot(ctx context.Context) error { return await(ctx, b.raft.Snapshot()) }
