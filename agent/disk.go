package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
)

// The Raft log, artifacts, the cache and staging files share the node's state disk. Three rules prevent slices from
// filling it:
//   - A slice's file may not grow beyond the disk's size minus the reserve.
//   - Downloads stop before they reach the reserve.
//   - If all slices together reach the reserve, the slice that has written the most is killed.

// minKillBytes is how much a slice must have written before it can be blamed for a full disk.
const minKillBytes = 1 << 20

// maxWriteRate is an upper bound on how fast slices write, in bytes per second. It determines how soon the disk is
// checked again.
const maxWriteRate = 4 << 30

// watchDisk checks the disk until ctx is done. When the disk reaches its reserve, watchDisk first evicts unused
// cache entries. If that is not enough, it kills the slice that has written the most. stat is statedisk.Stat except
// in tests.
func (a *Agent) watchDisk(ctx context.Context, stat func(dir string) (statedisk.Space, error)) {
	dir := filepath.Join(a.cfg.Dir, "attempts")
	for {
		s, err := stat(dir)
		if s.InRAM {
			return
		}
		if err == nil && s.Available() <= 0 {
			a.cache.EvictUnused()
			s, err = stat(dir)
		}
		delay := 5 * time.Second
		switch {
		case err != nil:
			a.cfg.Log.Error("cannot check free space on the state disk", "err", err)
		case s.Available() > 0:
			delay = min(delay, time.Duration(float64(s.Available())/maxWriteRate*float64(time.Second)))
		default:
			// If the largest writer has already exited, its files are removed as soon as they are uploaded. While at
			// least half of the reserve is free, wait for that upload instead of killing another slice.
			t, n := a.largestWriter(dir, s.Free > statedisk.Reserve(s.Size)/2)
			if t == nil || t.exited() {
				delay = time.Second
				break
			}
			t.killForDiskUsage(ctx, n, s)
			delay = 0
		}
		if retry.Sleep(ctx, max(delay, 50*time.Millisecond)) != nil {
			return
		}
	}
}

// killForDiskUsage kills a slice whose files fill the disk, and waits for the files to be removed.
func (t *attempt) killForDiskUsage(ctx context.Context, written int64, s statedisk.Space) {
	reason := fmt.Sprintf("the node's disk is full: %d MiB are free and %d MiB must stay free; this slice has written the most (%d MiB)",
		s.Free>>20, statedisk.Reserve(s.Size)>>20, written>>20)
	t.log.Warn("killing slice", "why", reason)
	if err := t.recordMessage(&slicechan.Up{Fail: &slicechan.Fail{
		Kind: errs.Exhausted.String(), Message: reason,
		Hint: "free up space on the node's disk, or set disk= in @requires so that the slice is placed on a node with enough space",
	}}); err != nil {
		t.log.Warn("failed to record the failure reason", "err", err) // the record needs disk space too
	}
	err := t.a.retryKeeper(ctx, "kill", func() error { return t.a.cfg.Keeper.Kill(ctx, t.id, reason) })
	if err != nil && !errors.Is(err, errs.NotFound) {
		t.log.Error("failed to kill slice; will retry", "err", err)
		return
	}
	select {
	case <-t.done:
	case <-ctx.Done():
	case <-time.After(t.a.cfg.TimeScale.Apply(5 * time.Second)): // give up waiting and check the other slices
	}
}

// largestWriter returns the attempt that uses the most disk space, and its usage in bytes. Attempts whose slice has
// exited are skipped unless includeExited is set. Attempts that use less than minKillBytes are never returned.
func (a *Agent) largestWriter(dir string, includeExited bool) (*attempt, int64) {
	usage, err := diskUsage(dir)
	if err != nil {
		a.cfg.Log.Error("cannot measure the disk usage of slices", "err", err)
	}
	a.mu.Lock()
	attempts := maps.Clone(a.attempts)
	a.mu.Unlock()
	var largest *attempt
	var n int64 = minKillBytes - 1
	for name, size := range usage {
		id, err := url.PathUnescape(name)
		if t := attempts[id]; err == nil && t != nil && size > n && !t.finished() && (includeExited || !t.exited()) {
			largest, n = t, size
		}
	}
	return largest, n
}

// exited reports whether the slice has exited. Its outputs may not be stored yet.
func (t *attempt) exited() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rec.Exit != nil
}

// diskUsage returns the bytes used on disk by each attempt directory under dir. Scratch files are unlinked, so
// they are found through the open descriptors of the slices' processes.
func diskUsage(dir string) (map[string]int64, error) {
	dir, err := filepath.Abs(dir) // the links in /proc are absolute
	if err != nil {
		return nil, err
	}
	out, seen := map[string]int64{}, map[uint64]bool{}
	add := func(path string, fi os.FileInfo) {
		rel, err := filepath.Rel(dir, path)
		st, ok := fi.Sys().(*syscall.Stat_t)
		if err != nil || !filepath.IsLocal(rel) || !ok || seen[st.Ino] {
			return
		}
		seen[st.Ino] = true
		attempt, _, _ := strings.Cut(rel, string(filepath.Separator))
		out[attempt] += st.Blocks * 512
	}
	ignorable := func(err error) bool {
		return err == nil || errs.IsAny(err, fs.ErrNotExist, syscall.ESRCH)
	}
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			if ignorable(err) {
				err = nil
			}
			return err
		}
		fi, err := e.Info()
		if err == nil {
			add(path, fi)
		} else if ignorable(err) {
			err = nil
		}
		return err
	})
	processes, globErr := filepath.Glob("/proc/[0-9]*/fd")
	err = errors.Join(err, globErr)
	for _, p := range processes {
		fds, _ := os.ReadDir(p) // fails if the process has exited or belongs to another user; such a process is not one of our slices
		for _, e := range fds {
			fd := filepath.Join(p, e.Name())
			path, linkErr := os.Readlink(fd)
			if linkErr != nil || !strings.HasPrefix(path, dir+"/") {
				continue
			}
			if fi, statErr := os.Stat(fd); statErr == nil {
				add(path, fi)
			}
		}
	}
	return out, err
}
