package artifacts

import (
	"context"
	"errors"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/controlplane/barn"
)

// How often the background work runs that no event causes.
const (
	pullRetry  = 5 * time.Second
	checkEvery = 10 * time.Minute
)

// checkAtOnce is how many registered blobs are looked for on the disk every checkEvery.
const checkAtOnce = 4096

// Run keeps this node's copies equal to what is registered, until ctx ends: it pulls what it lacks and removes what was
// forgotten. With an S3 store it moves its copies there instead.
func (s *Store) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return s.often(ctx, "blob files not swept", func() error { return s.sweep(ctx, time.Now()) })
	})
	g.Go(func() error {
		for ctx.Err() == nil {
			if err := s.reconcile(ctx); !errors.Is(err, barn.ErrCompacted) && !errors.Is(err, errStoreChanged) {
				return err
			}
		}
		return nil
	})
	return g.Wait()
}

var errStoreChanged = errors.New("the store was changed")

// reconcile compares all files with all records once. Then it follows events until it has missed some, or the store is changed.
func (s *Store) reconcile(ctx context.Context) error {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	set, rev, err := ReadSetting(v)
	if err != nil {
		return err
	}
	setting, err := s.cfg.Barn.Watch(ctx, SettingKey, v.Cursor())
	if err != nil {
		return err
	}
	s.failures.reset(rev)
	if err := s.doubtStrays(v); err != nil {
		s.log.Warn("blob files not listed", "err", err)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if _, _, err := setting.Next(ctx); err != nil {
			return err
		}
		return errStoreChanged
	})
	f := &follower{Store: s, pulls: !set.writesObjects()}
	g.Go(func() error {
		v.Range(blobPrefix, func(key string, _ barn.Value) bool {
			f.fetch(ctx, strings.TrimPrefix(key, blobPrefix))
			return f.pulls && ctx.Err() == nil
		})
		return f.follow(ctx, v.Cursor())
	})
	if set.writesObjects() {
		g.Go(func() error { return s.drainOften(ctx) })
	}
	return g.Wait()
}

// follower acts on the changes of blobs' records, under one setting.
type follower struct {
	*Store
	pulls   bool   // this node is to have a copy of each blob
	checked string // the digest at which check goes on
}

// fetch pulls a blob that is registered still and is not here.
func (f *follower) fetch(ctx context.Context, digest string) {
	if !f.pulls || ctx.Err() != nil {
		return
	}
	_, held, err := f.Held(digest)
	if err == nil && !held {
		var registered bool
		if _, registered, err = f.lookup(ctx, digest); registered {
			err = f.pull(ctx, digest)
		}
	}
	if f.failures.note(digest, err); err != nil {
		f.log.Debug("blob not pulled yet", "digest", digest, "err", err)
	}
}

// follow applies events, and tries again what has failed.
func (f *follower) follow(ctx context.Context, from barn.Cursor) error {
	w, err := f.cfg.Barn.Watch(ctx, blobPrefix, from)
	if err != nil {
		return err
	}
	retryAt, checkAt := time.Now().Add(f.scaled(pullRetry)), time.Now().Add(f.scaled(checkEvery))
	for {
		wctx, cancel := context.WithDeadline(ctx, retryAt)
		evs, _, err := w.Next(wctx)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		for _, e := range evs {
			f.changed(ctx, e)
		}
		if time.Now().After(retryAt) {
			for _, digest := range f.failures.digests() {
				f.fetch(ctx, digest)
			}
			retryAt = time.Now().Add(f.scaled(pullRetry))
		}
		if time.Now().After(checkAt) {
			if err := f.check(ctx); err != nil {
				return err
			}
			checkAt = time.Now().Add(f.scaled(checkEvery))
		}
	}
}

func (f *follower) changed(ctx context.Context, e barn.Event) {
	digest := strings.TrimPrefix(e.Key, blobPrefix)
	f.adopted(digest)
	if !e.Deleted {
		f.fetch(ctx, digest)
		return
	}
	f.failures.note(digest, nil)
	f.disk.doubts.keep(digest, f.PassingFor())
	if f.cfg.Barn.IsLeader() {
		f.objects.keep(digest, f.PassingFor())
	}
}

// check looks for the files of the next registered blobs. It also removes uploads that nobody finished. An upload's age is
// its file's: if the clock was set meanwhile, it begins again.
func (f *follower) check(ctx context.Context) error {
	if err := f.disk.sweepPartial(time.Now().Add(-f.cfg.Grace)); err != nil {
		f.log.Warn("unfinished uploads not removed", "err", err)
	}
	v, err := f.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	from, n := blobPrefix+f.checked, 0
	f.checked = ""
	v.RangeFrom(from, blobsEnd, func(key string, _ barn.Value) bool {
		digest := strings.TrimPrefix(key, blobPrefix)
		if n++; n > checkAtOnce {
			f.checked = digest
			return false
		}
		f.fetch(ctx, digest)
		return true
	})
	return nil
}
