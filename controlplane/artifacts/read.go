package artifacts

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

func isNotFound(err error) bool { return errs.KindOf(err) == errs.NotFound }

// find looks for a blob by calling inBucket for the S3 store and onNodes for the control nodes, and returns the
// first result that is not NotFound.
func (s *Store) find(ctx context.Context, digest string, inBucket func(*bucket.Bucket) error, onNodes func() error) error {
	b, err := s.uploadBucket(ctx)
	if err != nil {
		return err
	}
	if b != nil {
		if err := inBucket(b); !isNotFound(err) {
			return err
		}
	}
	nodesErr := onNodes()
	if !isNotFound(nodesErr) {
		return nodesErr
	}
	// Check once more before returning NotFound, because that error makes a run fail. The blob may have been moved
	// during the search, possibly to a store that this replica did not know about yet.
	v, err := s.committedView(ctx)
	if err != nil {
		return errs.E(errs.Unavailable, "read blob", "no control node has a copy, and the store setting cannot be confirmed with the leader: %s", err.Error()).WithHint("try again")
	}
	if b, _, err = s.Bucket(v); err != nil || b == nil {
		return cmp.Or(err, nodesErr)
	}
	if err = inBucket(b); isNotFound(err) && registeredIn(v, digest) {
		return errors.Join(err, s.disk.markDamaged(digest))
	}
	return err
}

// Read streams a blob starting at offset, and returns its total size. If local is true, it reads only this node's
// own copy.
//
// Errors: NotFound if neither a control node nor the S3 store has a copy; Unavailable if an unreachable node or
// store may have one; Corrupt for a corrupt object, which the reader may also return.
func (s *Store) Read(ctx context.Context, digest string, offset int64, local bool) (io.ReadCloser, int64, error) {
	r, size, err := s.openCopy(ctx, digest, offset, local)
	f, isFile := r.(*fileReader)
	if !isFile {
		return r, size, err
	}
	return &failoverReader{ReadCloser: f, reopen: func(cause error) (io.ReadCloser, error) {
		if err := s.quarantineIfDamaged(digest, f.file, cause); !isNotFound(err) {
			return nil, err
		}
		other, _, err := s.openCopy(ctx, digest, f.offset, local)
		return other, err
	}}, size, nil
}

// failoverReader continues with another copy if the first one turns out to be damaged.
type failoverReader struct {
	io.ReadCloser
	reopen func(cause error) (io.ReadCloser, error) // nil after the failover
}

func (r *failoverReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	if err == nil || r.reopen == nil {
		return n, err
	}
	other, err := r.reopen(err)
	if err != nil {
		return 0, err
	}
	defer r.ReadCloser.Close()
	*r = failoverReader{ReadCloser: other}
	return other.Read(p)
}

func (s *Store) openCopy(ctx context.Context, digest string, offset int64, local bool) (r io.ReadCloser, size int64, err error) {
	file := func(local bool) error {
		f, err := s.openFile(ctx, digest, offset, local)
		if err == nil {
			r = f
			size = f.sums.size
		}
		return err
	}
	if err = file(true); local || !isNotFound(err) {
		return r, size, err
	}
	err = s.find(ctx, digest, func(b *bucket.Bucket) (err error) {
		r, size, err = s.readObject(ctx, b, digest, offset)
		return err
	}, func() error { return file(false) })
	return r, size, err
}

// File is like Read, but returns a file. It verifies all of it first, because the caller's reads are not checked. An object
// in the S3 store is copied to an unlinked temporary file.
func (s *Store) File(ctx context.Context, digest string) (*os.File, int64, error) {
	return s.fileVerifiedSince(ctx, digest, time.Now())
}

// PreviewFile is like File, for a caller that reads a few rows and stores nothing. So that previews do not saturate the
// disk, it relies on a recent verification of a file above largeFileSize.
func (s *Store) PreviewFile(ctx context.Context, digest string) (*os.File, int64, error) {
	return s.fileVerifiedSince(ctx, digest, time.Now().Add(-reverifyAfter))
}

func (s *Store) fileVerifiedSince(ctx context.Context, digest string, since time.Time) (f *os.File, size int64, err error) {
	if f, size, err = s.verifiedFile(ctx, digest, since, true); !isNotFound(err) {
		return f, size, err
	}
	err = s.find(ctx, digest, func(b *bucket.Bucket) (err error) {
		f, size, err = s.downloadObject(ctx, b, digest)
		return err
	}, func() (err error) {
		f, size, err = s.verifiedFile(ctx, digest, since, false)
		return err
	})
	return f, size, err
}

func (s *Store) downloadObject(ctx context.Context, b *bucket.Bucket, digest string) (*os.File, int64, error) {
	r, size, err := s.readWholeObject(ctx, b, digest)
	if err != nil {
		return nil, 0, err
	}
	defer r.Close()
	if err := s.disk.checkFreeSpace(size); err != nil {
		return nil, 0, err
	}
	f, err := s.Scratch()
	if err != nil {
		return nil, 0, err
	}
	if _, err = io.Copy(f, r); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, size, nil
}

const (
	largeFileSize = 64 << 20
	reverifyAfter = 10 * time.Minute
)

// verifiedFile verifies this node's copy, unless it is large and was verified after since.
func (s *Store) verifiedFile(ctx context.Context, digest string, since time.Time, local bool) (*os.File, int64, error) {
	if sums := s.disk.sums.get(digest); sums != nil && (sums.size <= largeFileSize || !sums.verified.After(since)) {
		s.disk.sums.forget(digest)
	}
	r, err := s.openFile(ctx, digest, 0, local)
	if err != nil {
		return nil, 0, err
	}
	return r.file, r.sums.size, nil
}

// Open is like File, and is meant for parsers. The download completes first, so that a parser cannot mistake a
// transfer error for corrupt content.
func (s *Store) Open(ctx context.Context, digest string) (io.ReadCloser, error) {
	f, _, err := s.File(ctx, digest)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// ensureLocalCopy returns the size of this node's copy of a blob. If there is no copy and local is false, it pulls
// one first.
func (s *Store) ensureLocalCopy(ctx context.Context, digest string, local bool) (int64, error) {
	size, ok, err := s.LocalSize(digest)
	if err == nil && !ok && !local {
		if err = s.pull(ctx, digest); err == nil {
			size, ok, err = s.LocalSize(digest)
		}
	}
	if err == nil && !ok {
		err = errs.E(errs.NotFound, "read blob", "control node %s has no copy of %s", s.cfg.Node, digest)
	}
	return size, err
}

// fileReader reads this node's copy of a blob.
type fileReader struct {
	chunkReader
	file *os.File
}

func (s *Store) openFile(ctx context.Context, digest string, offset int64, local bool) (*fileReader, error) {
	size, err := s.ensureLocalCopy(ctx, digest, local)
	if err != nil {
		return nil, err
	}
	sums := s.disk.sums.get(digest)
	if sums == nil || sums.size != size {
		sums, err = s.disk.sums.share(ctx, s.disk.path(digest), func() (*chunkSums, error) { return s.verifyFile(digest) })
		if err != nil {
			return nil, err
		}
	}
	if err := checkOffset(offset, sums.size); err != nil {
		return nil, err
	}
	f, err := s.disk.open(digest)
	if err != nil {
		return nil, err
	}
	if _, err := f.Seek(chunkStart(offset), io.SeekStart); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &fileReader{chunkReader{source: f, digest: digest, sums: sums, offset: offset}, f}, nil
}

func (s *Store) verifyFile(digest string) (*chunkSums, error) {
	f, err := s.disk.open(digest)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sums, err := s.disk.sums.verify(digest, f)
	return sums, s.quarantineIfDamaged(digest, f, err)
}

func checkOffset(offset, size int64) error {
	if offset < 0 || offset > size {
		return errs.E(errs.Invalid, "read blob", "offset %d is out of range for a blob of %d bytes", offset, size).WithField("offset")
	}
	return nil
}

// EnsureDurable ensures that the S3 store or a majority of the control nodes has the blob, and copies it to more nodes if
// necessary.
//
// Errors: the same as Read.
func (s *Store) EnsureDurable(ctx context.Context, digest string) error {
	return s.find(ctx, digest, func(b *bucket.Bucket) error {
		exists, err := s.hasObject(ctx, b, digest)
		if err == nil && !exists {
			err = missingObject(b, digest)
		}
		return err
	}, func() error {
		size, err := s.ensureLocalCopy(ctx, digest, false)
		if err == nil {
			_, err = s.replicate(ctx, digest, size, false)
		}
		return err
	})
}

// IsLost reports whether every control node and the S3 store confirm that they have no copy of a blob. It returns
// false if a control node is unreachable, because that node may have a copy.
//
// Errors: those of the S3 store.
func (s *Store) IsLost(ctx context.Context, digest string) (bool, error) {
	if _, isLocal, err := s.LocalSize(digest); isLocal || err != nil {
		return false, err
	}
	b, err := s.uploadBucket(ctx)
	if err != nil {
		return false, err
	}
	if b != nil {
		if exists, err := s.hasObject(ctx, b, digest); exists && !s.disk.isDamaged(digest) || err != nil {
			return false, err
		}
	}
	return s.noPeerHasCopy(ctx, digest), nil
}

func (s *Store) noPeerHasCopy(ctx context.Context, digest string) bool {
	for _, m := range s.cfg.Members() {
		if m == s.cfg.Node {
			continue
		}
		conn, err := s.cfg.Peer(m)
		if err != nil {
			return false
		}
		st, err := apiv1.NewArtifactServiceClient(conn).Stat(ctx, &apiv1.StatBlobRequest{Digest: digest, Local: true})
		if err != nil || st.GetComplete() {
			return false
		}
	}
	return true
}
