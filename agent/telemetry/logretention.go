package telemetry

import (
	"cmp"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/runink/runink/agent/statedisk"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/slice/keeper"
)

// logRetention keeps the total size of finished slices' logs within a limit. It scans the disk once on first use,
// and then measures each directory once, when its slice is forgotten. Rescanning all directories each time would
// cost more than running a short slice.
type logRetention struct {
	mu       sync.Mutex
	loaded   bool
	known    map[string]bool
	dirs     []retainedLog // in eviction order
	bytes    int64
	maxBytes atomic.Int64 // set by the control plane; 0 means logBytes
}

// setLimit sets the size limit, which takes effect when the next slice finishes. 0 means logBytes.
func (s *logRetention) setLimit(bytes int64) { s.maxBytes.Store(bytes) }

func (s *logRetention) limit() int64 { return cmp.Or(s.maxBytes.Load(), logBytes) }

// dirOverhead is added to the size of each log directory. Without it, slices that print nothing could exhaust the
// disk's inodes.
const dirOverhead = 16 << 10

type retainedLog struct {
	path    string
	bytes   int64
	modTime time.Time // latest modification time of its files
}

// put adds the log directory of a slice that is being forgotten, and removes the oldest directories beyond the
// limit. It is idempotent. An error means that the directory was not added. Problems with other directories are only
// logged.
func (s *logRetention) put(ls *Logs, path string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.loaded {
		if err := s.load(ls); err != nil {
			return err
		}
	}
	if err := s.add(path); err != nil {
		return err
	}
	for range len(s.dirs) {
		if s.bytes <= s.limit() {
			break
		}
		old := s.dirs[0]
		s.dirs = s.dirs[1:]
		if err := statedisk.RemoveTree(old.path); err != nil {
			ls.cfg.Log.Error("failed to remove logs of a finished slice; will retry", "err", err)
			s.dirs = append(s.dirs, old)
			continue
		}
		ls.forwarder.forget(old.path)
		s.bytes -= old.bytes
		delete(s.known, old.path)
	}
	return nil
}

// load scans the logs that previous agents left behind, except for those of slices that are still running.
func (s *logRetention) load(ls *Logs) error {
	s.known, s.dirs, s.bytes = map[string]bool{}, nil, 0
	root := filepath.Join(ls.cfg.Dir, "logs")
	entries, err := os.ReadDir(root)
	if err != nil {
		return err
	}
	for _, e := range entries {
		// Skip the log if its attempt's directory exists. That directory is created before the log directory, and is
		// removed before put is called. The check therefore also covers an attempt that is just starting.
		_, err := os.Lstat(filepath.Join(ls.cfg.Dir, "attempts", e.Name()))
		if err == nil {
			continue
		}
		if !errors.Is(err, os.ErrNotExist) {
			return err
		}
		if err := s.add(filepath.Join(root, e.Name())); err != nil {
			ls.cfg.Log.Error("cannot measure logs of a finished slice; they will not count toward the size limit", "err", err)
		}
	}
	slices.SortFunc(s.dirs, func(x, y retainedLog) int { return cmp.Or(x.modTime.Compare(y.modTime), cmp.Compare(x.path, y.path)) })
	s.loaded = true
	return nil
}

func (s *logRetention) add(path string) error {
	if s.known[path] {
		return nil
	}
	files, err := os.ReadDir(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil // nothing to track
	}
	if err != nil {
		return err
	}
	d := retainedLog{path: path, bytes: dirOverhead}
	for _, f := range files {
		fi, err := f.Info()
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		d.bytes += fi.Size()
		if fi.ModTime().After(d.modTime) {
			d.modTime = fi.ModTime()
		}
	}
	s.known[path] = true
	s.dirs = append(s.dirs, d)
	s.bytes += d.bytes
	return nil
}

// logBytes is the default limit on the total size of finished slices' logs on this node. The control plane can
// override it. The oldest logs are removed first.
const logBytes = 256 << 20

// Retained lists the attempts that have ended and whose logs the node still has.
func (ls *Logs) Retained() (keys []*apiv1.SliceKey, _ error) {
	entries, err := os.ReadDir(filepath.Join(ls.cfg.Dir, "logs"))
	for _, e := range entries {
		id, err := url.PathUnescape(e.Name())
		if err != nil || ls.cfg.Attempts.Find(id) != nil {
			continue
		}
		if run, slice, epoch, err := keeper.ParseKey(id); err == nil {
			keys = append(keys, &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch})
		}
	}
	return keys, statedisk.IgnoreNotExist(err)
}

// Remove deletes logs that Retained has listed.
func (ls *Logs) Remove(keys []*apiv1.SliceKey) error {
	s := &ls.retention
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range keys {
		dir := ls.logDir(keeper.Key(k.Run, k.Slice, k.Epoch))
		s.loaded = false // The next put measures what remains.
		if err := statedisk.RemoveTree(dir); err != nil {
			return err
		}
		ls.forwarder.forget(dir)
	}
	return nil
}
