package artifacts

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// This file migrates blobs between the control nodes and an S3 store. While the Setting directs new blobs to an S3
// store, each control node moves its existing files into that store. While the cluster is leaving the store, each
// node pulls its missing blobs as usual.
//
// A migration has no state other than the Setting. No record specifies where a blob is stored, so readers check both
// locations. A migration therefore survives any restart, and also covers uploads that were in progress when it
// began.

// drainLoop moves this node's files to the S3 store until ctx is cancelled.
func (s *Store) drainLoop(ctx context.Context) error {
	for {
		wait := max(s.TemporaryTTL()/4, 10*time.Millisecond)
		if err := s.drain(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("failed to move blobs to the S3 store", "err", err)
			wait = s.cfg.TimeScale.Apply(pullRetryInterval)
		}
		if retry.Sleep(ctx, wait) != nil {
			return nil
		}
	}
}

// localBlobs returns the registered blobs for which this node has a file.
func (s *Store) localBlobs(v barn.View) (blobs []Blob, _ error) {
	err := s.disk.list(func(digest string) error {
		b, ok, err := Lookup(v, digest)
		if ok {
			blobs = append(blobs, b)
		}
		return err
	})
	return blobs, err
}

// removePartialCopies deletes the unfinished copies from other control nodes. Replication stops at a majority, and no
// node completes the remaining copies once the blobs are in an S3 store.
func (d *disk) removePartialCopies() error {
	entries, err := os.ReadDir(d.partial(""))
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range entries {
		if isUpload := strings.Contains(e.Name(), "."); !isUpload && d.writeLocks[e.Name()] == nil {
			err = errors.Join(err, removeFile(d.partial(e.Name())))
		}
	}
	return err
}

func (s *Store) drain(ctx context.Context) error {
	if err := s.disk.removePartialCopies(); err != nil {
		return err
	}
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	blobs, err := s.localBlobs(v)
	if err != nil || len(blobs) == 0 {
		return err
	}
	if _, err := s.committedView(ctx); err != nil { // A lagging replica may not know yet that the cluster is leaving the store.
		return err
	}
	// Every control node has the same blobs to move. If each node uses a different random order, it finds that the
	// other nodes have already uploaded most of them.
	rand.Shuffle(len(blobs), func(i, j int) { blobs[i], blobs[j] = blobs[j], blobs[i] })
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentRequests)
	for _, b := range blobs {
		if gctx.Err() != nil {
			break
		}
		g.Go(func() error {
			err := s.moveOut(gctx, b)
			if gctx.Err() == nil {
				s.failures.record(b.Digest, err)
			}
			if errors.Is(err, errs.Corrupt) { // Another control node may have a good copy.
				return nil
			}
			return err
		})
	}
	return g.Wait()
}

// moveOut uploads a blob to the S3 store if necessary, and then deletes this node's copy. The store verifies the
// digest of the upload.
func (s *Store) moveOut(ctx context.Context, blob Blob) error {
	b, err := s.uploadBucket(ctx)
	if err != nil || b == nil {
		return err
	}
	exists, err := s.hasObject(ctx, b, blob.Digest)
	if err == nil && !exists {
		err = s.putFile(ctx, b, blob)
	}
	if err != nil {
		return err
	}
	if current, err := s.uploadBucket(ctx); err != nil || current == nil {
		return err
	}
	return removeFile(s.disk.path(blob.Digest))
}

func (s *Store) putFile(ctx context.Context, b *bucket.Bucket, blob Blob) error {
	f, err := s.disk.open(blob.Digest)
	if err != nil {
		return err
	}
	defer f.Close()
	err = b.Put(ctx, incoming{digest: blob.Digest, size: blob.Size}.object(), f)
	if errs.IsAny(err, errs.Corrupt, errs.Invalid) {
		return errs.E(errs.Corrupt, "move blob", "file %s is corrupt: its content does not match the digest in its name", f.Name()).
			WithHint("if no other control node has a good copy, delete the runs that need it, or %s", hintLost)
	}
	return err
}

// pullObject copies a blob from the S3 store to this node.
func (s *Store) pullObject(ctx context.Context, b *bucket.Bucket, digest string) error {
	r, size, err := s.readWholeObject(ctx, b, digest)
	if err != nil {
		return err
	}
	defer r.Close()
	return s.receive(ctx, incoming{digest: digest, size: size, registered: true}, SourceOf(r, size))
}

// Backlog returns the blobs that this node still has to move. If the cluster has no S3 store or is leaving it, these
// are the blobs that were registered at or before the log index maxIndex and are missing on this node. Lost blobs are
// excluded.
func (s *Store) Backlog(ctx context.Context, maxIndex uint64) (*apiv1.BlobBacklog, error) {
	v, err := s.committedView(ctx)
	if err != nil {
		return nil, err
	}
	setting, rev, err := ReadSetting(v)
	var remaining []Blob
	switch {
	case err != nil:
	case !setting.writesObjects():
		remaining, err = s.missingBlobs(v, maxIndex)
	default:
		remaining, err = s.localBlobs(v)
	}
	if err != nil {
		return nil, err
	}
	out := &apiv1.BlobBacklog{Node: s.cfg.Node}
	for _, b := range remaining {
		err := s.failures.get(b.Digest, rev)
		if !setting.writesObjects() && isNotFound(err) {
			continue
		}
		out.Blobs, out.Bytes = out.Blobs+1, out.Bytes+b.Size
		if err != nil {
			out.Problem, out.Hint = err.Error(), errs.HintOf(err)
		}
	}
	return out, nil
}

func (s *Store) missingBlobs(v barn.View, maxIndex uint64) (missing []Blob, _ error) {
	all, err := Blobs(v)
	if err != nil {
		return nil, err
	}
	for _, b := range all {
		_, isLocal, err := s.disk.size(b.Digest)
		if err != nil {
			return nil, err
		}
		if record, _ := v.Get(blobPrefix + b.Digest); !isLocal && record.Created <= maxIndex {
			missing = append(missing, b)
		}
	}
	return missing, nil
}

// failures records why blobs could not be pulled or moved under the current setting. It is safe for concurrent use.
type failures struct {
	mu       sync.Mutex
	rev      uint64 // revision of the setting
	byDigest map[string]error
}

func (f *failures) reset(rev uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rev, f.byDigest = rev, map[string]error{}
}

// record stores the outcome of an attempt. A nil error clears the blob's failure.
func (f *failures) record(digest string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		delete(f.byDigest, digest)
	} else {
		f.byDigest[digest] = err
	}
}

func (f *failures) get(digest string, rev uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rev != rev {
		return nil
	}
	return f.byDigest[digest]
}

func (f *failures) digests() (all []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for digest := range f.byDigest {
		all = append(all, digest)
	}
	return all
}
