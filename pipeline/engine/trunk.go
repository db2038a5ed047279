package engine

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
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
	seq   uint64
	data  *[]byte // source: bytes from offset base on
	base  int64
	of    *openedSplit
	f     []byte // frame
	parts []format.ColumnPart
	task  operator.Task
	// skipped rows lie before the parts, and a filter would have dropped them.
	skipped   int64
	split     *split // of a followed source
	unordered bool   // as in connector.Piece
}

func (r *Run) newRoot(ctx context.Context, t *trunk) (root, error) {
	if t.source != nil {
		// Output waits in memory for its turn, so a trunk that may write much takes small chunks.
		switch r.partsEach = 64; {
		case slices.ContainsFunc(t.reach.through, func(b *block) bool { return b.Asks() || b.Step.Func != "" }):
			r.partsEach = 1
		case t.reach.writes && !slices.ContainsFunc(t.reach.ends, func(e *edge) bool { return e.Spreading == nil }):
			r.partsEach = 16 // so that the few rows which a join leaves share frames
		case t.reach.writes:
			r.partsEach = 4
		}
		return r.newSourceRoot(ctx, t.source)
	}
	s := t.in.cut
	if s == nil {
		s = r.spools[t.in]
	}
	s.activate()
	return &frameRoot{r: r, e: t.in, in: s, codec: r.codec(t.in)}, nil
}

// runTrunk carries every chunk of a trunk through it. Without a root it makes that of the trunk.
func (r *Run) runTrunk(ctx context.Context, t *trunk, src root) (err error) {
	if src == nil {
		if src, err = r.newRoot(ctx, t); err != nil {
			return r.blockError(t.source, err)
		}
	}
	first := cmp.Or(t.source, t.total)
	pool := r.resultPool()
	write := func(res *result) error {
		for i, used := range res.used {
			if !used {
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
		if err := write(res); err != nil {
			return err
		}
		output.release(res)
		r.counts.add(res.deltas, res.why, res.began)
		clear(res.deltas)
		clear(res.why)
		pool.Put(res)
		return r.blockError(t.source, r.judge(t.source, false))
	})
	output = newHeld(ctx, &r.job, ord, write)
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
			res.seq, res.err = c.seq, r.blockError(first, err)
			ord.done(res)
			return chunk{}, false
		}
		return c, true
	}
	asking, stopAsking := context.WithCancelCause(ctx)
	defer stopAsking(nil)
	var wg sync.WaitGroup
	for _, w := range r.workers {
		wg.Go(func() {
			w.held, w.asking = output, asking
			for {
				c, ok := take()
				if !ok {
					return
				}
				w.res = pool.Get().(*result)
				w.res.seq, w.res.began = c.seq, time.Now()
				w.cur, w.since, w.position = first, w.res.began.Sub(started), (r.chunks+c.seq+1)<<rowBits
				w.res.err = w.guard(func() error {
					if err := src.load(w, c); err != nil {
						return err
					}
					return w.emptyPorts()
				})
				w.enter(w.cur)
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
	r.chunks += ord.issued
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

// resultPool returns that of a trunk. The rounds of an endless run share one, or each would grow its buffers again.
func (r *Run) resultPool() *sync.Pool {
	if r.results == nil || r.job.Stream == nil {
		r.results = &sync.Pool{New: func() any {
			return &result{
				slots: make([]slot, len(r.exits)), used: make([]bool, len(r.exits)), deltas: make([]delta, len(r.g.blocks)),
			}
		}}
	}
	return r.results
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

// rowBits is the part of a position that counts the rows of a chunk; the rest counts chunks.
const rowBits = 34

// resultsRoot reads the rows that a step puts out by itself.
type resultsRoot struct {
	b       *block
	split   int
	results operator.Results
}

func (t *resultsRoot) next(context.Context) (chunk, error) {
	task, err := t.results.Next()
	return chunk{task: task}, err
}

func (t *resultsRoot) close() error { return t.results.Close() }

func (t *resultsRoot) load(w *worker, c chunk) (err error) {
	in := w.inst(t.b)
	in.from.Split = t.split
	defer in.caught(&err)
	return c.task(in)
}

// frameRoot reads an edge from another slice or from an earlier trunk.
type frameRoot struct {
	r     *Run
	e     *edge
	in    *spool
	codec vector.Codec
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

// load makes the rows that edgeExit.encode wrote. Those of no source are called after the block that sent them.
func (f *frameRoot) load(w *worker, c chunk) error {
	w.cur = f.e.to
	h, err := frame.ParseHeader(c.f)
	if err != nil {
		return errs.E(errs.Corrupt, "read edge", "%w", err)
	}
	if h.Flags&frame.Partial != 0 {
		return w.mergePartial(f.e, h, c.f[frame.HeaderSize:])
	}
	cols := frame.NewCols(c.f[frame.HeaderSize:], h.Rows)
	if f.e.Schema == "" {
		return f.loadRejects(w, cols)
	}
	b, from := &w.received, &w.origins
	from.Source, from.Split, from.Seq, from.Store = f.e.From, int(h.Split&0xffff), h.Seq, int(h.Mark)
	from.Original, from.Stored, from.Marks = nil, nil, nil
	if src := f.r.job.Plan.Numbered(int(h.Split >> 16)); src != nil {
		from.Source = src.Name
	}
	if from.Store != 0 {
		if f.e.cut == nil {
			from.Store = f.r.borrowers[f.e].store(h.Mark)
		}
		store, err := f.r.stores.get(from.Store)
		if err != nil {
			return err
		}
		from.Original, from.Stored = store.original, store.original
	}
	f.codec.Read(cols, b, len(f.e.Use))
	offsets, originals := &w.offsets, &w.originals
	if h.Flags&frame.HasOrigins != 0 {
		vector.ReadColumn(cols, offsets, vector.Type{Width: 8})
	} else {
		offsets.Repeat(&vector.Vector{N: []int64{-1}}, cols.Rows())
	}
	if h.Flags&frame.HasRaw == 0 {
		originals = nil
	} else if vector.ReadColumn(cols, originals, vector.Type{Kind: vector.Text}); f.r.sentLayouts() != nil {
		f.r.layouts.readColumn(cols, from.Source)
	}
	if h.Flags&frame.HasMarks != 0 {
		vector.ReadColumn(cols, &w.marks, vector.Type{Width: 8})
		from.Marks = w.marks.N
	}
	if err := cols.Close(); err != nil {
		return errs.E(errs.Corrupt, "read rows", "from %s: %w", f.e.From, err)
	}
	from.Attach(offsets.N, originals)
	if b.From = from; b.Len == 0 {
		return nil
	}
	return w.deliver(f.e, b)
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
