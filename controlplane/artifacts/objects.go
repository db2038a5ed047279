package artifacts

import (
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

func direct(req *apiv1.DirectBlobRequest) incoming {
	return incoming{digest: req.Digest, herd: req.Herd, size: req.Size, passing: req.Passing}
}

func signed(r bucket.Request) *apiv1.SignedRequest {
	return &apiv1.SignedRequest{Url: r.URL, Headers: r.Headers, Ca: r.CA}
}

// Grant lets a node write a blob to the S3 store. It grants nothing for the embedded store, and nothing for a blob that
// needs several requests, because the store cannot check the digest of that. Only the leader can.
func (s *Store) Grant(ctx context.Context, req *apiv1.DirectBlobRequest) (*apiv1.GrantBlobResponse, error) {
	b, err := s.target(ctx)
	// All herds write the empty blob all the time, so Confirm would often find another writer.
	if err != nil || b == nil || !b.OnePut(req.Size) || req.Size == 0 {
		return &apiv1.GrantBlobResponse{}, err
	}
	in := direct(req)
	s.objects.keep(in.digest, s.keepOf(in))
	s.countPassed(in.herd, in.digest, in.size)
	put, err := b.SignPut(ctx, in.object())
	return &apiv1.GrantBlobResponse{Put: signed(put), ConfirmAfterMs: (s.PassingFor() / 8).Milliseconds()}, err
}

// Confirm ends what Grant began: it looks for the object, and registers it unless it is passing.
//
// Errors: Conflict if it has to be written again; those of bucket.Client.
func (s *Store) Confirm(ctx context.Context, principal string, req *apiv1.DirectBlobRequest) error {
	in := direct(req)
	o, err := s.arrived(ctx, in)
	switch {
	case err != nil:
		return err
	case in.passing:
		s.countPassed(in.herd, in.digest, in.size)
		return nil
	case o.Writer != in.herd: // Its digest alone is no right to the blob of another herd.
		return writeAgain(in, "was not written for this herd")
	}
	return s.register(ctx, principal, in)
}

func writeAgain(in incoming, why string) error {
	return errs.E(errs.Conflict, "store blob", "the object of %s %s", in.digest, why).WithHint("upload it again")
}

// arrived keeps an object from now on, and returns it if it is there: writing it may have taken longer than it was kept.
func (s *Store) arrived(ctx context.Context, in incoming) (bucket.Object, error) {
	b, err := s.target(ctx)
	if err != nil {
		return bucket.Object{}, err
	}
	if b == nil {
		return bucket.Object{}, writeAgain(in, "is in a store that the cluster is leaving")
	}
	s.objects.keep(in.digest, s.keepOf(in))
	o, err := b.Head(ctx, hexOf(in.digest))
	if absent(err) || err == nil && o.Size != in.size {
		return o, writeAgain(in, "is not in the S3 store")
	}
	return o, err
}

// relay passes an upload on to the S3 store. Nothing of it touches this node's disk, so it cannot be resumed.
func (s *Store) relay(ctx context.Context, b *bucket.Bucket, in incoming, next Source) error {
	const op = "store blob"
	if err := in.check(); err != nil {
		return err
	}
	if in.offset != 0 {
		return errs.E(errs.Conflict, op, "0 bytes are here, the upload begins at %d", in.offset).WithField("offset").WithHint("ask Stat, and resume there")
	}
	s.objects.keep(in.digest, s.keepOf(in))
	r, w := io.Pipe() // HTTP may read a body after its call has returned, and next is good only during this one.
	var put errgroup.Group
	put.Go(func() error {
		err := b.Put(ctx, in.object(), r)
		return errors.Join(err, r.Close())
	})
	sent := pump(next, w, in.size)
	closed := w.CloseWithError(sent)
	if err := put.Wait(); sent == nil || errors.Is(sent, io.ErrClosedPipe) {
		sent = errs.Wrap(op, errors.Join(err, closed))
	}
	if sent != nil {
		return sent
	}
	_, err := s.arrived(ctx, in)
	return err
}

// pump writes the bytes of an upload.
func pump(next Source, w io.Writer, size int64) error {
	for at := int64(0); ; {
		data, err := next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if at += int64(len(data)); at > size {
			return tooLong(size)
		}
		if len(data) == 0 {
			continue
		}
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
}

// SignRead returns a request by which a node reads a blob from an offset. It is nil if the bytes have to come from this node.
func (s *Store) SignRead(ctx context.Context, digest string, offset int64) (*apiv1.SignedRequest, error) {
	b, err := s.target(ctx)
	if err != nil || b == nil {
		return nil, err
	}
	blob, _, err := s.lookup(ctx, digest)
	if err != nil || offset >= blob.Size {
		return nil, err
	}
	if _, held, err := s.Held(digest); err != nil || held { // It has not been moved yet.
		return nil, err
	}
	get, err := b.SignGet(ctx, hexOf(digest))
	return signed(get), err
}

func (s *Store) lookup(ctx context.Context, digest string) (Blob, bool, error) {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return Blob{}, false, err
	}
	return Lookup(v, digest)
}

const hintLost = "run the pipeline again, which uploads its bundle and inputs again, or restore a backup that was taken with --with-artifacts"

func missingObject(b *bucket.Bucket, digest string) error {
	return errs.E(errs.NotFound, "read blob", "the object %s is missing", b.URI(hexOf(digest))).WithHint(hintLost)
}

// readObject reads a blob from the S3 store. From offset 0 it fails before the last byte if the object is damaged.
func (s *Store) readObject(ctx context.Context, b *bucket.Bucket, digest string, offset int64) (io.ReadCloser, int64, error) {
	const op = "read blob"
	blob, known, err := s.lookup(ctx, digest)
	if err != nil {
		return nil, 0, err
	}
	uri := b.URI(hexOf(digest))
	r, size, err := b.Get(ctx, hexOf(digest), offset)
	if absent(err) {
		return nil, 0, missingObject(b, digest)
	}
	if err != nil {
		return nil, 0, errs.Wrap(op, err)
	}
	damaged := errs.E(errs.Corrupt, op, "the object %s is damaged: it does not have the digest of its name", uri).WithHint("delete that object; then %s", hintLost)
	if known && size != blob.Size {
		return nil, 0, errors.Join(damaged, r.Close())
	}
	if offset > 0 {
		return r, size, nil
	}
	return checkedObject{bucket.Check(r, size, hexOf(digest)), r, damaged}, size, nil
}

type checkedObject struct {
	checked *bucket.Checked
	io.Closer
	damaged error
}

func (o checkedObject) Read(p []byte) (int, error) {
	n, err := o.checked.Read(p)
	if errors.Is(err, errs.Corrupt) {
		err = o.damaged
	}
	return n, err
}

// hasObject reports whether the S3 store has an object of a blob's size.
func (s *Store) hasObject(ctx context.Context, b *bucket.Bucket, digest string) (bool, error) {
	blob, known, err := s.lookup(ctx, digest)
	if err != nil {
		return false, err
	}
	o, err := b.Head(ctx, hexOf(digest))
	if absent(err) {
		return false, nil
	}
	return err == nil && (!known || o.Size == blob.Size), err
}

// keepOf is how long a blob stays without being registered.
func (s *Store) keepOf(in incoming) time.Duration {
	if in.passing || in.registered {
		return s.PassingFor()
	}
	return s.cfg.Grace
}
