package spill

import (
	"context"
	"errors"
	"io"
	"math"
	"sync/atomic"

	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/pipeline/vector"
)

// Reader reads a Sorter's rows in order. It prefetches the next ranges in the background, one per worker.
type Reader struct {
	// Inspect, if set before the first read, is called for each range in the background. Part.Marks is its result.
	Inspect func(rows *vector.Batch, order []int32) []int32

	s          *Sorter
	cuts       *vector.Batch
	nextRange  int // index of the next range to load
	prefetched []*rangeLoad
	offset     int   // rows already returned from the first prefetched range
	remaining  int64 // rows remaining under the sorter's Limit
	free       chan *rangeLoad
}

type rangeLoad struct {
	Range
	marks []int32
	done  *parallel.Future
	refs  atomic.Int32
}

// Read finishes the sorter and returns a Reader for its rows.
func (s *Sorter) Read(ctx context.Context) (*Reader, error) {
	cuts, err := s.finishForReader(ctx)
	r := &Reader{s: s, cuts: cuts, remaining: s.Limit, free: make(chan *rangeLoad, max(s.store.account.Workers, 2))}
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
		var chunk Chunk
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
	for ; r.remaining > 0 && len(r.prefetched) <= r.s.store.account.Workers && r.nextRange <= r.cuts.Len; r.nextRange++ {
		var l *rangeLoad
		select {
		case l = <-r.free:
		default:
			l = &rangeLoad{}
		}
		r.prefetched = append(r.prefetched, l)
		l.refs.Store(1)
		number := r.nextRange
		l.done = parallel.Go(func() error {
			err := r.s.Load(&l.Range, r.cuts, number)
			if err == nil && r.Inspect != nil {
				l.marks = r.Inspect(&l.Rows, l.Order)
			}
			return err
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

// Part is a sequence of sorted rows of one range. They are valid until Release.
type Part struct {
	Rows  *vector.Batch
	Order []int32
	Marks []int32 // for the whole range

	r    *Reader
	load *rangeLoad
}

// Share returns a part with other rows of the same range, which must be released too.
func (p Part) Share(order []int32) Part {
	if p.load != nil {
		p.load.refs.Add(1)
	}
	p.Order = order
	return p
}

// Release allows the range's memory to be reused. A Part that no Reader has returned owns no memory.
func (p Part) Release() {
	if p.load != nil {
		p.r.release(p.load)
	}
}

// NextPart returns at most n rows, and then io.EOF. It must not be called concurrently.
func (r *Reader) NextPart(n int) (Part, error) {
	for r.prefetch(); len(r.prefetched) > 0 && r.remaining > 0; r.prefetch() {
		l := r.prefetched[0]
		if err := l.done.Wait(); err != nil {
			return Part{}, err
		}
		rows := l.Order[r.offset:]
		rows = rows[:min(int64(len(rows)), int64(n), r.remaining)]
		p := Part{Rows: &l.Rows, Marks: l.marks, r: r, load: l}.Share(rows)
		r.offset, r.remaining = r.offset+len(rows), r.remaining-int64(len(rows))
		if r.offset == len(l.Order) {
			r.prefetched[0] = nil
			r.prefetched, r.offset = r.prefetched[1:], 0
			r.release(l)
		}
		if len(rows) > 0 {
			return p, nil
		}
		p.Release()
	}
	return Part{}, io.EOF
}

// Chunk is a sequence of sorted rows. Different workers can copy the rows out of different chunks concurrently.
type Chunk []Part

// Next returns the next n rows, or fewer at the end, and then io.EOF. It must not be called concurrently.
func (r *Reader) Next(n int) (c Chunk, _ error) {
	for n > 0 {
		p, err := r.NextPart(n)
		if errors.Is(err, io.EOF) && len(c) > 0 {
			break
		}
		if err != nil {
			return nil, err
		}
		c, n = append(c, p), n-len(p.Order)
	}
	return c, nil
}

// AppendTo appends the rows to b, and then releases the chunk.
func (c Chunk) AppendTo(b *vector.Batch) {
	for _, p := range c {
		b.Append(p.Rows, p.Order)
		p.Release()
	}
}

// Each calls f with successive batches of n rows, and then releases the chunk. The last batch may be smaller. b is
// used as storage for the batches.
func (c Chunk) Each(b *vector.Batch, n int, f func(*vector.Batch) error) error {
	b.Clear()
	for i, part := range c {
		for rows := part.Order; len(rows) > 0; {
			next := rows[:min(n-b.Len, len(rows))]
			rows = rows[len(next):]
			if len(next) == n {
				b.Pick(part.Rows, next, nil)
			} else {
				b.Append(part.Rows, next)
			}
			if b.Len < n && i < len(c)-1 {
				continue
			}
			if err := f(b); err != nil {
				return err
			}
			b.Clear()
		}
		part.Release()
	}
	return nil
}

// Close waits for any prefetches to finish.
func (r *Reader) Close() {
	for _, l := range r.prefetched {
		_ = l.done.Wait() // Nobody reads these rows.
	}
}
