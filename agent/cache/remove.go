package cache

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// Digests lists the blobs that the cache has, even if only in part or only unpacked as a bundle.
func (c *Cache) Digests() (digests []string, _ error) {
	for _, dir := range []string{"blobs", "bundles"} {
		entries, err := os.ReadDir(filepath.Join(c.dir, dir))
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			digest := "sha256:" + strings.TrimSuffix(e.Name(), partSuffix)
			if _, err := DigestHex(digest); err == nil {
				digests = append(digests, digest)
			}
		}
	}
	slices.Sort(digests)
	return slices.Compact(digests), nil
}

// Remove deletes all that the cache has of the given blobs.
//
// Errors: Conflict if one of them is in use. The others are deleted.
func (c *Cache) Remove(digests []string) (inUse error) {
	c.evictMu.Lock()
	defer c.evictMu.Unlock()
	for _, digest := range digests {
		name, err := DigestHex(digest)
		if err != nil {
			return err
		}
		isRemoved, err := c.removeUnused(name)
		if err != nil {
			return err
		}
		if !isRemoved {
			inUse = errs.E(errs.Conflict, "remove from the cache", "%s is in use", digest)
		}
	}
	return inUse
}
