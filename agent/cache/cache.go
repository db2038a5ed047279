package cache

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/runink/runink/agent/hardware"
	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/iolock"
	"github.com/runink/runink/internal/node/nodecfg"
)

// FetchFunc writes the blob's bytes to w, starting at offset.
type FetchFunc func(ctx context.Context, digest string, offset int64, w io.Writer) error

// Cache stores blobs and unpacked bundles by digest, so that later slices of a run, and later runs of a bundle,
// download nothing. A blob gets its final name only after its digest has been verified. Interrupted downloads are
// resumed.
//
// When the cache exceeds its size limit, the least recently used entries are evicted. A bundle that a slice may be
// running from is never evicted (see evict.go).
type Cache struct {
	dir       string
	limit     int64
	engine    string
	log       *slog.Logger
	available func(path string) (int64, error) // returns how many bytes a download may write; availableAt except in tests

	// inUse returns the hex digests of the bundles that slices may be running from. An attempt's bundle is already
	// in this set when the attempt calls Cache.Bundle.
	inUse func() map[string]bool

	// leftovers are the directories that a killed agent had started to unpack or remove.
	leftovers []string

	mu    sync.Mutex
	locks map[string]*iolock.Mutex // blobLock and bundleLock of each digest

	engineCopies    sync.Map // the latest engineCopy of each built-in engine, by the engine's path
	connectorCopies sync.Map // the latest connectorCopy for each name in a bundle
	inherited       sync.Map // hex digests of the bundles that an earlier agent unpacked, until refreshEngines has seen them

	overLimit atomic.Bool      // the cache exceeds its limit because its entries are in use
	evictMu   sync.Mutex       // serializes evictions, which would otherwise remove each other's files
	sizes     map[string]int64 // sizes of unpacked bundles by hex digest; guarded by evictMu
}

const (
	cacheBytes = 4 << 30
	// maxBundle limits the unpacked size of a bundle.
	maxBundle = 1 << 30
	// unpackPrefix is the name prefix of a bundle directory that is being unpacked or removed.
	unpackPrefix = ".unpack-"
	// partSuffix ends the name of an unfinished download.
	partSuffix = ".part"
)

// New opens the cache in dir. engine is the built-in engine binary. inUse returns the hex digests of the bundles
// that must not be evicted. The cache calls inUse while holding its own locks.
func New(dir, engine string, inUse func() map[string]bool, log *slog.Logger) (*Cache, error) {
	for _, d := range []string{"blobs", "bundles"} {
		// Slices access bundles through bind mounts and run under their own uids. They need search permission on the
		// parent directories, but not read permission.
		if err := os.MkdirAll(filepath.Join(dir, d), 0o711); err != nil {
			return nil, err
		}
	}
	limit, err := cacheLimit(dir)
	if err != nil {
		return nil, err
	}
	c := &Cache{available: availableAt, dir: dir, limit: limit, engine: engine, inUse: inUse, log: log, locks: map[string]*iolock.Mutex{}, sizes: map[string]int64{}}
	bundles, err := os.ReadDir(filepath.Join(dir, "bundles"))
	if err != nil {
		return nil, err
	}
	for _, e := range bundles {
		if strings.HasPrefix(e.Name(), unpackPrefix) {
			c.leftovers = append(c.leftovers, filepath.Join(dir, "bundles", e.Name()))
		} else {
			c.inherited.Store(e.Name(), true)
		}
	}
	return c, nil
}

// DigestHex returns the hex digits of a digest, or Invalid if the digest is malformed.
func DigestHex(digest string) (string, error) {
	h, ok := strings.CutPrefix(digest, "sha256:")
	if b, err := hex.DecodeString(h); !ok || err != nil || len(b) != sha256.Size {
		return "", errs.E(errs.Invalid, "read digest", "%q is not sha256:<64 hex digits>", digest)
	}
	return h, nil
}

// Each hex digest has two locks: blobLock serializes downloads, and bundleLock serializes unpacking. Eviction holds
// both.
func blobLock(name string) string   { return name }
func bundleLock(name string) string { return "bundle " + name }

func (c *Cache) mutexFor(name string) *iolock.Mutex {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.locks[name]
	if l == nil {
		l = &iolock.Mutex{}
		c.locks[name] = l
	}
	return l
}

func (c *Cache) lock(name string) (unlock func()) {
	l := c.mutexFor(name)
	l.Lock()
	return l.Unlock
}

// Open opens a blob for reading, and downloads it first if necessary.
func (c *Cache) Open(ctx context.Context, digest string, fetch FetchFunc) (*os.File, error) {
	name, err := DigestHex(digest)
	if err != nil {
		return nil, err
	}
	defer c.lock(blobLock(name))()
	path := filepath.Join(c.dir, "blobs", name)
	f, err := os.Open(path)
	if err == nil {
		if err := touch(path); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return f, nil
	}
	if !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	if err := c.download(ctx, digest, path, fetch); err != nil {
		return nil, errs.Wrap("fetch blob "+digest, err)
	}
	return os.Open(path)
}

// touch records that a file was used by updating its access time. The modification time is preserved. Otherwise a
// slice that is reading the file as an input would conclude that the content had changed, and would fail. A missing
// file is not an error, because an unlinked file can still be read.
func touch(path string) error {
	return statedisk.IgnoreNotExist(os.Chtimes(path, time.Now(), time.Time{}))
}

// lastUse returns the time that touch recorded.
func lastUse(fi os.FileInfo) time.Time {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return fi.ModTime()
	}
	return time.Unix(st.Atim.Unix())
}

// download writes a blob to path by way of a partial file that survives interruptions. If the partial file turns out
// to be corrupt, for example after a power cut or a full disk, the blob is downloaded a second time.
func (c *Cache) download(ctx context.Context, digest, path string, fetch FetchFunc) error {
	err := c.downloadOnce(ctx, digest, path, fetch)
	if errors.Is(err, errs.Corrupt) {
		err = c.downloadOnce(AfterMismatch(ctx), digest, path, fetch)
	}
	if errors.Is(err, errs.Corrupt) {
		return errs.E(errs.Corrupt, "", "%w; with an S3 store, delete the object %s under the location that `runink cluster store` shows, and run again",
			err, strings.TrimPrefix(digest, "sha256:"))
	}
	if err != nil {
		return err
	}
	c.evict()
	return nil
}

type mismatchKey struct{}

// AfterMismatch marks the context of a download that repeats one with the wrong digest.
func AfterMismatch(ctx context.Context) context.Context {
	return context.WithValue(ctx, mismatchKey{}, true)
}

// IsAfterMismatch reports whether AfterMismatch has marked ctx.
func IsAfterMismatch(ctx context.Context) bool { return ctx.Value(mismatchKey{}) != nil }

// downloadOnce makes one download attempt. After a Corrupt error, the next attempt starts from the first byte.
func (c *Cache) downloadOnce(ctx context.Context, digest, path string, fetch FetchFunc) error {
	part, err := blobdir.Resume(path + partSuffix)
	if err != nil {
		return err
	}
	defer part.Close()
	offset := part.Size()
	if err := fetch(ctx, digest, offset, &reserveWriter{f: part, available: c.available, freeSpace: c.EvictUnused}); err != nil {
		if offset > 0 && errors.Is(err, errs.Invalid) { // the partial file is longer than the blob
			return errors.Join(errs.E(errs.Corrupt, "", "%w", err), os.Remove(part.Name()))
		}
		return err
	}
	err = part.Commit(digest, blobdir.Target{Path: path, Durability: blobdir.SyncFileAndDir})
	if mismatch, ok := errors.AsType[*blobdir.MismatchError](err); ok {
		return errs.E(errs.Corrupt, "", "the downloaded data has digest %s, so the stored copy is corrupt", mismatch.Got)
	}
	return err
}

// Bundle returns the directory of the unpacked bundle, for use in a bind mount.
func (c *Cache) Bundle(ctx context.Context, digest string, fetch FetchFunc) (dir string, err error) {
	name, err := DigestHex(digest)
	if err != nil {
		return "", err
	}
	dir = filepath.Join(c.dir, "bundles", name)
	if err := c.unpack(ctx, digest, dir, fetch); err != nil {
		return "", errs.Wrap("unpack bundle "+digest, err)
	}
	return dir, nil
}

func (c *Cache) unpack(ctx context.Context, digest, dir string, fetch FetchFunc) error {
	defer c.lock(bundleLock(filepath.Base(dir)))()
	if err := touchDir(dir); err == nil {
		return c.refreshEngines(dir)
	} else if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := c.Open(ctx, digest, fetch)
	if err != nil {
		return err
	}
	defer f.Close()
	return c.createDir(dir, func(tmp string) error {
		if err := untar(f, tmp, c.sharingConnectors(dir)); err != nil {
			return err
		}
		p, err := writePlanParts(tmp)
		if err != nil {
			return err
		}
		if err := c.addMain(tmp, dir, p); err != nil {
			return err
		}
		return addConnectors(tmp)
	})
}

// touchDir records that an unpacked entry was used.
func touchDir(dir string) error {
	now := time.Now()
	return os.Chtimes(dir, now, now)
}

// createDir makes a read-only directory appear with all the content that fill gives to a temporary one.
func (c *Cache) createDir(dir string, fill func(tmp string) error) error {
	tmp, err := os.MkdirTemp(filepath.Join(c.dir, "bundles"), unpackPrefix+"*")
	if err != nil {
		return err
	}
	defer c.discard(tmp)
	if err := fill(tmp); err != nil {
		return err
	}
	if err := os.Chmod(tmp, 0o555); err != nil {
		return err
	}
	// Without this sync, a power cut could persist the rename but lose the contents.
	if err := syncTree(tmp); err != nil {
		return err
	}
	if err := os.Rename(tmp, dir); err != nil {
		return err
	}
	if err := fsx.SyncDir(filepath.Dir(dir)); err != nil {
		return err
	}
	c.evict()
	return nil
}

// syncTree fsyncs every file and directory under dir.
func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}

// cacheLimit returns the size limit for a cache in dir. A cache in RAM gets a fraction of the memory that the node
// reserves for itself.
func cacheLimit(dir string) (int64, error) {
	if _, ok := statedisk.InRAM(dir); !ok {
		return cacheBytes, nil
	}
	mem, err := hardware.TotalMemory(os.DirFS("/"))
	return nodecfg.Reserve(mem) / 4, err
}
