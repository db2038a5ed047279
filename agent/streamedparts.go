package agent

import (
	"cmp"
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// storePart stores a part of a running slice, without writing it to disk.
//
// A slice must not obtain a blob by naming its digest. The agent therefore verifies the whole content even if the store
// has it, and then asks the control plane to hold the part for the run.
func (s *sliceTransfers) storePart(ctx context.Context, id uint64, p slicechan.Part) error {
	if !slices.Contains(s.streamable, p.Block) || p.Bytes < 0 {
		return errs.E(errs.Invalid, "store output", "the slice may not stream %d bytes for %.100q", p.Bytes, p.Block)
	}
	u := &partUpload{attempt: s.attempt, herd: s.herd, part: p}
	return u.retry(ctx, func(ctx context.Context) error {
		if err := s.withPipe(ctx, id, readEnd, func(pipe *os.File) error { return u.stream(ctx, pipe) }); err != nil {
			return err
		}
		return u.hold(ctx)
	})
}

func (u *partUpload) hold(ctx context.Context) error {
	run, slice, epoch := u.Key()
	_, err := apiv1.NewAgentServiceClient(u.a.cfg.API).HoldPart(ctx, &apiv1.HoldPartRequest{
		Key:  &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch},
		Part: &apiv1.OutputPart{Block: u.part.Block, Digest: u.part.Digest},
	})
	return err
}

func (u *partUpload) stream(ctx context.Context, r io.Reader) error {
	checked := bucket.Check(r, u.part.Bytes, strings.TrimPrefix(u.part.Digest, "sha256:"))
	content := &forwardReader{r: checked}
	err := u.send(ctx, content)
	if err == nil {
		_, err = content.ReadAt(nil, u.part.Bytes)
	}
	return cmp.Or(checked.Err(), err)
}

// forwardReader is an io.ReaderAt for a stream. It skips the bytes before each offset.
type forwardReader struct {
	mu     sync.Mutex // An HTTP client may still read a body after its call has returned.
	r      io.Reader
	offset int64
}

func (f *forwardReader) ReadAt(p []byte, offset int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if offset < f.offset {
		return 0, errs.E(errs.Internal, "read a streamed part", "byte %d has been read already", offset)
	}
	if _, err := io.CopyN(io.Discard, f.r, offset-f.offset); err != nil {
		return 0, err
	}
	n, err := io.ReadFull(f.r, p)
	f.offset = offset + int64(n)
	return n, err
}
