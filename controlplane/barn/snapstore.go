package barn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// snapshotStore wraps Raft's file snapshot store. List verifies the metadata, a failed snapshot leaves no files behind
// (see snapshotSink), and Open replaces the index in the snapshot's header with the index in Raft's metadata.
//
// The two indexes can differ. For example, Raft may record content written at index 98 as index 100, if entries 99
// and 100 are of a type that the FSM never sees. A backup taken at index 98 may become index 5,000 when an operator
// restores it. raft.FSM.Restore does not receive Raft's index. If the FSM used the original index, then after a
// restart it would reapply entries that the restore had undone. It would also accept watch cursors from the
// discarded history.
type snapshotStore struct {
	raft.SnapshotStore
	dir  string // directory that contains the snapshots
	free func() (uint64, error)
	size *atomic.Uint64 // size of the newest snapshot

	scrub chan struct{} // wakes scrubLoop
}

// File names used by Raft's file snapshot store.
const (
	snapshotsDir     = "snapshots"
	unfinishedSuffix = ".tmp"
	snapshotState    = "state.bin"
	snapshotMeta     = "meta.json"
)

// openSnapshots opens the snapshot store in a replica's directory. It removes any partial snapshot left by a crash,
// because Raft ignores such snapshots and never removes them.
func openSnapshots(dir string, disk *Disk, log hclog.Logger) (snapshotStore, error) {
	s := snapshotStore{dir: filepath.Join(dir, snapshotsDir), size: &atomic.Uint64{}, scrub: make(chan struct{}, 1)}
	s.free = func() (uint64, error) {
		free, _, err := disk.free(dir)
		return free, err
	}
	if err := s.removeUnfinished("*"); err != nil {
		return s, err
	}
	var err error
	if s.SnapshotStore, err = raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, log); err != nil {
		return s, err
	}
	meta, err := s.newest()
	if err == nil && meta != nil {
		s.size.Store(uint64(meta.Size))
	}
	return s, err
}

// removeUnfinished removes the unfinished snapshots whose names match a glob pattern.
func (s snapshotStore) removeUnfinished(pattern string) error {
	dirs, err := filepath.Glob(filepath.Join(s.dir, pattern+unfinishedSuffix))
	for _, d := range dirs {
		err = errors.Join(err, os.RemoveAll(d))
	}
	return err
}

// nextSize estimates the size of the next snapshot, allowing for 25% growth.
func (s snapshotStore) nextSize() uint64 { return s.size.Load() / 4 * 5 }

// Create implements raft.SnapshotStore. If it fails, Raft retries later.
func (s snapshotStore) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, configIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	const op = "begin snapshot"
	free, err := s.free()
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	if need := s.nextSize(); free < need {
		return nil, errs.E(errs.Exhausted, op, "the disk has %d MiB free, but a snapshot needs %d MiB", free>>20, need>>20)
	}
	sink, err := s.SnapshotStore.Create(v, index, term, c, configIndex, t)
	if err != nil {
		return nil, errors.Join(err, s.removeUnfinished(fmt.Sprintf("%d-%d-*", term, index)))
	}
	n := &snapshotSink{SnapshotSink: sink, size: s.size, dir: filepath.Join(s.dir, sink.ID()+unfinishedSuffix)}
	n.meta = raft.SnapshotMeta{Version: v, Index: index, Term: term, Configuration: c, ConfigurationIndex: configIndex}
	if n.state, err = os.OpenFile(filepath.Join(n.dir, snapshotState), os.O_WRONLY, 0); err != nil {
		return nil, errors.Join(errs.E(errs.Unavailable, op, "%w", err), sink.Cancel(), os.RemoveAll(n.dir))
	}
	return n, nil
}

// snapshotSink removes the files of a failed snapshot. When the disk is full, Raft's own sink leaves the directory
// and an open file behind, and they keep occupying disk space (hashicorp/raft issue 714).
type snapshotSink struct {
	raft.SnapshotSink
	dir    string
	state  *os.File // second handle on the file that Raft writes, used to truncate it while Raft has it open
	meta   raft.SnapshotMeta
	size   *atomic.Uint64
	closed bool
}

// Write implements io.Writer.
func (s *snapshotSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	s.meta.Size += int64(n)
	return n, err
}

// Close implements raft.SnapshotSink. It is idempotent.
func (s *snapshotSink) Close() error {
	if s.closed {
		return nil
	}
	if err := fsx.WriteFileAtomic(filepath.Join(s.dir, metaChecksumFile), metaChecksum(&s.meta), 0o600); err != nil {
		return errors.Join(err, s.Cancel())
	}
	s.closed = true
	if err := s.SnapshotSink.Close(); err != nil {
		return errors.Join(err, s.remove())
	}
	s.size.Store(uint64(s.meta.Size))
	return s.state.Close()
}

// Cancel implements raft.SnapshotSink. It does nothing after Close.
func (s *snapshotSink) Cancel() error {
	if s.closed {
		return nil
	}
	s.closed = true
	// Truncate the file first, so that Raft has enough space to flush and close it.
	return errors.Join(s.state.Truncate(0), s.SnapshotSink.Cancel(), s.remove())
}

func (s *snapshotSink) remove() error {
	return errors.Join(s.state.Truncate(0), s.state.Close(), os.RemoveAll(s.dir))
}

// Open implements raft.SnapshotStore. It overwrites the index in the header, which does not change the size of the
// stream.
func (s snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, rc, err := s.SnapshotStore.Open(id)
	if err != nil {
		s.requestScrub()
		return nil, nil, err
	}
	head := make([]byte, snapshotHeader)
	n, err := io.ReadFull(rc, head)
	if err != nil && n == 0 && err != io.EOF {
		rc.Close()
		return nil, nil, err
	}
	if n == snapshotHeader {
		binary.BigEndian.PutUint64(head[len(snapshotMagic)+1:], meta.Index)
	}
	return meta, &readCloser{io.MultiReader(bytes.NewReader(head[:n]), rc), rc}, nil
}

type readCloser struct {
	io.Reader
	io.Closer
}

// newest returns the newest snapshot, or nil if there is none.
func (s snapshotStore) newest() (*raft.SnapshotMeta, error) {
	all, err := s.List()
	if err != nil || len(all) == 0 {
		return nil, err
	}
	return all[0], nil
}
