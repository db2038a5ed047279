package engine

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

// spoolMemory is how many bytes of frames a spool holds in memory. Those of the edges into a slice hold twice that together.
const spoolMemory = 4 << 20

// A spool is a queue of frames between a producer and a trunk that reads them.
//
// While the reader is not active, the producer is never held back: what exceeds the
// memory goes to a file. Without that a pipeline could lock itself: a slice that first
// loads one edge and then reads another would block the producer of both on the second
// (and the producer would never finish the first). Once the reader is active, the
// producer waits for it as on any bounded queue.
type spool struct {
	space scratch.Space

	mu     sync.Mutex
	cond   *sync.Cond
	mem    [][]byte
	bytes  int
	most   int
	file   scratch.File // holds frames later than those in mem
	rd, wr int64
	active bool
	closed bool
}

// newSpool makes a spool; space is nil where there is no disk.
func newSpool(space scratch.Space) *spool {
	s := &spool{space: cmp.Or(space, scratch.Memory()), most: spoolMemory}
	s.cond = sync.NewCond(&s.mu)
	return s
}

// Share implements sharer. It is called before the first frame.
func (s *spool) Share(edges int) { s.most = 2 * spoolMemory / max(edges, 2) }

// Send appends a frame, which the spool then owns.
func (s *spool) Send(ctx context.Context, f []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case s.wr == s.rd && (s.bytes+len(f) <= s.most || len(s.mem) == 0):
			s.mem = append(s.mem, f)
			s.bytes += len(f)
			s.cond.Broadcast()
			return nil
		case !s.active:
			return s.spill(f)
		}
		s.wait(ctx)
	}
}

func (s *spool) spill(f []byte) error {
	const op = "spool frames"
	if s.file == nil {
		var err error
		if s.file, err = s.space.New(); err != nil {
			return errs.Wrap(op, err)
		}
	}
	var n [4]byte
	binary.LittleEndian.PutUint32(n[:], uint32(len(f)))
	if _, err := s.file.WriteAt(n[:], s.wr); err != nil {
		return errs.Wrap(op, err)
	}
	if _, err := s.file.WriteAt(f, s.wr+4); err != nil {
		return errs.Wrap(op, err)
	}
	s.wr += 4 + int64(len(f))
	return nil
}

// Close ends the queue: the reader gets io.EOF after the last frame.
func (s *spool) Close(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.cond.Broadcast()
	return nil
}

// activate tells that the reader has started.
func (s *spool) activate() {
	s.mu.Lock()
	s.active = true
	s.cond.Broadcast()
	s.mu.Unlock()
}

// wait returns when the spool has changed or ctx has ended. The caller holds mu.
func (s *spool) wait(ctx context.Context) {
	defer context.AfterFunc(ctx, s.wake)()
	s.cond.Wait()
}

func (s *spool) wake() {
	s.mu.Lock()
	s.cond.Broadcast()
	s.mu.Unlock()
}

// Recv returns the oldest frame, or io.EOF.
func (s *spool) Recv(ctx context.Context) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case len(s.mem) > 0:
			f := s.mem[0]
			s.mem[0] = nil
			s.mem = s.mem[1:]
			s.bytes -= len(f)
			s.cond.Broadcast()
			return f, nil
		case s.rd < s.wr:
			return s.unspill()
		case s.closed:
			return nil, io.EOF
		}
		s.wait(ctx)
	}
}

func (s *spool) unspill() ([]byte, error) {
	const op = "read spooled frames"
	var n [4]byte
	if _, err := s.file.ReadAt(n[:], s.rd); err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	f := make([]byte, binary.LittleEndian.Uint32(n[:]))
	if _, err := s.file.ReadAt(f, s.rd+4); err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	s.rd += 4 + int64(len(f))
	if s.rd == s.wr {
		s.rd, s.wr = 0, 0
		s.cond.Broadcast()
	}
	return f, nil
}

// release gives the file back.
func (s *spool) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		s.file.Close()
		s.file = nil
	}
}
