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
)

const notFound = codes.NotFound

// apiCode is the code of an answer of another control node.
func apiCode(err error) codes.Code { return status.Code(err) }

func removeOlder(path string, than time.Time) error {
	fi, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && fi.ModTime().After(than) {
		return nil
	}
	if err != nil {
		return err
	}
	return removeFile(path)
}

// removeFile removes a file if it is there.
func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// promise is size, and keeps the blob for a time if it is held.
func (d *disk) promise(digest string, keep time.Duration) (int64, bool, error) {
	if _, ok, err := d.size(digest); err != nil || !ok {
		return 0, false, err
	}
	d.doubts.keep(digest, keep)
	return d.size(digest) // it may have been removed in between
}

// doubtStrays finds the files that are not registered. What was there before this process may have been promised, and its
// age counts from the start of the process: the wall clock may have been set since the file was written.
func (s *Store) doubtStrays(v barn.View) error {
	keep := max(s.cfg.Grace-time.Since(s.disk.opened), s.PassingFor())
	return s.disk.list(func(digest string) error {
		if !registeredIn(v, digest) {
			s.disk.doubts.add(digest, keep)
		}
		return nil
	})
}

// often calls a sweep four times in PassingFor until ctx ends, and logs its errors.
func (s *Store) often(ctx context.Context, failure string, sweep func() error) error {
	tick := time.NewTicker(max(s.PassingFor()/4, 10*time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if err := sweep(); err != nil && ctx.Err() == nil {
			s.log.Warn(failure, "err", err)
		}
	}
}

// sweep removes the files whose time was over at now, unless they are registered or a backup holds them.
func (s *Store) sweep(ctx context.Context, now time.Time) error {
	s.expirePassed(now)
	due := s.disk.doubts.due(now)
	if len(due) == 0 {
		return nil
	}
	v, err := s.committed(ctx)
	if err != nil {
		return err
	}
	for _, digest := range due {
		err = errors.Join(err, s.settle(&s.disk.doubts, v, digest, now, func() error { return removeFile(s.disk.path(digest)) }))
	}
	return err
}

// settle ends the doubt about a blob whose time was over at now, by a state that is newer. It calls remove unless the
// blob is needed.
func (s *Store) settle(d *doubts, v barn.View, digest string, now time.Time, remove func() error) error {
	switch {
	case registeredIn(v, digest):
		return d.settle(digest, now, func() error { return nil })
	case s.holds.has(digest):
		return nil
	}
	return d.settle(digest, now, remove)
}

// committed returns a state with every entry that was committed before the call. An older state would not do: a replica that
// is cut off or behind would remove its copy of a blob that was adopted meanwhile.
func (s *Store) committed(ctx context.Context) (barn.View, error) {
	ctx, cancel := context.WithTimeout(ctx, s.scaled(PassingFor))
	defer cancel()
	if s.cfg.Barn.IsLeader() {
		return s.cfg.Barn.View(ctx, barn.Linearizable)
	}
	_, conn, err := s.cfg.Leader()
	if err != nil {
		return barn.View{}, err
	}
	newest, err := apiv1.NewArtifactServiceClient(conn).Committed(ctx, &apiv1.CommittedIndexRequest{})
	if err != nil && apiCode(err) != codes.Unimplemented { // A leader of an older release has no passing blobs.
		return barn.View{}, err
	}
	for {
		v, err := s.cfg.Barn.View(ctx, barn.Stale)
		if err != nil || v.Index() >= newest.GetIndex() {
			return v, err
		}
		select {
		case <-time.After(s.scaled(100 * time.Millisecond)):
		case <-ctx.Done():
			return v, errs.E(errs.Timeout, "sweep blobs", "this replica has applied entry %d, and the leader %d", v.Index(), newest.GetIndex())
		}
	}
}

// sweepPartial removes uploads that nobody continued since.
func (d *disk) sweepPartial(since time.Time) error {
	entries, err := os.ReadDir(filepath.Join(d.dir, "partial"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		d.mu.Lock()
		busy := d.writing[e.Name()] != nil
		d.mu.Unlock()
		if !busy {
			err = errors.Join(err, removeOlder(filepath.Join(d.dir, "partial", e.Name()), since))
		}
	}
	return err
}
