package artifacts

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Purge deletes this node's files of the given blobs without a grace period, and on the leader also their objects in the
// S3 store. It skips the blobs that have been registered again.
//
// Errors: Conflict if a backup is holding one of the blobs.
func (s *Store) Purge(ctx context.Context, digests []string) error {
	v, err := s.committedView(ctx)
	if err != nil {
		return err
	}
	b, setting, err := s.Bucket(v)
	if err != nil {
		return err
	}
	hasObjects := b != nil && !setting.Inherited && s.cfg.Barn.IsLeader()
	var g errgroup.Group
	g.SetLimit(maxConcurrentRequests)
	for _, digest := range digests {
		if registeredIn(v, digest) {
			continue
		}
		g.Go(func() error {
			if s.holds.has(digest) {
				return errs.E(errs.Conflict, "delete blob", "a backup is still copying %s", digest)
			}
			err := s.disk.sweepQueue.resolveNow(digest, func() error { return s.disk.remove(digest) })
			if hasObjects {
				err = errors.Join(err, s.objectQueue.resolveNow(digest, func() error { return b.Delete(ctx, hexOf(digest)) }))
			}
			return err
		})
	}
	return g.Wait()
}

// resolveNow is like resolve, whatever the blob's deadline is.
func (d *sweepQueue) resolveNow(digest string, fn func() error) error {
	d.keep(digest, 0) // waits for a sweep
	d.shorten(digest, 0)
	isCalled := false
	err := d.resolve(digest, time.Now(), func() error {
		isCalled = true
		return fn()
	})
	if !isCalled {
		return errs.E(errs.Conflict, "delete blob", "%s is in use", digest)
	}
	return err
}

// EraseUnused unregisters the given blobs without the grace period, unless they are referenced or were registered after
// the log index upto. It is for command handlers.
func EraseUnused(tx *barn.Tx, digests []string, upto uint64) error {
	for _, digest := range digests {
		if !IsUnused(tx, digest, upto) {
			continue
		}
		if err := remove(tx, digest); err != nil {
			return err
		}
	}
	return nil
}

// Keep registers a blob of the current state for a herd in a backup that is being restored, and reports whether the blob exists.
func Keep(backup *barn.Tx, current barn.Reader, digest, herd string) (bool, error) {
	b, exists, err := Lookup(current, digest)
	if err != nil || !exists {
		return false, err
	}
	kept, err := addOwner(backup, digest, b.Size, herd)
	if err != nil {
		return false, err
	}
	kept.Time, kept.Temporary = b.Time, false
	return true, put(backup, kept)
}
