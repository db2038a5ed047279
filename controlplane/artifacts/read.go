package artifacts

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

func absent(err error) bool { return errs.KindOf(err) == errs.NotFound }

// find calls one function for the S3 store and one for the control nodes until one of them does not answer NotFound.
func (s *Store) find(ctx context.Context, inBucket func(*bucket.Bucket) error, onNodes func() error) error {
	b, err := s.target(ctx)
	if err != nil {
		return err
	}
	if b != nil {
		if err := inBucket(b); !absent(err) {
			return err
		}
	}
	missing := onNodes()
	if !absent(missing) {
		return missing
	}
	// NotFound ends runs. The blob may have been moved meanwhile, also to a store that this replica did not know.
	v, err := s.committed(ctx)
	if err != nil {
		return errs.E(errs.Unavailable, "read blob", "no control node has a copy, and the leader cannot be asked for the store: %s", err.Error()).WithHint("try again")
	}
	if b, _, err = s.Bucket(v); err != nil || b == nil {
		return cmp.Or(err, missing)
	}
	return inBucket(b)
}

// Read streams a blob from an offset, and returns its whole size. local: read only this node's own copy.
//
// Errors: NotFound if no control node has a copy, nor the S3 store; Unavailable if one of them may; Corrupt, also from the
// reader, for a damaged object.
func (s *Store) Read(ctx context.Context, digest string, offset int64, local bool) (r io.ReadCloser, size int64, err error) {
	file := func(local bool) (err error) {
		var f *os.File
		if f, size, err = s.openFile(ctx, digest, offset, local); err == nil {
			r = f
		}
		return err
	}
	if err = file(true); local || !absent(err) {
		return r, size, err
	}
	err = s.find(ctx, func(b *bucket.Bucket) (err error) {
		r, size, err = s.readObject(ctx, b, digest, offset)
		return err
	}, func() error { return file(false) })
	return r, size, err
}

// File is Read for whoever needs a file. An object of the S3 store is copied to a file without a name first.
func (s *Store) File(ctx context.Context, digest string) (*os.File, int64, error) {
	r, size, err := s.Read(ctx, digest, 0, false)
	if err != nil {
		return nil, 0, err
	}
	if f, ok := r.(*os.File); ok {
		return f, size, nil
	}
	defer r.Close()
	if err := s.disk.room(size); err != nil {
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

// Open is File for a parser, which would take an error in the middle of a download for a damaged content.
func (s *Store) Open(ctx context.Context, digest string) (io.ReadCloser, error) {
	f, _, err := s.File(ctx, digest)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// ownCopy returns the size of this node's copy. It pulls one first if there is none, unless local.
func (s *Store) ownCopy(ctx context.Context, digest string, local bool) (int64, error) {
	size, ok, err := s.Held(digest)
	if err == nil && !ok && !local {
		if err = s.pull(ctx, digest); err == nil {
			size, ok, err = s.Held(digest)
		}
	}
	if err == nil && !ok {
		err = errs.E(errs.NotFound, "read blob", "control node %s holds no copy of %s", s.cfg.Node, digest)
	}
	return size, err
}

func (s *Store) openFile(ctx context.Context, digest string, offset int64, local bool) (*os.File, int64, error) {
	const op = "read blob"
	size, err := s.ownCopy(ctx, digest, local)
	if err != nil {
		return nil, 0, err
	}
	if offset < 0 || offset > size {
		return nil, 0, errs.E(errs.Invalid, op, "offset %d of %d bytes", offset, size).WithField("offset")
	}
	f, err := s.disk.open(digest)
	if err != nil {
		return nil, 0, err
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return nil, 0, errs.E(errs.Unavailable, op, "%w", errors.Join(err, f.Close()))
	}
	return f, size, nil
}

// Secure returns nil once the S3 store or a majority of the control nodes holds the blob, copying it where needed.
//
// Errors: as Read.
func (s *Store) Secure(ctx context.Context, digest string) error {
	return s.find(ctx, func(b *bucket.Bucket) error {
		there, err := s.hasObject(ctx, b, digest)
		if err == nil && !there {
			err = missingObject(b, digest)
		}
		return err
	}, func() error {
		size, err := s.ownCopy(ctx, digest, false)
		if err == nil {
			_, err = s.replicate(ctx, digest, size, false)
		}
		return err
	})
}

// Lost reports whether every control node says that it has no copy of a blob, and the S3 store too. A control node that
// cannot be asked may have one.
//
// Errors: those of the S3 store.
func (s *Store) Lost(ctx context.Context, digest string) (bool, error) {
	if _, held, err := s.Held(digest); held || err != nil {
		return false, err
	}
	b, err := s.target(ctx)
	if err != nil {
		return false, err
	}
	if b != nil {
		if there, err := s.hasObject(ctx, b, digest); there || err != nil {
			return false, err
		}
	}
	return s.noCopy(ctx, digest), nil
}

func (s *Store) noCopy(ctx context.Context, digest string) bool {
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
