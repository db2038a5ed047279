package barn

import (
	"errors"
	"fmt"
	"io"
	"math"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/diskspace"
	"github.com/runink/runink/internal/fault"
)

// Disk abstracts the storage underneath Barn's files. The zero value uses the operating system. Tests substitute
// disks that lose unsynced writes, fail or hang.
type Disk struct {
	// LogFiles stores the segments of the Raft log. If nil, they are files under Config.Dir.
	LogFiles types.VFS
	// BeforeSync, if not nil, is called before each fsync. Its argument is "log" (a segment), "log-meta" (the
	// segment list, and Raft's term and vote) or "tables". If it returns an error, the fsync fails with that error
	// and none of the affected writes are durable. It may block to simulate a hung disk.
	BeforeSync func(file string) error
	// Free returns the free and total bytes of the file system that contains dir. If nil, statfs(2) is used.
	Free func(dir string) (free, total uint64, err error)
	// PlainLog omits the checksums of log entries. It is the baseline for measuring their cost.
	PlainLog bool
}

const (
	fileLog     = "log"
	fileLogMeta = "log-meta"
	fileTables  = "tables"
)

func (d *Disk) sync(file string) error {
	if d.BeforeSync == nil {
		return nil
	}
	return d.BeforeSync(file)
}

func (d *Disk) free(dir string) (free, total uint64, err error) {
	if d.Free != nil {
		return d.Free(dir)
	}
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, fmt.Errorf("statfs %s: %w", dir, err)
	}
	return diskspace.Free(&st), st.Blocks * uint64(st.Bsize), nil
}

// removeLogFiles removes the segments that do not move with the log's directory.
func (d *Disk) removeLogFiles() error {
	if d.LogFiles == nil {
		return nil
	}
	names, err := d.LogFiles.ListDir(logDir)
	for _, name := range names {
		err = errors.Join(err, d.LogFiles.Delete(logDir, name))
	}
	return err
}

// logFiles wraps the log's files so that every write or sync error is reported to health, regardless of how raft-wal
// handles it. raft-wal only logs the errors that occur while it starts a new segment.
type logFiles struct {
	types.VFS
	end    atomic.Int64 // offset of the latest write in the last segment
	disk   *Disk
	health *health
}

func newLogFiles(d *Disk, h *health) *logFiles {
	v := d.LogFiles
	if v == nil {
		v = fs.New()
	}
	return &logFiles{VFS: v, disk: d, health: h}
}

func (l *logFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := l.VFS.Create(dir, name, size)
	if err != nil {
		return nil, l.health.report(fmt.Errorf("create log segment: %w", err))
	}
	return &logFile{WritableFile: f, fs: l, size: int64(size)}, nil
}

func (l *logFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := l.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err // not fatal: raft-wal creates the file if it is missing
	}
	return &logFile{WritableFile: f, fs: l}, nil
}

type logFile struct {
	types.WritableFile
	fs     *logFiles
	size   int64 // size of a newly created, append-only segment; 0 if unknown
	zeroed int64 // offset up to which the blocks have been written
}

func (f *logFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.WritableFile.WriteAt(p, off)
	if err != nil && (err != io.EOF || n < len(p)) {
		return n, f.fs.health.report(fmt.Errorf("write log: %w", err))
	}
	f.fs.end.Store(off + int64(n))
	f.zeroAhead(off + int64(n))
	return n, err
}

// zeroStep is the number of bytes that zeroAhead writes at a time.
const zeroStep = 256 << 10

var zeros [zeroStep]byte

// zeroAhead writes zeros after the end of the log to make syncs faster. The space is already allocated, but the
// first write to an allocated block still changes the file's metadata. The following sync then has to wait for the
// file system's journal, and that wait is a quarter of the sync's duration. With zeroAhead, only about one sync in a
// thousand waits for the journal: the sync that flushes the zeros.
func (f *logFile) zeroAhead(end int64) {
	if end <= f.zeroed || end >= f.size {
		return
	}
	f.zeroed = min(end+zeroStep, f.size)
	if _, err := f.WritableFile.WriteAt(zeros[:f.zeroed-end], end); err != nil {
		f.size = 0 // stop trying; the log is correct without the zeros
	}
}

func (f *logFile) Sync() error {
	err := fault.Hit("barn.log.sync")
	if err == nil {
		err = f.fs.disk.sync(fileLog)
	}
	if err == nil {
		err = f.WritableFile.Sync()
	}
	if err != nil {
		return f.fs.health.report(fmt.Errorf("sync log: %w", err))
	}
	return nil
}

// logMeta stores the log's segment list and Raft's term and vote in a small bbolt file.
type logMeta struct {
	metadb.BoltMetaDB
	disk   *Disk
	health *health
}

func (m *logMeta) Load(dir string) (types.PersistentState, error) {
	if err := m.disk.sync(fileLogMeta); err != nil {
		return types.PersistentState{}, err
	}
	return m.BoltMetaDB.Load(dir)
}

func (m *logMeta) CommitState(s types.PersistentState) error {
	return m.commit(func() error { return m.BoltMetaDB.CommitState(s) })
}

func (m *logMeta) SetStable(key, value []byte) error {
	return m.commit(func() error { return m.BoltMetaDB.SetStable(key, value) })
}

func (m *logMeta) commit(write func() error) error {
	err := fault.Hit("barn.log.meta")
	if err == nil {
		err = m.disk.sync(fileLogMeta)
	}
	if err == nil {
		err = write()
	}
	if err != nil {
		return m.health.report(fmt.Errorf("write log metadata: %w", err))
	}
	return nil
}

// clampInt limits a segment size to the 32 bits in which raft-wal stores it.
func clampInt(n int) int { return min(n, math.MaxInt32) }
