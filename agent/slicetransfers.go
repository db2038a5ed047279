package agent

import (
	"context"
	"errors"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/agent/workload"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// sliceTransfers serves the slicechan.TransferRequests of a running slice. One goroutine calls handle and stop.
type sliceTransfers struct {
	*attempt
	conn *slicechan.Conn
	// running has a slot for each goroutine. It blocks a slice that sends requests, but does not read the answers.
	running chan struct{}
	reads   signedReads

	activeMu sync.Mutex
	active   map[uint64]*transfer
}

type transfer struct {
	cancel context.CancelFunc
	ended  chan struct{}
}

func newSliceTransfers(t *attempt, conn *slicechan.Conn) *sliceTransfers {
	return &sliceTransfers{attempt: t, conn: conn, running: make(chan struct{}, 2*slicechan.MaxTransfers), active: map[uint64]*transfer{}}
}

// handle ends the transfer that has the request's ID, if there is one, and starts the requested transfer.
func (s *sliceTransfers) handle(ctx context.Context, req *slicechan.TransferRequest) {
	s.activeMu.Lock()
	earlier := s.active[req.ID]
	s.activeMu.Unlock()
	if earlier != nil {
		earlier.cancel()
		<-earlier.ended
	}
	if req.Part == nil && req.Scratch == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	x := &transfer{cancel, make(chan struct{})}
	if !s.register(req.ID, x) {
		s.finish(ctx, req.ID, errs.E(errs.Invalid, "use the artifact store", "the slice has more than %d transfers", slicechan.MaxTransfers))
		cancel()
		return
	}
	s.running <- struct{}{}
	go func() {
		defer func() { <-s.running }()
		defer close(x.ended)
		defer cancel()
		err := s.run(ctx, req)
		s.activeMu.Lock()
		delete(s.active, req.ID) // before the answer, which lets the slice start another
		s.activeMu.Unlock()
		s.finish(ctx, req.ID, err)
	}()
}

func (s *sliceTransfers) register(id uint64, x *transfer) bool {
	s.activeMu.Lock()
	defer s.activeMu.Unlock()
	if len(s.active) == slicechan.MaxTransfers {
		return false
	}
	s.active[id] = x
	return true
}

func (s *sliceTransfers) run(ctx context.Context, req *slicechan.TransferRequest) error {
	if req.Part != nil {
		return s.storePart(ctx, req.ID, *req.Part)
	}
	return s.accessScratch(ctx, req.ID, req.Scratch)
}

func (s *sliceTransfers) finish(ctx context.Context, id uint64, cause error) {
	if ctx.Err() != nil { // The slice has cancelled the request, or will repeat it for the next agent.
		return
	}
	answer := &slicechan.Transfer{ID: id, Done: true}
	if cause != nil {
		answer.Fail = slicechan.FailWith(cause)
	}
	if err := s.conn.Send(slicechan.Down{Transfer: answer}); err != nil && !workload.IsSocketClosed(err) {
		s.log.Warn("cannot answer a transfer", "err", s.killOnError(ctx, err))
	}
}

// stop ends all transfers, and waits for their goroutines.
func (s *sliceTransfers) stop() {
	s.activeMu.Lock()
	for _, x := range s.active {
		x.cancel()
	}
	s.activeMu.Unlock()
	for range cap(s.running) {
		s.running <- struct{}{}
	}
}

// pipeEnd is an index into the result of pipe(2).
type pipeEnd int

const (
	readEnd pipeEnd = iota
	writeEnd
)

// withPipe calls use with one end of a new pipe, and sends the other end to the slice.
func (s *sliceTransfers) withPipe(ctx context.Context, id uint64, own pipeEnd, use func(*os.File) error) error {
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil { // With os.Pipe, the slice could not interrupt a call.
		return errs.E(errs.Unavailable, "create a pipe", "%w", err)
	}
	ours, theirs := os.NewFile(uintptr(ends[own]), "transfer"), os.NewFile(uintptr(ends[1-own]), "transfer")
	defer ours.Close()
	defer context.AfterFunc(ctx, func() { ours.Close() })()
	if err := errors.Join(s.conn.SendFile(slicechan.Down{Transfer: &slicechan.Transfer{ID: id}}, theirs), theirs.Close()); err != nil {
		return err
	}
	return use(ours)
}
