package barn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// raft-wal verifies only its last append, so each stored entry has a checksum in its Extensions. Release 0.4 ignores that
// field, and its own entries have none. The result uses the memory of buf.
func entryChecksum(buf *checksumBuffer, l *raft.Log) []byte {
	binary.BigEndian.PutUint64(buf[:], l.Index)
	binary.BigEndian.PutUint64(buf[8:], l.Term)
	buf[16] = byte(l.Type)
	return binary.BigEndian.AppendUint32(buf[:0], checksumOf(buf[:], l.Data))
}

// checksumBuffer holds an entry's index, term and type.
type checksumBuffer [17]byte

// withChecksums copies the entries, because Raft shares them with other goroutines.
func (s *logStore) withChecksums(logs []*raft.Log) []*raft.Log {
	if s.meta.disk.PlainLog {
		return logs
	}
	copies := make([]struct {
		raft.Log
		buf checksumBuffer
	}, len(logs))
	out := make([]*raft.Log, len(logs))
	for i, l := range logs {
		c := &copies[i]
		c.Log = *l
		c.Extensions = entryChecksum(&c.buf, l)
		out[i] = &c.Log
	}
	return out
}

// readEntry reads an entry from the disk, and verifies it.
func (s *logStore) readEntry(index uint64, l *raft.Log) error {
	if err := catchDamage(func() error { return s.wal.GetLog(index, l) }); err != nil {
		return err
	}
	if l.Index != index || l.Extensions != nil && !bytes.Equal(l.Extensions, entryChecksum(new(checksumBuffer), l)) {
		return errors.New("wrong checksum")
	}
	l.Extensions = nil
	return nil
}

// readErrorKind tells damage from an error of the disk, which may pass, and may strike all replicas at once.
func readErrorKind(err error) errs.Kind {
	if errors.As(err, new(unix.Errno)) && !errs.IsAny(err, fs.ErrNotExist, unix.EINVAL) {
		return errs.Unavailable
	}
	return errs.Corrupt
}

// verifyLogMeta checks the structure of the file of logMeta, if it exists. Otherwise every write might panic.
func verifyLogMeta(dir string) error {
	path := filepath.Join(dir, metadb.FileName)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, ReadOnly: true, PreLoadFreelist: true})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		if err := verifyPages(tx, uint64(tx.Bucket([]byte(metadb.MetaBucket)).Root())); err != nil {
			return err
		}
		for _, bucket := range []string{metadb.MetaBucket, metadb.StableBucket} {
			if err := tx.Bucket([]byte(bucket)).ForEach(verifyLogMetaRecord); err != nil {
				return err
			}
		}
		return verifyFreeList(tx)
	})
}

func verifyLogMetaRecord(key, value []byte) error {
	if len(key) <= maxNameBytes {
		switch string(key) {
		case metadb.MetaKey: // raft-wal parses it
			return nil
		case currentTermKey, voteTermKey, voteCandidateKey:
			if len(value) <= maxKindBytes {
				return nil
			}
		}
	}
	return fmt.Errorf("%s has a damaged record", metadb.FileName)
}

// verifyLog reads the log after the newest snapshot, and returns the last entry. The log must reach the given index:
// damage can look like a torn append, and then hides all later entries.
func (b *Barn) verifyLog(applied uint64) (Entry, error) {
	snapshot, snapshotErr := b.snaps.newest()
	stored, logErr := b.store.LastIndex()
	if err := errors.Join(snapshotErr, logErr); err != nil {
		return Entry{}, err
	}
	var last Entry
	if snapshot != nil {
		last = Entry{Term: snapshot.Term, Index: snapshot.Index}
	}
	first := last.Index + 1
	if stored > 0 && stored == last.Index { // Raft always reads the last entry.
		first = stored
	}
	var entry raft.Log
	for index := first; index <= max(stored, applied); index++ {
		if err := b.store.readEntry(index, &entry); err != nil {
			return last, fmt.Errorf("log entry %d: %w", index, err)
		}
		last = Entry{Term: entry.Term, Index: index}
	}
	return last, nil
}

// verifyLastEntry reads the entry with which Raft starts, even if a snapshot covers it. After damage in compacted entries,
// the log ends before it begins, and can be neither read nor deleted.
func (s *logStore) verifyLastEntry() error {
	last, err := s.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	if err := s.readEntry(last, new(raft.Log)); err != nil {
		return fmt.Errorf("log entry %d: %w", last, err)
	}
	return nil
}

// verifyTerm stands in for a checksum, for which Raft's stable store has no place. A term that damage has raised a
// little is harmless.
func (s *logStore) verifyTerm(last Entry) error {
	term, termErr := s.GetUint64([]byte(currentTermKey))
	vote, voteErr := s.GetUint64([]byte(voteTermKey))
	if err := errors.Join(termErr, voteErr); err != nil {
		return err
	}
	if term < max(last.Term, vote) || term-last.Term > 1<<32 {
		return fmt.Errorf("the term is %d, but the last entry is from term %d, and the last vote from term %d", term, last.Term, vote)
	}
	return nil
}

// guardedLog is the log as Raft sees it.
type guardedLog struct {
	raft.LogStore
	b *Barn
}

// GetLog reports some entries as compacted, so that the leader sends the snapshot instead. It must never do so for an entry
// after the snapshot, because a follower adopts even an outdated snapshot's members.
func (g guardedLog) GetLog(index uint64, l *raft.Log) error {
	err := g.LogStore.GetLog(index, l)
	if err == nil && index > 1 || !g.b.started.Load() || errs.IsAny(err, raft.ErrLogNotFound, wal.ErrClosed) {
		return err
	}
	applied := index <= g.b.raft.AppliedIndex()
	snapshot, listErr := g.b.snaps.newest()
	switch {
	case applied && snapshot != nil && index <= snapshot.Index:
		// This includes an intact first entry: an empty replica must get this state, not what its release makes of the log.
		return raft.ErrLogNotFound
	case err == nil:
	case applied && g.b.raft.State() == raft.Leader:
		g.b.snaps.requestScrub()
	default: // Raft would panic, or reject all appends.
		g.b.health.fail(fmt.Errorf("%w: log entry %d: %w", ErrDamaged, index, errors.Join(err, listErr)))
	}
	return err
}
