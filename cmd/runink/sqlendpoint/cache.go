package sqlendpoint

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/mapsx"
)

// unusedRetention bounds how long erased data stays on the endpoint's disk. Without credentials, the endpoint can learn
// of an erasure only through a query.
const unusedRetention = 15 * time.Minute

// cache keeps copies of tables' files. It grants no access: the API names the digests and the masks for each query, so after
// `runink forget` no query asks for the old files. A query gets hard links, so removing a copy never disturbs it.
//
// It is safe for concurrent use.
type cache struct {
	dir       string
	lock      *os.File
	limit     int64
	downloads *bounded.Slots

	mu     sync.Mutex
	tables map[tableKey]map[fileKey]*cachedFile
	added  int
}

type (
	tableKey struct{ herd, name string }
	fileKey  struct{ digest, masks string }

	cachedFile struct {
		table tableKey
		key   fileKey
		path  string
		size  int64
		used  time.Time
	}

	// wantedFile is a file at the place where a query expects it.
	wantedFile struct {
		fileKey
		path string
	}
)

const cachePrefix = "endpoint-"

// openCache creates a private directory in parent. It removes those of endpoints that have crashed.
func openCache(parent string, limit int64) (_ *cache, err error) {
	if parent, err = filepath.Abs(parent); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return nil, err
	}
	starting, err := lockDir(parent, 0)
	if err != nil {
		return nil, err
	}
	defer starting.Close()
	if err := removeAbandoned(parent); err != nil {
		return nil, err
	}
	c := &cache{limit: limit, downloads: bounded.NewSlots(0, 1), tables: map[tableKey]map[fileKey]*cachedFile{}}
	if c.dir, err = os.MkdirTemp(parent, cachePrefix); err != nil {
		return nil, err
	}
	c.lock, err = lockDir(c.dir, 0)
	return c, err
}

func lockDir(dir string, flags int) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|flags); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func removeAbandoned(parent string) error {
	entries, err := os.ReadDir(parent)
	for _, e := range entries {
		if isOwn, _ := filepath.Match(cachePrefix+"[0-9]*[0-9]", e.Name()); !isOwn {
			continue
		}
		dir := filepath.Join(parent, e.Name())
		if lock, lockErr := lockDir(dir, syscall.LOCK_NB); lockErr == nil {
			err = errors.Join(err, os.RemoveAll(dir), lock.Close())
		}
	}
	return err
}

func (c *cache) close() error { return errors.Join(os.RemoveAll(c.dir), c.lock.Close()) }

// retain removes a table's copies, with any masks, unless their digest is one of its current ones.
func (c *cache) retain(table tableKey, digests []string) (err error) {
	digests = slices.Sorted(slices.Values(digests))
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, f := range c.tables[table] {
		if _, isCurrent := slices.BinarySearch(digests, key.digest); !isCurrent {
			err = errors.Join(err, c.remove(f))
		}
	}
	return err
}

// link provides the files that the cache has, and returns the others.
func (c *cache) link(table tableKey, wanted []wantedFile) (missing []wantedFile) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, w := range wanted {
		// If somebody has cleaned the directory, the file is downloaded again.
		if f := c.tables[table][w.fileKey]; f != nil && os.Link(f.path, w.path) == nil {
			f.used = now
		} else {
			missing = append(missing, w)
		}
	}
	return missing
}

// add keeps a file that has been downloaded.
func (c *cache) add(table tableKey, w wantedFile) error {
	info, err := os.Stat(w.path)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if previous := c.tables[table][w.fileKey]; previous != nil {
		if err := c.remove(previous); err != nil {
			return err
		}
	}
	c.added++
	f := &cachedFile{table, w.fileKey, filepath.Join(c.dir, strconv.Itoa(c.added)), info.Size(), time.Now()}
	if err := os.Link(w.path, f.path); err != nil {
		return err
	}
	mapsx.Inner(c.tables, table)[f.key] = f
	return nil
}

// trim removes the files that have expired, and the least recently used ones beyond the limit.
func (c *cache) trim() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []*cachedFile
	for _, files := range c.tables {
		for _, f := range files {
			all = append(all, f)
		}
	}
	slices.SortFunc(all, func(a, b *cachedFile) int { return b.used.Compare(a.used) })
	var size int64
	for _, f := range all {
		if size += f.size; size > c.limit || time.Since(f.used) >= unusedRetention {
			err = errors.Join(err, c.remove(f))
		}
	}
	return err
}

func (c *cache) remove(f *cachedFile) error {
	if err := os.RemoveAll(f.path); err != nil {
		return err
	}
	if delete(c.tables[f.table], f.key); len(c.tables[f.table]) == 0 {
		delete(c.tables, f.table)
	}
	return nil
}
