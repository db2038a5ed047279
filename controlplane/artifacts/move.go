package artifacts

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

// A move has no state but the Setting, and no record says where a blob is. While new blobs go to an S3 store, each control
// node drains its disk into it. While the cluster leaves the store, each pulls what it lacks, as it always does. Readers look
// in both places. So a move survives any restart, and also takes along an upload that began before it.

// drainOften moves this node's files to the S3 store until ctx ends.
func (s *Store) drainOften(ctx context.Context) error {
	for {
		wait := max(s.PassingFor()/4, 10*time.Millisecond)
		if err := s.drain(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("blobs not moved to the S3 store", "err", err)
			wait = s.scaled(pullRetry)
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil
		}
	}
}

// heldBlobs lists the registered blobs of which this node has a file.
func (s *Store) heldBlobs(v barn.View) (held []Blob, _ error) {
	err := s.disk.list(func(digest string) error {
		b, ok, err := Lookup(v, digest)
		if ok {
			held = append(held, b)
		}
		return err
	})
	return held, err
}

func (s *Store) drain(ctx context.Context) error {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	held, err := s.heldBlobs(v)
	if err != nil || len(held) == 0 {
		return err
	}
	if _, err := s.committed(ctx); err != nil { // A replica that is behind may not know that the cluster is leaving.
		return err
	}
	// Each control node has a copy. In an order of its own it finds most objects there already.
	rand.Shuffle(len(held), func(i, j int) { held[i], held[j] = held[j], held[i] })
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	for _, b := range held {
		if gctx.Err() != nil {
			break
		}
		g.Go(func() error {
			err := s.moveOut(gctx, b)
			if gctx.Err() == nil {
				s.failures.note(b.Digest, err)
			}
			if errors.Is(err, errs.Corrupt) { // Another control node may have a good copy.
				return nil
			}
			return err
		})
	}
	return g.Wait()
}

// moveOut removes this node's copy of a blob once the S3 store has it. The store checks the digest of what it is sent.
func (s *Store) moveOut(ctx context.Context, blob Blob) error {
	b, err := s.target(ctx)
	if err != nil || b == nil {
		return err
	}
	there, err := s.hasObject(ctx, b, blob.Digest)
	if err == nil && !there {
		err = s.putFile(ctx, b, blob)
	}
	if err != nil {
		return err
	}
	if still, err := s.target(ctx); err != nil || still == nil {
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
	if errors.Is(err, errs.Corrupt) || errors.Is(err, errs.Invalid) {
		return errs.E(errs.Corrupt, "move blob", "the file %s is damaged: it does not have the digest of its name", f.Name()).
			WithHint("if no other control node has a good copy, delete the runs that need it, or %s", hintLost)
	}
	return err
}

// pullObject copies a blob from the S3 store to this node.
func (s *Store) pullObject(ctx context.Context, b *bucket.Bucket, digest string) error {
	r, size, err := s.readObject(ctx, b, digest, 0)
	if err != nil {
		return err
	}
	defer r.Close()
	return s.receive(ctx, incoming{digest: digest, size: size, registered: true}, SourceOf(r, size))
}

// Backlog says what this node has left to move. While the cluster leaves its S3 store, these are the blobs that were
// registered at the log index upto, are not here, and are not lost.
func (s *Store) Backlog(ctx context.Context, upto uint64) (*apiv1.BlobBacklog, error) {
	v, err := s.committed(ctx)
	if err != nil {
		return nil, err
	}
	set, rev, err := ReadSetting(v)
	var left []Blob
	switch {
	case err != nil || set == nil:
	case set.Leaving:
		left, err = s.lackedBlobs(v, upto)
	default:
		left, err = s.heldBlobs(v)
	}
	if err != nil {
		return nil, err
	}
	out := &apiv1.BlobBacklog{Node: s.cfg.Node}
	for _, b := range left {
		err := s.failures.of(b.Digest, rev)
		if set.Leaving && absent(err) {
			continue
		}
		out.Blobs, out.Bytes = out.Blobs+1, out.Bytes+b.Size
		if err != nil {
			out.Problem, out.Hint = err.Error(), errs.HintOf(err)
		}
	}
	return out, nil
}

func (s *Store) lackedBlobs(v barn.View, upto uint64) (lacked []Blob, _ error) {
	all, err := Blobs(v)
	if err != nil {
		return nil, err
	}
	for _, b := range all {
		_, held, err := s.disk.size(b.Digest)
		if err != nil {
			return nil, err
		}
		if record, _ := v.Get(blobPrefix + b.Digest); !held && record.Created <= upto {
			lacked = append(lacked, b)
		}
	}
	return lacked, nil
}

// failures has why blobs could not be pulled or moved under the present setting. Safe for concurrent use.
type failures struct {
	mu  sync.Mutex
	rev uint64 // of the setting
	why map[string]error
}

func (f *failures) reset(rev uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rev, f.why = rev, map[string]error{}
}

// note takes nil for a success.
func (f *failures) note(digest string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		delete(f.why, digest)
	} else {
		f.why[digest] = err
	}
}

func (f *failures) of(digest string, rev uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rev != rev {
		return nil
	}
	return f.why[digest]
}

func (f *failures) digests() (all []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for digest := range f.why {
		all = append(all, digest)
	}
	return all
}
