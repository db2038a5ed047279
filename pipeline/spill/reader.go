package spill

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/pipeline/vector"
)

// Reader reads a Sorter's rows in order. It prefetches the next ranges in the background, one per worker.
type Reader struct {
	s          *Sorter
	cuts       *vector.Batch
	nextRange  int // index of the next range to load
	prefetched []*rangeLoad
	offset     int   // rows already returned from the first prefetched range
	remaining  int64 // rows remaining under the sorter's Limit
	prefetches sync.WaitGroup
	free       chan *rangeLoad
}

type rangeLoad struct {
	Range
	done chan struct{}
	err  error
	refs atomic.Int32
}

// Read finishes the sorter and returns a Reader for its rows.
func (s *Sorter) Read(ctx context.Context) (*Reader, error) {
	cuts, err := s.finishForReader(ctx)
	r := &Reader{s: s, cuts: cuts, remaining: s.Limit, free: make(chan *rangeLoad, 2)}
	if s.Limit == 0 {
		r.remaining = math.MaxInt64
	}
	return r, err
}

// Each finishes the sorter and calls f with its rows in order.
func (s *Sorter) Each(ctx context.Context, f func(*vector.Batch) error) error {
	r, err := s.Read(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	const rows = 1024
	var b vector.Batch
	for err == nil {
		var chunk *Chunk
		if chunk, err = r.Next(rows); err == nil {
			err = chunk.Each(&b, rows, f)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (r *Reader) prefetch() {
	for ; len(r.prefetched) <= min(r.s.store.account.Workers, 8) && r.nextRange <= r.cuts.Len; r.nextRange++ {
		var l *rangeLoad
		select {
		case l = <-r.free:
		default:
			l = &rangeLoad{}
		}
		l.done, r.prefetched = make(chan struct{}), append(r.prefetched, l)
		l.refs.Store(1)
		number := r.nextRange
		r.prefetches.Go(func() {
			defer close(l.done)
			l.err = r.s.Load(&l.Range, r.cuts, number)
		})
	}
}

func (r *Reader) release(l *rangeLoad) {
	if l.refs.Add(-1) > 0 {
		return
	}
	select {
	case r.free <- l:
	default:
	}
}

// Chunk is a sequence of consecutive sorted rows. Different workers can copy the rows out of different chunks
// concurrently.
type Chunk struct {
	r     *Reader
	parts []chunkPart
}

type chunkPart struct {
	load *rangeLoad
	rows []int32
}

// Next returns the next n rows, or fewer at the end, and then io.EOF. It must not be called concurrently.
func (r *Reader) Next(n int) (*Chunk, error) {
	p := &Chunk{r: r}
	for n = int(min(int64(n), r.remaining)); n > 0; {
		r.prefetch()
		if len(r.prefetched) == 0 {
			break
		}
		l := r.prefetched[0]
		<-l.done
		if l.err != nil {
			return nil, l.err
		}
		if rows := l.Order[r.offset:min(r.offset+n, len(l.Order))]; len(rows) > 0 {
			l.refs.Add(1)
			p.parts = append(p.parts, chunkPart{l, rows})
			r.offset, n, r.remaining = r.offset+len(rows), n-len(rows), r.remaining-int64(len(rows))
		}
		if r.offset == len(l.Order) {
			r.prefetched[0] = nil
			r.prefetched, r.offset = r.prefetched[1:], 0
			r.release(l)
		}
	}
	if len(p.parts) == 0 {
		return nil, io.EOF
	}
	return p, nil
}

// Each calls f with successive batches of n rows, and then releases the chunk. The last batch may be smaller. b is
// used as storage for the batches.
func (p *Chunk) Each(b *vector.Batch, n int, f func(*vector.Batch) error) error {
	b.Clear()
	for i, part := range p.parts {
		for rows := part.rows; len(rows) > 0; {
			next := rows[:min(n-b.Len, len(rows))]
			rows = rows[len(next):]
			if len(next) == n {
				b.Pick(&part.load.Rows, next, nil)
			} else {
				b.Append(&part.load.Rows, next)
			}
			if b.Len < n && i < len(p.parts)-1 {
				continue
			}
			if err := f(b); err != nil {
				return err
			}
			b.Clear()
		}
		p.r.release(part.load)
	}
	return nil
}

// Close waits for any prefetches to finish.
func (r *Reader) Close() { r.prefetches.Wait() }
