package barn

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/wake"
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
func (s snapshotStore) List() (intact []*raft.SnapshotMeta, _ error) {
	intact, damaged, err := s.classify()
	if len(damaged) > 0 {
		s.requestScrub()
	}
	return intact, err
}

// classify returns the intact snapshots, newest first, and the directories of the others. Raft's own list would also omit
// a snapshot after a passing error of the disk.
func (s snapshotStore) classify() (intact []*raft.SnapshotMeta, damaged []string, _ error) {
	entries, err := os.ReadDir(s.dir)
	for _, entry := range entries {
		dir := filepath.Join(s.dir, entry.Name())
		if !entry.IsDir() || strings.HasSuffix(dir, unfinishedSuffix) {
			continue
		}
		switch m, err := readMeta(dir); {
		case err == nil:
			intact = append(intact, m)
		case readErrorKind(err) == errs.Corrupt:
			damaged = append(damaged, dir)
		default:
			return nil, nil, err
		}
	}
	slices.SortFunc(intact, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return intact, damaged, err
}

func readMeta(dir string) (*raft.SnapshotMeta, error) {
	data, err := os.ReadFile(filepath.Join(dir, snapshotMeta))
	if err != nil {
		return nil, err
	}
	m := new(raft.SnapshotMeta)
	if err := json.Unmarshal(data, m); err != nil {
		return nil, err
	}
	if m.ID != filepath.Base(dir) || !strings.HasPrefix(m.ID, fmt.Sprintf("%d-%d-", m.Term, m.Index)) {
		return nil, errors.New("wrong name")
	}
	checksum, err := os.ReadFile(filepath.Join(dir, metaChecksumFile))
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	} else if err == nil && !bytes.Equal(checksum, metaChecksum(m)) {
		return nil, errors.New("wrong checksum")
	}
	return m, err
}

// removeUnlisted removes the snapshots that List omits, which Raft might keep for ever.
func (s snapshotStore) removeUnlisted() error {
	_, damaged, err := s.classify()
	for _, dir := range damaged {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}

func (s snapshotStore) requestScrub() {
	wake.Up(s.scrub)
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
	b.noteRepair(damage.Error())
	b.snaps.requestScrub()
	return b.takeSnapshot(ctx)
}

func (b *Barn) takeSnapshot(ctx context.Context) error { return await(ctx, b.raft.Snapshot()) }

// EnsureSnapshot returns when a snapshot on disk has everything that this replica has applied.
func (b *Barn) EnsureSnapshot(ctx context.Context) error {
	if err := b.takeSnapshot(ctx); !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	return nil
}
