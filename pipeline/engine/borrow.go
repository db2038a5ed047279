package engine

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/frame"
)

// borrower is the consumer's side of an edge that may be lent; lend.go has the protocol.
type borrower struct {
	r       *Run
	ctx     context.Context // of the run: a step that rejects a row has none
	back    teller
	lent    bool          // set before the first such frame reaches the spool
	waiting chan []byte   // data frames on their way to the spool; closed by the Last frame
	ended   chan struct{} // closed by the End

	mu      sync.Mutex
	asked   uint64
	answers map[uint64]chan []byte
	stores  map[int64]int // the number here of each store of the producer
}

func (r *Run) newBorrower(ctx context.Context, back teller) *borrower {
	return &borrower{
		r: r, ctx: ctx, back: back, waiting: make(chan []byte, lentWindow), ended: make(chan struct{}),
		answers: map[uint64]chan []byte{}, stores: map[int64]int{},
	}
}

// pass moves data frames to the spool, so that the goroutine that receives answers never waits for the steps.
func (b *borrower) pass(ctx context.Context, s *spool) error {
	for {
		select {
		case f, ok := <-b.waiting:
			if !ok {
				return s.Close(ctx)
			}
			if err := b.back.Tell(ctx, frame.Back{backTaken}); err != nil {
				return err
			}
			if err := s.Send(ctx, f); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// answered hands the body of a Records frame to whoever has asked, and reports whether somebody has.
func (b *borrower) answered(request uint64, body []byte) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	answer, ok := b.answers[request]
	if delete(b.answers, request); ok {
		answer <- body
	}
	return ok
}

func (b *borrower) release(ctx context.Context) error {
	if !b.lent {
		return nil
	}
	if err := b.back.Tell(ctx, frame.Back{backRelease}); err != nil {
		return err
	}
	select {
	case <-b.ended:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// store returns the number in this slice of a store of the producer.
func (b *borrower) store(theirs int64) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stores[theirs] == 0 {
		b.stores[theirs] = b.r.stores.add(&borrowed{of: b, number: uint64(theirs)})
	}
	return b.stores[theirs]
}

// Where rejected rows lie within nearRows of each other, printing the records between them takes less time than a
// request for each. Requests then double in size, up to mostAsked records.
const (
	nearRows  = 256
	mostAsked = 4096
)

// borrowed is a recordStore of another slice.
type borrowed struct {
	of     *borrower
	number uint64

	mu     sync.Mutex
	recent []span // the oldest first
}

// span is an answer.
type span struct {
	first   int64
	asked   int
	records [][]byte
}

func (s *borrowed) records(dst []byte, offset int64, most int) ([]byte, error) {
	b, answer := s.of, make(chan []byte, 1)
	b.mu.Lock()
	b.asked++
	request := frame.Back{backRequest, b.asked, s.number<<32 | uint64(most), uint64(offset)}
	b.answers[b.asked] = answer
	b.mu.Unlock()
	if err := b.back.Tell(b.ctx, request); err != nil {
		return dst, err
	}
	select {
	case body := <-answer:
		return append(dst, body...), nil
	case <-b.ctx.Done():
		return dst, context.Cause(b.ctx)
	}
}

func (s *borrowed) original(dst []byte, o sdk.Origin) ([]byte, error) {
	if o.Offset < 0 {
		return dst, nil
	}
	record, most := s.find(o.Offset)
	if most == 0 {
		return append(dst, record...), nil
	}
	body, err := s.records(nil, o.Offset, most)
	if err != nil {
		return dst, err
	}
	got := span{first: o.Offset, asked: most}
	for len(body) >= 4 && int(binary.LittleEndian.Uint32(body)) <= len(body)-4 {
		end := 4 + int(binary.LittleEndian.Uint32(body))
		got.records, body = append(got.records, body[4:end]), body[end:]
	}
	if len(body) > 0 || len(got.records) == 0 {
		return dst, errs.E(errs.Corrupt, "read a rejected row again", "the answer of the source's slice is malformed")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.recent = append(s.recent, got); len(s.recent) > s.of.r.job.Workers {
		s.recent = slices.Delete(s.recent, 0, 1)
	}
	return append(dst, got.records[0]...), nil
}

// find returns a record of a recent answer, or else how many records to ask for.
func (s *borrowed) find(offset int64) (record []byte, most int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	near := -1
	for i, r := range s.recent {
		switch at := offset - r.first; {
		case at < 0:
		case at < int64(len(r.records)):
			return r.records[at], 0
		case at < int64(len(r.records)+nearRows):
			near = i
		}
	}
	if near < 0 {
		return nil, 1
	}
	most = min(2*s.recent[near].asked, mostAsked)
	s.recent = slices.Delete(s.recent, near, near+1)
	return nil, most
}
