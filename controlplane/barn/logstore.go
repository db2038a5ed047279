package barn

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/iolock"
)

// logStore implements Raft's log store and stable store on top of raft-wal. If a write fails, logStore stops the
// replica instead of returning the error, because Raft would keep running after the error. logStore also tracks how
// long the current write has been running, so that the watchdog can detect a hung disk.
type logStore struct {
	wal         durableLog
	cache       logCache
	meta        *logMeta
	files       *logFiles
	segmentSize int
	health      *health
	writeMu     iolock.Mutex // serializes log changes, so that a full segment is rotated before the next change
	writeStart  atomic.Int64 // start of the current write, in nanoseconds since base; 0 if idle
	base        time.Time

	appends       int             // guarded by writeMu
	recentAppends [5]atomic.Int64 // a ring of durations
}

const logDir = "log"

// Raft's keys in the stable store.
const (
	currentTermKey   = "CurrentTerm"
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// durableLog is implemented by *wal.WAL. If the field had the type *wal.WAL, every importer of this package would
// have to compile the WAL's generic map.
type durableLog interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

var (
	_ raft.LogStore    = (*logStore)(nil)
	_ raft.StableStore = (*logStore)(nil)
)

func openLog(dir string, segmentSize int, disk *Disk, h *health, log hclog.Logger) (*logStore, error) {
	meta := &logMeta{disk: disk, health: h}
	files := newLogFiles(disk, h)
	var w *wal.WAL
	err := catchDamage(func() (err error) {
		if err := verifyLogMeta(dir); err != nil {
			return err
		}
		if err := repairTail(dir, meta, files, clampInt(segmentSize)); err != nil {
			return err
		}
		w, err = wal.Open(dir,
			wal.WithSegmentFiler(segment.NewFiler(dir, files)),
			wal.WithMetaStore(meta),
			wal.WithSegmentSize(clampInt(segmentSize)),
			wal.WithLogger(log),
		)
		return err
	})
	if err != nil {
		_ = meta.Close()
		if !h.ok() || readErrorKind(err) != errs.Corrupt {
			return nil, errs.E(errs.Unavailable, "open barn", "raft log in %s: %w", dir, err).WithHint("check the disk and its free space")
		}
		return nil, errs.E(errs.Corrupt, "open barn", "raft log in %s: %w", dir, err)
	}
	return &logStore{wal: w, meta: meta, files: files, segmentSize: segmentSize, health: h, base: time.Now()}, nil
}

// preallocated returns how many bytes the log can append without allocating a segment.
func (s *logStore) preallocated() int { return s.segmentSize - int(s.files.end.Load()) }

func (s *logStore) close() error {
	return s.wal.Close() // also closes meta
}

// trackWrite runs write and records its start time for the watchdog. It does not return if the write fails.
func (s *logStore) trackWrite(op string, write func() error) error {
	s.health.exitIfFailed()
	s.writeStart.Store(int64(time.Since(s.base)) | 1)
	err := write()
	s.writeStart.Store(0)
	if err == nil {
		s.health.exitIfFailed() // raft-wal may have logged a failure without returning it
		return nil
	}
	s.health.fail(fmt.Errorf("%s: %w", op, err))
	return err
}

// writeDuration returns how long the current write has been running, or 0 if there is none.
func (s *logStore) writeDuration() time.Duration {
	if t := s.writeStart.Load(); t != 0 {
		return time.Since(s.base) - time.Duration(t)
	}
	return 0
}

// appendTimes returns the durations of the recent appends. slowest includes a write that is still running.
func (s *logStore) appendTimes() (median, slowest time.Duration) {
	var times [len(s.recentAppends)]time.Duration
	for i := range times {
		times[i] = time.Duration(s.recentAppends[i].Load())
	}
	slices.Sort(times[:])
	return times[len(times)/2], max(times[len(times)-1], s.writeDuration())
}

func (s *logStore) FirstIndex() (uint64, error)          { return s.wal.FirstIndex() }
func (s *logStore) LastIndex() (uint64, error)           { return s.wal.LastIndex() }
func (s *logStore) StoreLog(l *raft.Log) error           { return s.StoreLogs([]*raft.Log{l}) }
func (s *logStore) Get(key []byte) ([]byte, error)       { return s.wal.Get(key) }
func (s *logStore) GetUint64(key []byte) (uint64, error) { return s.wal.GetUint64(key) }

func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	if s.cache.get(index, l) {
		return nil
	}
	return s.readEntry(index, l)
}

func (s *logStore) StoreLogs(logs []*raft.Log) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	began := time.Now()
	return s.trackWrite("append to log", func() error {
		if err := fault.Hit("barn.log.append"); err != nil {
			return err
		}
		if err := s.dropBeforeGap(logs); err != nil {
			return err
		}
		if err := s.wal.StoreLogs(s.withChecksums(logs)); err != nil {
			return err
		}
		s.cache.put(logs)
		s.recentAppends[s.appends%len(s.recentAppends)].Store(int64(time.Since(began)))
		s.appends++
		return nil
	})
}

// dropBeforeGap deletes the whole log if the new entries are not contiguous with it. A gap means that a snapshot has
// superseded the entire log, and raft-wal cannot store gaps.
//
// Raft can delete the log itself after it restores a snapshot, if the store implements raft.MonotonicLogStore.
// logStore deliberately does not implement that interface, because Raft 1.8.0 then also deletes a log that extends
// beyond the snapshot. That case arises when a leader believes that a slow follower is behind, and sends a snapshot
// after it has sent newer entries. The follower would lose entries that it has acknowledged, but still report their
// index in elections. It would panic when those entries are committed (see TestLateSnapshot).
func (s *logStore) dropBeforeGap(logs []*raft.Log) error {
	last, err := s.wal.LastIndex()
	if err != nil || last == 0 || len(logs) == 0 || logs[0].Index <= last+1 {
		return err
	}
	first, err := s.wal.FirstIndex()
	if err != nil {
		return err
	}
	s.cache.clear()
	return s.wal.DeleteRange(first, last)
}

func (s *logStore) DeleteRange(from, to uint64) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	return s.trackWrite("truncate log", func() error {
		if err := fault.Hit("barn.log.truncate"); err != nil {
			return err
		}
		s.cache.clear()
		return s.wal.DeleteRange(from, to)
	})
}

func (s *logStore) Set(key, val []byte) error {
	return s.trackWrite("store vote", func() error { return s.wal.Set(key, val) })
}

func (s *logStore) SetUint64(key []byte, val uint64) error {
	return s.trackWrite("store term", func() error { return s.wal.SetUint64(key, val) })
}
