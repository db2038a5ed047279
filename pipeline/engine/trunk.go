package engine

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/frame"
)

// A root gives out the chunks of a trunk. next is called under a lock, in the order of
// the sequence numbers; it returns io.EOF after the last chunk. load turns a chunk into
// rows and sends them on their way; workers call it concurrently.
type root interface {
	next(ctx context.Context) (chunk, error)
	load(w *worker, c chunk) error
	close() error
}

// chunk is what next returns: one of its parts is set, by root.
type chunk struct {
	seq  uint64
	data *[]byte // source: bytes from offset base on
	base int64
	of   *openedSplit
	f    []byte // frame
	// partners are rows of a right side from disk, for the rows of f.
	partners []record
	before   uint64 // rows of the join that come before those of f
	part     format.ColumnPart
	from     int // total: results [from, to)
	to       int
}

// totalRows is how many results of an aggregate make a chunk. It bounds what the steps behind
// it hold (see piece), and is the same in every slice, because samples depend on it.
const totalRows = 512

func (r *Run) newRoot(ctx context.Context, t *trunk, split int) (root, error) {
	switch {
	case t.late != nil:
		return r.newLateRoot(t)
	case t.source != nil:
		return r.newSourceRoot(ctx, t.source)
	case t.total != nil:
		return &totalRoot{r: r, b: t.total, split: split, total: r.totals[t.total.Name]}, nil
	}
	s := t.in.cut
	if s == nil {
		s = r.spools[t.in]
	}
	s.activate()
	return &frameRoot{r: r, e: t.in, in: s, batches: map[*worker]Batch{}}, nil
}

// runTrunk carries every chunk of a trunk through it. Its number in the slice is a split of what an
// aggregate makes.
func (r *Run) runTrunk(ctx context.Context, t *trunk, number int) (err error) {
	src, err := r.newRoot(ctx, t, number)
	if err != nil {
		return r.blockError(t.source, err)
	}
	pool := sync.Pool{New: func() any {
		return &result{
			slots: make([]slot, len(r.exits)), used: make([]bool, len(r.exits)), deltas: make([]delta, len(r.g.blocks)),
		}
	}}
	write := func(res *result, all bool) error {
		for i, used := range res.used {
			if !used || !all && !inPieces(res.slots[i]) {
				continue
			}
			if err := r.exits[i].commit(ctx, res.slots[i]); err != nil {
				return r.blockError(r.exitBlock(i), err)
			}
			res.slots[i].reset()
			res.used[i] = false
		}
		return nil
	}
	var output *held
	ord := newOrder(r.job.Workers*2+2, func(res *result) error {
		if err := write(res, true); err != nil {
			return err
		}
		output.release(res)
		r.counts.add(res.deltas, res.why, res.began)
		clear(res.deltas)
		clear(res.why)
		pool.Put(res)
		return r.blockError(t.source, r.judge(t.source, false))
	})
	output = newHeld(ctx, &r.job, ord, func(res *result) error { return write(res, false) })
	stop := context.AfterFunc(ctx, ord.wake)
	defer stop()

	var mu sync.Mutex // guards src.next and the order of sequence numbers
	done := false
	take := func() (c chunk, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if done || !ord.wait(ctx) {
			return chunk{}, false
		}
		c, err := src.next(ctx)
		if errors.Is(err, io.EOF) {
			done = true
			return chunk{}, false
		}
		c.seq = ord.issue()
		if err != nil {
			done = true
			res := pool.Get().(*result)
			res.seq, res.err = c.seq, r.blockError(t.source, err)
			ord.done(res)
			return chunk{}, false
		}
		return c, true
	}
	asking, stopAsking := context.WithCancelCause(ctx)
	defer stopAsking(nil)
	var wg sync.WaitGroup
	for n := range r.job.Workers {
		wg.Go(func() {
			w := newWorker(r, output)
			w.number, w.asking = n, asking
			for {
				c, ok := take()
				if !ok {
					return
				}
				w.res = pool.Get().(*result)
				w.res.seq, w.res.began = c.seq, time.Now()
				w.cur = t.source
				w.res.err = w.guard(func() error {
					if err := src.load(w, c); err != nil {
						return err
					}
					w.res.prepare()
					return nil
				})
				failure := w.res.err // done gives the result away
				if failure != nil && asking.Err() != nil && w.cur != nil && w.cur.Asks() {
					w.res.err = context.Cause(asking) // the failure that has cut this chunk off
				}
				ord.done(w.res)
				if failure = cmp.Or(failure, ord.failed()); failure != nil {
					stopAsking(failure)
				}
			}
		})
	}
	wg.Wait()
	err = ord.failed()
	r.settle(err)
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err == nil {
		err = r.blockError(t.source, r.judge(t.source, true))
	}
	return errors.Join(err, src.close())
}

func (r *Run) exitBlock(i int) *block {
	s := r.g.exits[i]
	if s.block != nil {
		return s.block
	}
	if s.edge.from != nil {
		return s.edge.from
	}
	return s.edge.to
}

// totalRoot reads the result of an aggregate.
type totalRoot struct {
	r     *Run
	b     *block
	split int
	total Total
	at    int
}

func (t *totalRoot) next(context.Context) (chunk, error) {
	n := t.total.Len()
	if t.at >= n {
		return chunk{}, io.EOF
	}
	c := chunk{from: t.at, to: min(t.at+totalRows, n)}
	t.at = c.to
	return c, nil
}

func (t *totalRoot) close() error { return nil }

func (t *totalRoot) load(w *worker, c chunk) error {
	w.cur = t.b
	in := w.inst(t.b)
	in.out.Reset()
	m := in.out.Meta()
	m.Source, m.Split, m.Seq, m.Base = t.b.Name, t.split, c.seq, 0
	if err := t.total.Fill(in.out, c.from, c.to); err != nil {
		return err
	}
	// A group has no bytes in a source: for whoever rejects it, they are the row as JSON.
	// A row that JSON cannot express has none.
	for _, e := range t.b.out {
		if !e.raw {
			continue
		}
		typ := t.r.types[t.b.Name]
		var raw []byte
		for i := range in.out.Len() {
			row, err := typ.AppendJSON(raw, in.out, i)
			if err != nil {
				continue
			}
			m.Origins[i].Pos, m.Origins[i].Len = uint32(len(raw)), uint32(len(row)-len(raw))
			raw = row
		}
		m.Raw = raw
		break
	}
	return w.emit(t.b, in, in.out)
}

// frameRoot reads an edge from another slice or from an earlier trunk.
type frameRoot struct {
	r  *Run
	e  *edge
	in *spool

	mu      sync.Mutex
	batches map[*worker]Batch
}

func (f *frameRoot) next(ctx context.Context) (chunk, error) {
	for {
		b, err := f.in.Recv(ctx)
		if err != nil {
			return chunk{}, err
		}
		h, err := frame.ParseHeader(b)
		if err != nil {
			return chunk{}, errs.E(errs.Corrupt, "read edge", "%w", err)
		}
		if h.Kind == frame.Data { // a cut ends with an End that its spool's end repeats
			return chunk{f: b}, nil
		}
	}
}

func (f *frameRoot) close() error { return nil }

func (f *frameRoot) batch(w *worker) Batch {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.batches[w]
	if b == nil {
		b = f.r.edgeType[f.e.idx].New()
		f.batches[w] = b
	}
	return b
}

func (f *frameRoot) load(w *worker, c chunk) error {
	w.cur = f.e.to
	if f.e.Schema == "" {
		h, err := frame.ParseHeader(c.f)
		if err != nil {
			return errs.E(errs.Corrupt, "read edge", "%w", err)
		}
		return f.loadRejects(w, frame.NewCols(c.f[frame.HeaderSize:], h.Rows))
	}
	b := f.batch(w)
	if err := f.r.decodeFrame(c.f, f.r.edgeType[f.e.idx], f.e.From, b); err != nil {
		return err
	}
	return w.deliver(f.e, b)
}

// decodeFrame makes the rows that edgeExit.encode wrote. Those of no source are called after from.
func (r *Run) decodeFrame(data []byte, typ Type, from string, b Batch) error {
	h, err := frame.ParseHeader(data)
	if err != nil {
		return errs.E(errs.Corrupt, "read rows", "%w", err)
	}
	cols := frame.NewCols(data[frame.HeaderSize:], h.Rows)
	b.Reset()
	m := b.Meta()
	m.Source, m.Split, m.Seq = from, int(h.Split&0xffff), h.Seq
	if src := r.g.plan.Numbered(int(h.Split >> 16)); src != nil {
		m.Source = src.Name
	}
	typ.Decode(cols, b)
	var offsets, lens []byte
	if h.Flags&frame.HasOrigins != 0 {
		offsets = cols.Fixed(8)
	}
	if h.Flags&frame.HasRaw != 0 {
		lens, m.Raw = cols.Strings()
		if l := r.sentLayouts(); l != nil {
			l.readColumn(cols, m.Source)
		}
	}
	if err := cols.Close(); err != nil {
		return errs.E(errs.Corrupt, "read rows", "from %s: %w", from, err)
	}
	pos := uint32(0)
	for i := range b.Len() {
		o := sdk.Origin{Offset: -1}
		if offsets != nil {
			o.Offset = int64(frame.U64(offsets, i))
		}
		if lens != nil {
			o.Pos, o.Len = pos, uint32(frame.Len(lens, i))
			pos += o.Len
		}
		m.Origins = append(m.Origins, o)
	}
	return nil
}

// loadRejects writes the lines of an edge of rejected rows to their dlq.
func (f *frameRoot) loadRejects(w *worker, cols *frame.Cols) error {
	_, data := cols.Strings()
	rows := int64(cols.Rows())
	if err := cols.Close(); err != nil {
		return errs.E(errs.Corrupt, "read edge", "%s to %s: %w", f.e.From, f.e.To, err)
	}
	d := w.delta(f.e.to)
	d.in += rows
	if f.e.to.exit < 0 {
		return nil
	}
	s := w.slot(f.e.to.exit).(*byteSlot)
	s.buf = append(s.buf, data...)
	s.rows += rows
	d.out += rows
	d.bytes += int64(len(data))
	return nil
}
