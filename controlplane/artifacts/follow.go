package artifacts

import (
	"context"
	"errors"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/controlplane/barn"
)

// Intervals of the background work that is not triggered by events.
const (
	pullRetryInterval = 5 * time.Second
	checkInterval     = 10 * time.Minute
)

// checkBatchSize is the number of registered blobs that are checked for a local file in each checkInterval.
const checkBatchSize = 4096

// Run keeps this node's files in sync with the registered blobs until ctx is cancelled. It pulls missing blobs and
// deletes unregistered ones. With an S3 store, it moves the local files to the store instead.
func (s *Store) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.scrubLoop(ctx) })
	g.Go(func() error { return s.reviewLoop(ctx) })
	g.Go(func() error {
		return s.sweepLoop(ctx, "failed to sweep blob files", func() error { return s.sweep(ctx, time.Now()) })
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

var errStoreChanged = errors.New("the blob store setting has changed")

// reconcile compares all files with all records once, and then follows watch events. It returns when the watch is
// compacted or the store setting changes.
func (s *Store) reconcile(ctx context.Context) error {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	set, rev, err := ReadSetting(v)
	if err != nil {
		return err
	}
	settingWatch, err := s.cfg.Barn.Watch(ctx, SettingKey, v.Cursor())
	if err != nil {
		return err
	}
	s.failures.reset(rev)
	if err := s.queueStrayFiles(v); err != nil {
		s.log.Warn("failed to list blob files", "err", err)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if _, _, err := settingWatch.Next(ctx); err != nil {
			return err
		}
		return errStoreChanged
	})
	f := &follower{Store: s, shouldPull: !set.writesObjects()}
	g.Go(func() error {
		v.Range(blobPrefix, func(key string, _ barn.Value) bool {
			f.fetch(ctx, strings.TrimPrefix(key, blobPrefix))
			return f.shouldPull && ctx.Err() == nil
		})
		return f.follow(ctx, v.Cursor())
	})
	if set.writesObjects() {
		g.Go(func() error { return s.drainLoop(ctx) })
	}
	return g.Wait()
}

// follower reacts to changes in blob records. A new follower is created whenever the store setting changes.
type follower struct {
	*Store
	shouldPull bool   // this node should have a copy of every blob
	nextCheck  string // digest at which the next check resumes
}

// fetch pulls a blob if it is still registered and this node does not have it.
func (f *follower) fetch(ctx context.Context, digest string) {
	if !f.shouldPull || ctx.Err() != nil {
		return
	}
	_, isLocal, err := f.LocalSize(digest)
	if err == nil && !isLocal {
		var registered bool
		if _, registered, err = f.lookup(ctx, digest); registered {
			err = f.pull(ctx, digest)
		}
	}
	f.failures.record(digest, err)
	if err != nil {
		f.log.Debug("failed to pull blob; will retry", "digest", digest, "err", err)
	}
}

// follow handles watch events, and periodically retries failed pulls.
func (f *follower) follow(ctx context.Context, from barn.Cursor) error {
	w, err := f.cfg.Barn.Watch(ctx, blobPrefix, from)
	if err != nil {
		return err
	}
	retryAt, checkAt := time.Now().Add(f.cfg.TimeScale.Apply(pullRetryInterval)), time.Now().Add(f.cfg.TimeScale.Apply(checkInterval))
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
			f.handleEvent(ctx, e)
		}
		if !time.Now().Before(retryAt) {
			for _, digest := range f.failures.digests() {
				f.fetch(ctx, digest)
			}
			retryAt = time.Now().Add(f.cfg.TimeScale.Apply(pullRetryInterval))
		}
		if time.Now().After(checkAt) {
			if err := f.check(ctx); err != nil {
				return err
			}
			checkAt = time.Now().Add(f.cfg.TimeScale.Apply(checkInterval))
		}
	}
}

func (f *follower) handleEvent(ctx context.Context, e barn.Event) {
	digest := strings.TrimPrefix(e.Key, blobPrefix)
	f.untrackTemporary(digest)
	if !e.Deleted {
		f.fetch(ctx, digest)
		return
	}
	f.failures.record(digest, nil)
	f.disk.sweepQueue.keep(digest, f.TemporaryTTL())
	if f.cfg.Barn.DiskHealth().IsLow() { // A concurrent upload finds all copies in place, so it is quick to register.
		f.disk.sweepQueue.shorten(digest, f.TemporaryTTL())
	}
	if f.cfg.Barn.IsLeader() {
		f.objectQueue.keep(digest, f.TemporaryTTL())
	}
}

// check pulls any missing files for the next batch of registered blobs. It also deletes abandoned uploads. The age
// of an upload is based on its file's modification time, so a change of the wall clock can force an upload to start
// over.
func (f *follower) check(ctx context.Context) error {
	if err := f.disk.sweepPartial(time.Now().Add(-f.cfg.Grace)); err != nil {
		f.log.Warn("failed to remove abandoned uploads", "err", err)
	}
	v, err := f.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	from, n := blobPrefix+f.nextCheck, 0
	f.nextCheck = ""
	v.RangeFrom(from, blobsEnd, func(key string, _ barn.Value) bool {
		digest := strings.TrimPrefix(key, blobPrefix)
		if n++; n > checkBatchSize {
			f.nextCheck = digest
			return false
		}
		f.fetch(ctx, digest)
		return true
	})
	return nil
}
