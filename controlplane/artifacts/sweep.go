package artifacts

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

const notFound = codes.NotFound

// apiCode returns the gRPC status code of an error from another control node.
func apiCode(err error) codes.Code { return status.Code(err) }

func removeIfOlder(path string, cutoff time.Time) error {
	fi, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && fi.ModTime().After(cutoff) {
		return nil
	}
	if err != nil {
		return err
	}
	return removeFile(path)
}

// removeFile removes a file if it exists.
func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// remove deletes all that this node has of a blob.
func (d *disk) remove(digest string) error {
	d.sums.forget(digest)
	return errors.Join(removeFile(d.path(digest)), removeFile(d.damagedPath(digest)))
}

// promise returns the size of a local blob, like size. If the blob exists, promise also protects it from deletion
// for the given duration.
func (d *disk) promise(digest string, duration time.Duration) (int64, bool, error) {
	if _, ok, err := d.size(digest); err != nil || !ok {
		return 0, false, err
	}
	d.sweepQueue.keep(digest, duration)
	return d.size(digest) // check again, because a sweep may have just deleted the file
}

// queueStrayFiles queues the unregistered files for a sweep. The files are deleted only after the grace period,
// because a previous process may have promised another node to keep them (see Store.PinLocalCopy). The period is
// measured from the start of this process. A file's modification time cannot be used, because the wall clock may
// have changed since the file was written.
func (s *Store) queueStrayFiles(v barn.View) error {
	keepFor := max(s.cfg.Grace-time.Since(s.disk.opened), s.TemporaryTTL())
	return s.disk.list(func(digest string) error {
		if !registeredIn(v, digest) {
			s.disk.sweepQueue.add(digest, keepFor)
		}
		return nil
	})
}

// sweepLoop calls sweep four times per TemporaryTTL until ctx is cancelled, and logs its errors.
func (s *Store) sweepLoop(ctx context.Context, failureMessage string, sweep func() error) error {
	tick := time.NewTicker(max(s.TemporaryTTL()/4, 10*time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if err := sweep(); err != nil && ctx.Err() == nil {
			s.log.Warn(failureMessage, "err", err)
		}
	}
}

// sweep deletes the queued files that are due at now, unless they are registered or a backup is holding them.
func (s *Store) sweep(ctx context.Context, now time.Time) error {
	s.expireTemporary(now)
	due := s.disk.sweepQueue.due(now)
	if len(due) == 0 {
		return nil
	}
	v, err := s.committedView(ctx)
	if err != nil {
		return err
	}
	for _, digest := range due {
		err = errors.Join(err, s.resolveDue(&s.disk.sweepQueue, v, digest, now, func() error { return s.disk.remove(digest) }))
	}
	return err
}

// resolveDue decides what to do with a queued blob whose deadline has passed. It calls remove unless the blob is
// registered or held. The view v must have been taken after the time now.
func (s *Store) resolveDue(d *sweepQueue, v barn.View, digest string, now time.Time, remove func() error) error {
	switch {
	case registeredIn(v, digest):
		return d.resolve(digest, now, func() error { return nil })
	case s.holds.has(digest):
		return nil
	}
	return d.resolve(digest, now, remove)
}

// committedView returns a view that includes every entry committed before the call. A stale view is not sufficient
// for a sweep. A partitioned or lagging replica might not know that a temporary blob has been adopted, and would
// delete its copy.
func (s *Store) committedView(ctx context.Context) (barn.View, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeScale.Apply(TemporaryTTL))
	defer cancel()
	if s.cfg.Barn.IsLeader() {
		return s.cfg.Barn.View(ctx, barn.Linearizable)
	}
	_, conn, err := s.cfg.Leader()
	if err != nil {
		return barn.View{}, err
	}
	newest, err := apiv1.NewArtifactServiceClient(conn).Committed(ctx, &apiv1.CommittedIndexRequest{})
	if err != nil {
		return barn.View{}, err
	}
	for {
		v, err := s.cfg.Barn.View(ctx, barn.Stale)
		if err != nil || v.Index() >= newest.GetIndex() {
			return v, err
		}
		if retry.Sleep(ctx, s.cfg.TimeScale.Apply(100*time.Millisecond)) != nil {
			return v, errs.E(errs.Timeout, "sweep blobs", "this replica is at log index %d, but the leader is at %d", v.Index(), newest.GetIndex())
		}
	}
}

// sweepPartial deletes the unfinished uploads that have not been written to since the given time.
func (d *disk) sweepPartial(since time.Time) error {
	entries, err := os.ReadDir(filepath.Join(d.dir, "partial"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		d.mu.Lock()
		busy := d.writeLocks[e.Name()] != nil
		d.mu.Unlock()
		if !busy {
			err = errors.Join(err, removeIfOlder(filepath.Join(d.dir, "partial", e.Name()), since))
		}
	}
	return err
}
