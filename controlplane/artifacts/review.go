package artifacts

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/wake"
)

func (d *disk) requestReview() {
	wake.Up(d.newDamage)
}

// reviewLoop examines damaged blobs again, because the damage may have been transient or may have been repaired.
func (s *Store) reviewLoop(ctx context.Context) error {
	for {
		select {
		case <-s.disk.newDamage:
		case <-time.After(min(s.cfg.ScrubInterval, checkInterval)):
		case <-ctx.Done():
			return nil
		}
		digests, err := s.disk.listDamaged()
		if err != nil {
			s.log.Warn("failed to list the damaged blobs", "err", err)
		}
		for _, digest := range digests {
			if err := s.reviewBlob(ctx, digest); err != nil && ctx.Err() == nil {
				s.log.Warn("a blob is still damaged", "digest", digest, "err", err)
			}
		}
	}
}

func (s *Store) reviewBlob(ctx context.Context, digest string) error {
	if _, replaced, err := s.LocalSize(digest); err != nil {
		return err
	} else if replaced {
		return removeFile(s.disk.damagedPath(digest))
	}
	s.disk.sweepQueue.add(digest, s.TemporaryTTL()) // The sweep deletes the file if the blob is no longer registered.
	if err := s.disk.reinstate(ctx, digest); !errors.Is(err, errs.Corrupt) {
		return err
	}
	b, err := s.uploadBucket(ctx)
	if err != nil || b == nil {
		return err
	}
	if s.cfg.Barn.IsLeader() {
		return s.scrubObject(ctx, b, digest)
	}
	if err := s.readThroughLeader(ctx, digest); err != nil {
		return err
	}
	return removeFile(s.disk.damagedPath(digest))
}

// reinstate moves a quarantined file back if it is intact.
func (d *disk) reinstate(ctx context.Context, digest string) error {
	f, err := os.Open(d.damagedPath(digest))
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := d.sums.verify(digest, pacedReader{ctx, f}); err != nil {
		return err
	}
	if err := d.ensureDir(filepath.Dir(d.path(digest))); err != nil {
		return err
	}
	return os.Rename(f.Name(), d.path(digest))
}

// readThroughLeader makes the leader find the damage of an object, which it then reports and repairs.
func (s *Store) readThroughLeader(ctx context.Context, digest string) error {
	_, conn, err := s.cfg.Leader()
	if err != nil {
		return err
	}
	download, err := apiv1.NewArtifactServiceClient(conn).Download(ctx, &apiv1.DownloadBlobRequest{Digest: digest})
	for err == nil {
		_, err = download.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
