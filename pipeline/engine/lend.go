package engine

import (
	"context"
	"encoding/binary"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/frame"
)

// A dead letter holds the record that its row came from. A record of Parquet, Avro or Arrow has no text, and printing each
// one would make good rows pay for dead letters. So such rows cross an edge with their offsets alone, and the slice that
// rejects one asks for its record:
//
//   - The Mark of a data frame is the number of the producer's recordStore. From the first such frame on the edge is lent.
//   - The consumer sends requests back on the edge, and the producer answers each with a Records frame.
//   - At most lentWindow data frames are on their way, so that an answer never waits behind rows.
//   - A Last frame ends the rows. The producer sends the End when the consumer has released it.
const lentWindow = 8

// hearer is a Sender whose peer can send messages back, and teller is the Receiver of that peer.
type (
	hearer interface {
		Sender
		Hear(ctx context.Context) (frame.Back, error)
	}
	teller interface {
		Tell(ctx context.Context, m frame.Back) error
	}
)

// The first word of a message back.
const (
	backTaken   = iota + 1 // a data frame has left the window
	backRequest            // then: the request's number, store<<32 + the most records, and the offset of the first
	backRelease            // no request follows
)

// answerBytes is the size at which an answer takes no further record.
const answerBytes = 1 << 20

// A recordStore returns records of a source by their offsets until the slice ends. It is safe for concurrent use.
type recordStore interface {
	// original appends one record.
	original(dst []byte, o sdk.Origin) ([]byte, error)
	// records appends from one to most records that follow each other, each after four bytes of length.
	records(dst []byte, offset int64, most int) ([]byte, error)
}

// recordStores are those of a slice. vector.Origins.Store is the number of one, from 1.
type recordStores struct {
	mu  sync.Mutex
	all []recordStore
}

func (s *recordStores) add(store recordStore) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, store)
	return len(s.all)
}

func (s *recordStores) get(number int) (recordStore, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if number < 1 || number > len(s.all) {
		return nil, errs.E(errs.Corrupt, "read a rejected row again", "this slice has no store of records with the number %d", number)
	}
	return s.all[number-1], nil
}

// lender is the producer's side of an edge that may be lent.
type lender struct {
	to     hearer
	base   frame.Header
	lent   bool          // only the goroutine that commits uses it
	begun  chan struct{} // closed when the edge is lent
	window chan struct{} // has an element for each data frame on its way
	ended  chan struct{} // closed when the consumer has the End
}

func newLender(to hearer, base frame.Header) *lender {
	return &lender{to: to, base: base, begun: make(chan struct{}), window: make(chan struct{}, lentWindow), ended: make(chan struct{})}
}

// admit waits until a data frame may be sent.
func (l *lender) admit(ctx context.Context, f []byte) error {
	if !l.lent {
		if h, err := frame.ParseHeader(f); err != nil || h.Mark == 0 {
			return err
		}
		l.lent = true
		close(l.begun)
	}
	select {
	case l.window <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// serve answers the consumer until that releases the edge, and then ends it. It calls fail with the error of an answer.
func (r *Run) serve(ctx context.Context, x *edgeExit, fail func(error)) error {
	l := x.lender
	select {
	case <-l.begun:
	case <-ctx.Done():
		return nil
	}
	var answering sync.WaitGroup
	defer answering.Wait()
	turns := make(chan struct{}, r.job.Workers)
	for {
		m, err := l.to.Hear(ctx)
		if err != nil {
			return err
		}
		switch m[0] {
		case backTaken:
			select {
			case <-l.window:
			default:
				return errs.E(errs.Corrupt, "send on edge", "%s has taken a frame that %s has not sent", x.e.To, x.e.From)
			}
		case backRequest:
			turns <- struct{}{}
			answering.Go(func() {
				defer func() { <-turns }()
				if err := r.answer(ctx, l, m); err != nil {
					fail(r.blockError(x.e.from, err))
				}
			})
		case backRelease:
			if err := x.close(ctx); err != nil {
				return err
			}
			close(l.ended)
			return nil
		default:
			return errs.E(errs.Corrupt, "send on edge", "%s sends a message of the unknown kind %d", x.e.To, m[0])
		}
	}
}

func (r *Run) answer(ctx context.Context, l *lender, request frame.Back) error {
	store, err := r.stores.get(int(request[2] >> 32))
	if err != nil {
		return err
	}
	h := l.base
	h.Kind, h.Seq = frame.Records, request[1]
	f, err := store.records(frame.Append(nil, h), int64(request[3]), int(uint32(request[2])))
	if err != nil {
		return err
	}
	if err := frame.Seal(f, 0); err != nil {
		return err
	}
	return l.to.Send(ctx, f)
}

// appendRecord appends what record appends, after its length.
func appendRecord(dst []byte, record func([]byte) []byte) []byte {
	at := len(dst)
	dst = record(append(dst, 0, 0, 0, 0))
	binary.LittleEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst
}

// endLoans is called when the slice has no rows left. It waits until no later slice can ask for records, and then
// releases its own producers. The slices of a plan form no cycle, so all of them get there.
func (r *Run) endLoans(ctx context.Context) error {
	for _, x := range r.exits {
		if x, ok := x.(*edgeExit); ok && x.lender != nil && x.lender.lent {
			select {
			case <-x.lender.ended:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
	for _, b := range r.borrowers {
		if err := b.release(ctx); err != nil {
			return err
		}
	}
	return nil
}
