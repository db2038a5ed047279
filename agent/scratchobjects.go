package agent

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// accessScratch serves a request for an object that holds temporary files. It waits while the store is unavailable.
// It does not wait for space, because the slice itself may have filled the store.
func (s *sliceTransfers) accessScratch(ctx context.Context, id uint64, req *slicechan.ScratchRequest) error {
	var noSpace error
	err := s.retryVisibly(ctx, "keep temporary files in the S3 store", "keeping temporary files in the S3 store", func(ctx context.Context) error {
		err := s.accessScratchOnce(ctx, id, req)
		if err != nil {
			s.reads.clear() // The credentials may have been replaced.
		}
		switch {
		case errors.Is(err, errs.Exhausted):
			noSpace = err
			return nil
		case errors.Is(err, errs.NotFound): // Unlike a missing input, this is worth another attempt of the task.
			return errs.E(errs.Corrupt, "", "%s", err.Error()).WithHint("run the pipeline again")
		}
		return denialAsOutage(err)
	})
	return errs.Join(err, noSpace)
}

// deleteTimeout limits a deletion, which the end of the slice must wait for.
const deleteTimeout = 5 * time.Second

func (s *sliceTransfers) accessScratchOnce(ctx context.Context, id uint64, req *slicechan.ScratchRequest) error {
	if req.Method == slicechan.ScratchDelete { // The signature releases the quota, so the slice must not cancel what follows.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), s.a.node.Scaled(deleteTimeout))
		defer cancel()
	}
	signed, err := s.signScratch(ctx, req)
	if err != nil {
		return err
	}
	objects := &s.a.blobs.objects
	switch req.Method {
	case slicechan.ScratchPut:
		return s.withPipe(ctx, id, readEnd, func(pipe *os.File) error { return objects.Put(ctx, signed, pipe, req.Size) })
	case slicechan.ScratchDelete:
		return objects.Delete(ctx, signed)
	}
	content, err := objects.GetRange(ctx, signed, req.Offset, req.Size)
	if err != nil {
		return err
	}
	defer content.Close()
	return s.withPipe(ctx, id, writeEnd, func(pipe *os.File) error {
		_, err := io.Copy(pipe, content)
		return err
	})
}

func (s *sliceTransfers) signScratch(ctx context.Context, req *slicechan.ScratchRequest) (bucket.Request, error) {
	isRead := req.Method == slicechan.ScratchGet
	if signed, ok := s.reads.get(req.Object); ok && isRead {
		return signed, nil
	}
	run, slice, epoch := s.Key()
	signed, err := apiv1.NewArtifactServiceClient(s.a.cfg.API).SignScratch(ctx, &apiv1.SignScratchRequest{
		Key: &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch}, Method: req.Method, Object: req.Object, Size: req.Size,
	})
	if err != nil {
		return bucket.Request{}, err
	}
	if isRead {
		s.reads.add(req.Object, bucketRequest(signed))
	}
	return bucketRequest(signed), nil
}

// A signature is valid for 15 minutes, and for any range.
const (
	signedReadTTL  = 5 * time.Minute
	maxSignedReads = 4096
)

// signedReads saves a call to the leader for each range of an object.
type signedReads struct {
	mu       sync.Mutex
	since    time.Time
	byObject map[int64]bucket.Request
}

func (c *signedReads) get(object int64) (bucket.Request, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.byObject[object]
	return r, ok && time.Since(c.since) < signedReadTTL
}

func (c *signedReads) add(object int64, r bucket.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byObject == nil || len(c.byObject) == maxSignedReads || time.Since(c.since) >= signedReadTTL {
		c.since, c.byObject = time.Now(), map[int64]bucket.Request{}
	}
	c.byObject[object] = r
}

func (c *signedReads) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byObject = nil
}
