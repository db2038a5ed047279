package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/agent/workload"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// partStreamer stores the parts that a running slice offers, one at a time, without writing them to disk.
//
// A slice must not obtain a blob by naming its digest. The agent therefore verifies the whole content even if the store
// has it, and then writes a receipt, which replaces the check of the staging file.
type partStreamer struct {
	*attempt
	conn       *slicechan.Conn
	cancelLast context.CancelFunc
	running    sync.WaitGroup
}

func (s *partStreamer) start(ctx context.Context, offer *slicechan.UploadOffer) {
	s.stop()
	ctx, s.cancelLast = context.WithCancel(ctx)
	s.running.Go(func() {
		answer := &slicechan.Upload{ID: offer.ID, Done: true}
		if err := s.store(ctx, offer); err != nil {
			answer.Fail = &slicechan.Fail{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
		}
		if ctx.Err() != nil { // The slice has made another offer, or will make one to the next agent.
			return
		}
		if err := s.conn.Send(slicechan.Down{Upload: answer}); err != nil && !workload.IsSocketClosed(err) {
			s.log.Warn("cannot answer an upload", "err", s.killOnError(ctx, err))
		}
	})
}

func (s *partStreamer) stop() {
	if s.cancelLast != nil {
		s.cancelLast()
	}
	s.running.Wait()
}

func (s *partStreamer) store(ctx context.Context, offer *slicechan.UploadOffer) error {
	p := offer.Part
	output := slices.Index(s.streamable, p.Block)
	if output < 0 || p.Bytes < 0 {
		return errs.E(errs.Invalid, "store output", "the slice may not stream %d bytes for %.100q", p.Bytes, p.Block)
	}
	u := &partUpload{attempt: s.attempt, herd: s.herd, part: p}
	if err := u.retry(ctx, func(ctx context.Context) error { return s.streamOnce(ctx, offer.ID, u) }); err != nil {
		return err
	}
	return os.WriteFile(s.receiptPath(output), []byte(receiptOf(p)), 0o600)
}

func (s *partStreamer) streamOnce(ctx context.Context, offer uint64, u *partUpload) error {
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil { // With os.Pipe, the slice could not interrupt a write.
		return errs.E(errs.Exhausted, "create a pipe", "%w", err)
	}
	r, w := os.NewFile(uintptr(ends[0]), "part"), os.NewFile(uintptr(ends[1]), "part")
	defer r.Close()
	defer context.AfterFunc(ctx, func() { r.Close() })()
	if err := errors.Join(s.conn.SendFile(slicechan.Down{Upload: &slicechan.Upload{ID: offer}}, w), w.Close()); err != nil {
		return err
	}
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

func (t *attempt) receiptPath(output int) string {
	return workload.StagingPath(t.dir, output) + ".stored"
}

func receiptOf(p slicechan.Part) string { return fmt.Sprintln(p.Digest, p.Bytes) }

// hasStreamed reports whether a partStreamer of this or an earlier agent has stored the part.
func (t *attempt) hasStreamed(output int, p slicechan.Part) (bool, error) {
	receipt, err := os.ReadFile(t.receiptPath(output))
	return string(receipt) == receiptOf(p), statedisk.IgnoreNotExist(err)
}
