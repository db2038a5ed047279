package artifacts

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/bucket"
)

// requestsAtOnce is how many objects a node deletes or moves at the same time.
const requestsAtOnce = 8

// SweepObjects, which the leader runs until ctx ends with its leadership, deletes the objects that are not registered.
//
// The leader grants every upload and sees every blob that is forgotten, so it knows which objects to look at. It finds
// what earlier leaders left by listing the folder: a page at each sweep at first, and then one every checkEvery.
func (s *Store) SweepObjects(ctx context.Context) error {
	began := time.Now()
	listAt, after, listedAll := began, "", false
	return s.often(ctx, "objects not swept", func() error {
		if time.Since(began) < s.PassingFor() { // What the leader before has granted may be about to be adopted.
			return nil
		}
		v, err := s.cfg.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		b, set, err := s.Bucket(v)
		if err != nil {
			return err
		}
		if b == nil || set.Inherited {
			s.objects.clear()
			after, listedAll = "", false
			return nil
		}
		if err := s.sweepObjects(ctx, b, time.Now()); err != nil || listedAll && time.Now().Before(listAt) {
			return err
		}
		next, err := s.doubtStrayObjects(ctx, b, after)
		if err == nil {
			after, listedAll, listAt = next, listedAll || next == "", time.Now().Add(s.scaled(checkEvery))
		}
		return err
	})
}

// doubtStrayObjects finds the objects that are not registered on the page after a name, and returns where to go on.
func (s *Store) doubtStrayObjects(ctx context.Context, b *bucket.Bucket, after string) (next string, err error) {
	names, more, err := b.List(ctx, after)
	if err != nil {
		return "", err
	}
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return "", err
	}
	for _, name := range names {
		if digest := "sha256:" + name; digestForm.MatchString(digest) && !registeredIn(v, digest) {
			s.objects.add(digest, s.cfg.Grace)
		}
	}
	if more {
		next = names[len(names)-1]
	}
	return next, nil
}

// sweepObjects is sweep for the S3 store.
func (s *Store) sweepObjects(ctx context.Context, b *bucket.Bucket, now time.Time) error {
	due := s.objects.due(now)
	if len(due) == 0 {
		return nil
	}
	// An upload of equal content waits for a deletion, and a leader that was paused must not act on what it knew before.
	ctx, cancel := context.WithTimeout(ctx, s.scaled(PassingFor)/4)
	defer cancel()
	v, err := s.cfg.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	var g errgroup.Group
	g.SetLimit(requestsAtOnce)
	for _, digest := range due {
		g.Go(func() error {
			return s.settle(&s.objects, v, digest, now, func() error { return b.Delete(ctx, hexOf(digest)) })
		})
	}
	return g.Wait()
}
