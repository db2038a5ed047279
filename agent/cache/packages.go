package cache

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// AddPackages makes the Python packages with the given digest appear in an unpacked bundle, at plan.PackagesPath.
//
// The archive is unpacked once, into a cache entry of its own, and each bundle gets hard links to those files. The
// entry can therefore be evicted while slices use the packages.
func (c *Cache) AddPackages(ctx context.Context, bundle, digest string, fetch FetchFunc) error {
	if _, err := DigestHex(digest); err != nil {
		return err
	}
	name := plan.PackagesPath(digest)
	entry, target := filepath.Join(c.dir, "bundles", name), filepath.Join(bundle, name)
	defer c.lock(bundleLock(name))()
	if _, err := os.Stat(target); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	err := touchDir(entry)
	if errors.Is(err, os.ErrNotExist) {
		err = c.unpackPackages(ctx, digest, entry, fetch)
	}
	if err == nil {
		err = c.createDir(target, func(tmp string) error { return linkTree(entry, tmp) })
	}
	c.evictMu.Lock()
	defer c.evictMu.Unlock()
	delete(c.sizes, name) // The links have changed the shares of both.
	delete(c.sizes, filepath.Base(bundle))
	return errs.Wrap("unpack packages "+digest, err)
}

func (c *Cache) unpackPackages(ctx context.Context, digest, entry string, fetch FetchFunc) error {
	f, err := c.Open(ctx, digest, fetch)
	if err != nil {
		return err
	}
	defer f.Close()
	return c.createDir(entry, func(tmp string) error { return untar(f, tmp, writePackageEntry) })
}

// linkTree recreates the directories below from in the existing directory to, with hard links to their files.
func linkTree(from, to string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(name string, e fs.DirEntry, err error) error {
		target := filepath.Join(to, name)
		switch {
		case err != nil || name == ".":
			return err
		case e.IsDir():
			return errors.Join(os.Mkdir(target, 0o755), os.Chmod(target, 0o755)) // The umask may clear bits that the slice needs.
		}
		return os.Link(filepath.Join(from, name), target)
	})
}
