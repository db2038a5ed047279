package artifacts

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

func (in incoming) object() bucket.Object {
	return bucket.Object{Name: hexOf(in.digest), Size: in.size, SHA256: hexOf(in.digest), Writer: in.herd}
}

func incomingFromRequest(req *apiv1.DirectBlobRequest) incoming {
	return incoming{digest: req.Digest, herd: req.Herd, size: req.Size, temporary: req.Passing}
}

func toSignedRequest(r bucket.Request) *apiv1.SignedRequest {
	return &apiv1.SignedRequest{Url: r.URL, Headers: r.Headers, Ca: r.CA}
}

// Grant authorizes a node to write a blob directly to the S3 store. It returns an empty response, which denies the
// direct write, if the cluster uses the embedded store. It does the same for a blob that needs a multipart upload,
// because the S3 store cannot verify the digest of such an upload. Grant must be called on the leader.
func (s *Store) Grant(ctx context.Context, req *apiv1.DirectBlobRequest) (*apiv1.GrantBlobResponse, error) {
	b, err := s.uploadBucket(ctx)
	// The empty blob is never written directly, because all herds write it constantly. Confirm would often find that
	// another herd wrote the object last, and would reject the upload.
	if err != nil || b == nil || !b.FitsSinglePut(req.Size) || req.Size == 0 {
		return &apiv1.GrantBlobResponse{}, err
	}
	in := incomingFromRequest(req)
	s.objectQueue.keep(in.digest, s.keepDuration(in))
	s.trackTemporary(in.herd, in.digest, in.size)
	put, err := b.SignPut(ctx, in.object())
	return &apiv1.GrantBlobResponse{Put: toSignedRequest(put), ConfirmAfterMs: (s.TemporaryTTL() / 8).Milliseconds()}, err
}

// Confirm completes an upload that Grant authorized. It checks that the object exists, and registers the blob unless
// it is temporary.
//
// Errors: Conflict if the object must be uploaded again; the errors of bucket.Client.
func (s *Store) Confirm(ctx context.Context, principal string, req *apiv1.DirectBlobRequest) error {
	in := incomingFromRequest(req)
	o, err := s.verifyUploaded(ctx, in)
	switch {
	case err != nil:
		return err
	case in.temporary:
		s.trackTemporary(in.herd, in.digest, in.size)
		return nil
	case o.Writer != in.herd: // Knowing the digest must not give access to another herd's blob.
		return reuploadError(in, "was not written for this herd")
	}
	return s.register(ctx, principal, in)
}

func reuploadError(in incoming, reason string) error {
	return errs.E(errs.Conflict, "store blob", "the object for %s %s", in.digest, reason).WithHint("upload it again")
}

// verifyUploaded extends the time for which an object is kept, and then checks that it exists. The upload may have
// taken so long that a sweep has already deleted the object.
func (s *Store) verifyUploaded(ctx context.Context, in incoming) (bucket.Object, error) {
	b, err := s.uploadBucket(ctx)
	if err != nil {
		return bucket.Object{}, err
	}
	if b == nil {
		return bucket.Object{}, reuploadError(in, "is in a store that the cluster is leaving")
	}
	s.objectQueue.keep(in.digest, s.keepDuration(in))
	o, err := b.Head(ctx, hexOf(in.digest))
	if isNotFound(err) || err == nil && o.Size != in.size {
		return o, reuploadError(in, "is not in the S3 store")
	}
	if err != nil {
		return o, err
	}
	return o, removeFile(s.disk.damagedPath(in.digest))
}

// relay streams an upload to the S3 store. The data is not written to this node's disk, so the upload cannot be
// resumed.
func (s *Store) relay(ctx context.Context, b *bucket.Bucket, in incoming, next Source) error {
	const op = "store blob"
	if err := in.check(); err != nil {
		return err
	}
	if in.offset != 0 {
		return errs.E(errs.Conflict, op, "an upload to the S3 store must start at offset 0, not %d", in.offset).WithField("offset").WithHint("call Stat and resume from the offset that it returns")
	}
	s.objectQueue.keep(in.digest, s.keepDuration(in))
	r, w := io.Pipe() // The HTTP client may read a body after its call has returned, but next is valid only during this call.
	var put errgroup.Group
	put.Go(func() error {
		err := b.Put(ctx, in.object(), r)
		return errors.Join(err, r.Close())
	})
	copyErr := copySource(next, w, in.size)
	closeErr := w.CloseWithError(copyErr)
	if err := put.Wait(); copyErr == nil || errors.Is(copyErr, io.ErrClosedPipe) {
		copyErr = errs.Wrap(op, errors.Join(err, closeErr))
	}
	if copyErr != nil {
		return copyErr
	}
	_, err := s.verifyUploaded(ctx, in)
	return err
}

// copySource copies the data of an upload to w, and fails if it exceeds size.
func copySource(next Source, w io.Writer, size int64) error {
	for total := int64(0); ; {
		data, err := next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if total += int64(len(data)); total > size {
			return sizeExceededError(size)
		}
		if len(data) == 0 {
			continue
		}
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
}

// SignRead returns a signed request with which a node can read a blob directly from the S3 store, starting at
// offset. It returns nil if this node must serve the data itself.
func (s *Store) SignRead(ctx context.Context, digest string, offset int64) (*apiv1.SignedRequest, error) {
	b, err := s.uploadBucket(ctx)
	if err != nil || b == nil {
		return nil, err
	}
	blob, _, err := s.lookup(ctx, digest)
	if err != nil || offset >= blob.Size || s.disk.isDamaged(digest) {
		return nil, err
	}
	if _, isLocal, err := s.LocalSize(digest); err != nil || isLocal { // The blob has not been moved to the store yet.
		return nil, err
	}
	get, err := b.SignGet(ctx, hexOf(digest))
	return toSignedRequest(get), err
}

func (s *Store) lookup(ctx context.Context, digest string) (Blob, bool, error) {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return Blob{}, false, err
	}
	return Lookup(v, digest)
}

const hintLost = "run the pipeline again to re-upload its bundle and inputs, or restore a backup that was taken with --with-artifacts"

func missingObject(b *bucket.Bucket, digest string) error {
	return errs.E(errs.NotFound, "read blob", "the object %s is missing", b.URI(hexOf(digest))).WithHint(hintLost)
}

// readWholeObject is for callers that use nothing until they have read everything. If the object is corrupt, the
// reader fails only just before the last byte.
func (s *Store) readWholeObject(ctx context.Context, b *bucket.Bucket, digest string) (io.ReadCloser, int64, error) {
	const op = "read blob"
	blob, registered, err := s.lookup(ctx, digest)
	if err != nil {
		return nil, 0, err
	}
	r, size, err := b.Get(ctx, hexOf(digest), 0)
	if isNotFound(err) {
		return nil, 0, missingObject(b, digest)
	}
	if err != nil {
		return nil, 0, errs.Wrap(op, err)
	}
	corrupt := func() error { return s.corruptObject(b, digest) }
	if registered && size != blob.Size {
		return nil, 0, errors.Join(corrupt(), r.Close())
	}
	return checkedObject{bucket.Check(r, size, hexOf(digest)), r, corrupt}, size, nil
}

// corruptObject records the damage, and returns the error for it.
func (s *Store) corruptObject(b *bucket.Bucket, digest string) error {
	err := errs.E(errs.Corrupt, "read blob", "object %s is corrupt: its content does not match the digest in its name", b.URI(hexOf(digest)))
	return errors.Join(err.WithHint("delete that object; then %s", hintLost), s.disk.markDamaged(digest))
}

// readObject returns no damaged bytes. If this node has not verified the object yet, it first reads all of it.
func (s *Store) readObject(ctx context.Context, b *bucket.Bucket, digest string, offset int64) (io.ReadCloser, int64, error) {
	sums := s.disk.sums.get(digest)
	var small bytes.Buffer // saves a second request
	if sums == nil {
		var err error
		sums, err = s.disk.sums.share(ctx, b.URI(hexOf(digest)), func() (*chunkSums, error) {
			whole, size, err := s.readWholeObject(context.WithoutCancel(ctx), b, digest)
			if err != nil {
				return nil, err
			}
			defer whole.Close()
			if size <= ChunkSize {
				return s.disk.sums.verify(digest, io.TeeReader(whole, &small))
			}
			return s.disk.sums.verify(digest, whole)
		})
		if err != nil {
			return nil, 0, err
		}
	}
	if err := checkOffset(offset, sums.size); err != nil {
		return nil, 0, err
	}
	if int64(small.Len()) == sums.size {
		return io.NopCloser(bytes.NewReader(small.Bytes()[offset:])), sums.size, nil
	}
	r, size, err := b.Get(ctx, hexOf(digest), chunkStart(offset))
	if isNotFound(err) {
		return nil, 0, missingObject(b, digest)
	} else if err != nil {
		return nil, 0, err
	}
	corrupt := func() error { return s.corruptObject(b, digest) }
	if size != sums.size {
		return nil, 0, errors.Join(corrupt(), r.Close())
	}
	return checkedObject{&chunkReader{source: r, digest: digest, sums: sums, offset: offset}, r, corrupt}, sums.size, nil
}

type checkedObject struct {
	checked io.Reader
	io.Closer
	corrupt func() error // records the damage
}

func (o checkedObject) Read(p []byte) (int, error) {
	n, err := o.checked.Read(p)
	if errors.Is(err, errs.Corrupt) {
		err = o.corrupt()
	}
	return n, err
}

// hasObject reports whether the S3 store has an object for the blob, with the expected size.
func (s *Store) hasObject(ctx context.Context, b *bucket.Bucket, digest string) (bool, error) {
	blob, registered, err := s.lookup(ctx, digest)
	if err != nil {
		return false, err
	}
	o, err := b.Head(ctx, hexOf(digest))
	if isNotFound(err) {
		return false, nil
	}
	return err == nil && (!registered || o.Size == blob.Size), err
}

// keepDuration returns how long an incoming blob is kept if it is not registered.
func (s *Store) keepDuration(in incoming) time.Duration {
	if in.temporary || in.registered {
		return s.TemporaryTTL()
	}
	return s.cfg.Grace
}
