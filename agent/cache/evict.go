package cache

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/internal/errs"
)

// cacheEntry is a blob, together with its unpacked directory (binaries, plan and plan parts) if the blob is a
// bundle.
type cacheEntry struct {
	name     string
	size     int64
	lastUsed time.Time
}

// listEntries returns the cache's entries, least recently used first. The caller must hold evictMu.
func (c *Cache) listEntries() ([]cacheEntry, error) {
	byName := map[string]cacheEntry{}
	add := func(name string, size int64, used time.Time) {
		entry := byName[name]
		entry.name, entry.size = name, entry.size+size
		if used.After(entry.lastUsed) {
			entry.lastUsed = used
		}
		byName[name] = entry
	}
	blobs, err := os.ReadDir(filepath.Join(c.dir, "blobs"))
	if err != nil {
		return nil, err
	}
	for _, e := range blobs {
		if strings.HasSuffix(e.Name(), partSuffix) {
			continue
		}
		fi, err := e.Info()
		if err != nil {
			return nil, err
		}
		add(e.Name(), fi.Size(), lastUse(fi))
	}
	bundles, err := os.ReadDir(filepath.Join(c.dir, "bundles"))
	if err != nil {
		return nil, err
	}
	for _, e := range bundles {
		if strings.HasPrefix(e.Name(), unpackPrefix) {
			continue // still being unpacked; evict runs again when that finishes
		}
		fi, err := e.Info()
		if err != nil {
			return nil, err
		}
		// Measure each bundle only once. A bundle is immutable once it has its final name, and walking all bundles
		// would add milliseconds to every download.
		size, ok := c.sizes[e.Name()]
		if !ok {
			if size, err = dirSize(filepath.Join(c.dir, "bundles", e.Name())); err != nil {
				return nil, err
			}
			c.sizes[e.Name()] = size
		}
		add(e.Name(), size, fi.ModTime())
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b cacheEntry) int {
		return cmp.Or(a.lastUsed.Compare(b.lastUsed), cmp.Compare(a.name, b.name))
	}), nil
}

// dirSize returns the total size of the files under dir. If a file has n hard links, each link counts as 1/n of the
// file's size.
func dirSize(dir string) (n int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		fi, err := e.Info()
		if err != nil {
			return err
		}
		links := int64(1)
		if st, ok := fi.Sys().(*syscall.Stat_t); ok {
			links = max(1, int64(st.Nlink))
		}
		n += fi.Size() / links
		return nil
	})
	return n, err
}

// evict removes the least recently used entries until the cache is within its limit. If eviction fails, disk space
// is wasted, but the attempt that triggered it continues, because that attempt already has its blob.
func (c *Cache) evict() { c.shrinkTo(c.limit) }

// EvictUnused removes every unused entry. It is called when the disk is full.
func (c *Cache) EvictUnused() { c.shrinkTo(0) }

// EvictIfOverLimit is called when an entry may have become unused. It retries the eviction if the cache stayed over
// its limit because entries were in use.
func (c *Cache) EvictIfOverLimit() {
	if c.overLimit.Load() {
		c.evict()
	}
}

func (c *Cache) shrinkTo(limit int64) {
	c.evictMu.Lock()
	defer c.evictMu.Unlock()
	if err := c.shrink(limit); err != nil {
		c.log.Error("cache may exceed its size limit; the next download will retry the eviction", "err", errs.Wrap("evict from the cache", err))
	}
}

func (c *Cache) shrink(limit int64) error {
	items, err := c.listEntries()
	if err != nil {
		return err
	}
	var total int64
	for _, entry := range items {
		total += entry.size
	}
	inUse := c.inUse()
	var removeErr error
	for _, entry := range items {
		if total <= limit {
			break
		}
		if inUse[entry.name] {
			continue
		}
		removed, err := c.removeUnused(entry.name)
		if err != nil { // try to evict another entry instead
			removeErr = errors.Join(removeErr, err)
			continue
		}
		if removed {
			total -= entry.size
		}
	}
	c.overLimit.Store(total > c.limit)
	return removeErr
}

// removeUnused removes a blob and its unpacked directory unless they are in use, and reports whether it did.
//
// An attempt may have started since the caller checked inUse, so inUse is checked again under the digest's locks. An
// attempt that starts after this check waits for the locks, and then downloads the blob again. An attempt that held
// the locks earlier is safe too: either its bundle is in inUse, or it already has the blob open.
//
// If another goroutine holds one of the locks, the digest is in use and is skipped. Waiting for the lock could
// deadlock, because the caller may hold another digest's lock.
func (c *Cache) removeUnused(name string) (removed bool, err error) {
	for _, n := range []string{blobLock(name), bundleLock(name)} {
		l := c.mutexFor(n)
		if !l.TryLock() {
			return false, nil
		}
		defer l.Unlock()
	}
	if c.inUse()[name] {
		return false, nil
	}
	return true, c.remove(name)
}

// remove deletes a blob and its unpacked directory. It renames the directory first, so that an agent killed midway
// does not leave a partial bundle under the final name. A slice that has the blob open as an input can still read it
// through its descriptor.
func (c *Cache) remove(name string) error {
	trash := filepath.Join(c.dir, "bundles", unpackPrefix+name)
	// Leftovers from an earlier removal would make the rename fail.
	if err := statedisk.RemoveTree(trash); err != nil {
		return err
	}
	if err := statedisk.IgnoreNotExist(os.Rename(filepath.Join(c.dir, "bundles", name), trash)); err != nil {
		return err
	}
	delete(c.sizes, name)
	blob := filepath.Join(c.dir, "blobs", name)
	return errors.Join(statedisk.RemoveTree(trash), statedisk.IgnoreNotExist(os.Remove(blob)), statedisk.IgnoreNotExist(os.Remove(blob+partSuffix)))
}

// RemoveLeftovers removes the stale directories that New found, and stops early if ctx is done. They can hold
// more than a gigabyte, so the caller should do urgent work first.
func (c *Cache) RemoveLeftovers(ctx context.Context) {
	for _, dir := range c.leftovers {
		if ctx.Err() != nil {
			return // the next agent removes the rest
		}
		c.discard(dir)
	}
}

// discard removes an unused directory. A failure is only logged, because it merely wastes disk space.
func (c *Cache) discard(dir string) {
	if err := statedisk.RemoveTree(dir); err != nil {
		c.log.Error("failed to remove cache directory; will retry at the next start", "err", err)
	}
}
