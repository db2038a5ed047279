package spill

import (
	"context"
	"io"
	"math"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/pipeline/vector"
)

// Reader reads the rows of a Sorter in order. It loads the next ranges meanwhile, one for each worker.
type Reader struct {
	s     *Sorter
	cuts  *vector.Batch
	began int // ranges
	ahead []*loading
	at    int   // rows of the first of them that were given out
	left  int64 // rows within the limit
	busy  sync.WaitGroup
	free  chan *loading
}

type loading struct {
	Range
	done  chan struct{}
	err   error
	users atomic.Int32
}

// Read finishes the sorter and begins to read it.
func (s *Sorter) Read(ctx context.Context) (*Reader, error) {
	cuts, err := s.Finish(ctx)
	r := &Reader{s: s, cuts: cuts, left: s.Limit, free: make(chan *loading, 2)}
	if s.Limit == 0 {
		r.left = math.MaxInt64
	}
	return r, err
}

func (r *Reader) loadAhead() {
	for ; len(r.ahead) <= min(r.s.store.account.Workers, 8) && r.began <= r.cuts.Len; r.began++ {
		var l *loading
		select {
		case l = <-r.free:
		default:
			l = &loading{}
		}
		l.done, r.ahead = make(chan struct{}), append(r.ahead, l)
		l.users.Store(1)
		number := r.began
		r.busy.Go(func() {
			defer close(l.done)
			l.err = r.s.Load(&l.Range, r.cuts, number)
		})
	}
}

func (r *Reader) release(l *loading) {
	if l.users.Add(-1) > 0 {
		return
	}
	select {
	case r.free <- l:
	default:
	}
}

// Piece is some sorted rows. One worker copies them out, while others do so with other pieces.
type Piece struct {
	r     *Reader
	parts []piecePart
}

type piecePart struct {
	of   *loading
	rows []int32
}

// Next returns the next n rows, fewer at the end, and then io.EOF. One goroutine at a time calls it.
func (r *Reader) Next(n int) (*Piece, error) {
	p := &Piece{r: r}
	for n = int(min(int64(n), r.left)); n > 0; {
		if r.loadAhead(); len(r.ahead) == 0 {
			break
		}
		l := r.ahead[0]
		if <-l.done; l.err != nil {
			return nil, l.err
		}
		if rows := l.Order[r.at:min(r.at+n, len(l.Order))]; len(rows) > 0 {
			l.users.Add(1)
			p.parts = append(p.parts, piecePart{l, rows})
			r.at, n, r.left = r.at+len(rows), n-len(rows), r.left-int64(len(rows))
		}
		if r.at == len(l.Order) {
			r.ahead[0] = nil
			r.ahead, r.at = r.ahead[1:], 0
			r.release(l)
		}
	}
	if len(p.parts) == 0 {
		return nil, io.EOF
	}
	return p, nil
}

// Each calls f with batches of n rows in turn, the last with fewer, and gives the piece back. b is the memory for them.
func (p *Piece) Each(b *vector.Batch, n int, f func(*vector.Batch) error) error {
	b.Clear()
	for i, part := range p.parts {
		for rows := part.rows; len(rows) > 0; {
			some := rows[:min(n-b.Len, len(rows))]
			if rows = rows[len(some):]; len(some) == n {
				b.Pick(&part.of.Rows, some, nil)
			} else {
				b.Append(&part.of.Rows, some)
			}
			if b.Len < n && i < len(p.parts)-1 {
				continue
			}
			if err := f(b); err != nil {
				return err
			}
			b.Clear()
		}
		p.r.release(part.of)
	}
	return nil
}

// Close waits for the ranges that are being loaded.
func (r *Reader) Close() { r.busy.Wait() }
