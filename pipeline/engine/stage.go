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
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/parallel"
)

// A chunkReader is the input of a stage. next returns the next chunk, or io.EOF after the last one; it is called
// under a lock, in sequence order. load decodes a chunk and pushes its rows through the stage; workers call it
// concurrently.
type chunkReader interface {
	next(ctx context.Context) (chunk, error)
	load(w *worker, c chunk) error
	close() error
}

// chunk is one unit of work. Which fields are set depends on the chunkReader that returned it.
type chunk struct {
	seq    uint64
	commit *parallel.Task
	source files.Chunk
	frame  []byte // frame received on an edge
	task   operator.Task
	block  shuffle.Block

	split     *streaming.Split // set for an unbounded source
	unordered bool             // as in connector.Piece
}

func (r *Run) newChunkReader(ctx context.Context, t *stage) (chunkReader, error) {
	if t.source != nil {
		from, err := t.source.input.Read(ctx, partsPerChunk(t))
		if err != nil {
			return nil, err
		}
		return &sourceReader{b: t.source, from: from}, nil
	}
	if r.task != nil && t.in.from == nil {
		return r.task.openEdge(ctx, t.in)
	}
	t.in.inbound.Activate()
	return &frameReader{e: t.in, nextFrame: t.in.inbound.Next}, nil
}

// partsPerChunk returns how many parts of a columnar source a chunk may have. Output is buffered in memory until it
// can be committed, so a stage that may write a lot uses small chunks.
func partsPerChunk(t *stage) files.PartsPerChunk {
	switch {
	case slices.ContainsFunc(t.reach.steps, func(b *block) bool { return b.UsesLLM() || b.Step.Func != "" }):
		return files.SingleParts
	case t.reach.writes && !slices.ContainsFunc(t.reach.outEdges, func(e *edge) bool { return e.Routing == nil }):
		return files.PartsPerChunk{First: 1, Max: 16} // so that the few rows that remain after a join can share frames
	case t.reach.writes:
		return files.PartsPerChunk{First: 1, Max: 4}
	case onlyLoadsJoins(t):
		// Reading pages is most of such a stage, and workers that share a row group would wait for each other. The
		// others can start on the next table instead.
		return files.PartsPerChunk{First: 32, Max: 64}
	}
	return files.PartsPerChunk{First: 1, Max: 64}
}

// onlyLoadsJoins reports whether a stage does nothing but choose rows and columns for the right sides of joins.
func onlyLoadsJoins(t *stage) bool {
	computes := func(b *block) bool {
		switch b.Op.(type) {
		case operator.Filter, *operator.Projection:
			return false
		}
		return true
	}
	goesElsewhere := func(e *edge) bool { return !e.isBuildSide() }
	return len(t.reach.outEdges) > 0 && !slices.ContainsFunc(t.reach.outEdges, goesElsewhere) && !slices.ContainsFunc(t.reach.steps, computes)
}

// runStage processes every chunk of a stage, using all workers. If src is nil, it creates the stage's own reader.
func (r *Run) runStage(ctx context.Context, t *stage, src chunkReader) (err error) {
	if src == nil {
		if src, err = r.newChunkReader(ctx, t); err != nil {
			return r.blockError(t.source, err)
		}
	}
	inputBlock := cmp.Or(t.source, t.holder)
	pool, quota := r.resultPool(), quotaOf(src)
	lane := cmp.Or(t.lane, r.lanes[0].Load())
	workers, firstChunk := lane.workersFor(src), r.passChunks(0)
	trace := &stageTrace{jobs: parallel.NewPool(len(workers))}
	write := func(res *chunkResult) error {
		res.commit.Enter()
		defer res.commit.Leave()
		for i, used := range res.used {
			if !used {
				continue
			}
			if err := r.exits[i].commit(ctx, res.slots[i]); err != nil {
				return r.blockError(r.exitBlock(i), err)
			}
			res.slots[i].Reset()
			res.used[i] = false
		}
		return nil
	}
	var output *outputLimiter
	ord := newReorderBuffer(r.job.Workers*2+2, func(res *chunkResult) error {
		if err := write(res); err != nil {
			return err
		}
		output.release(res)
		trace.endCommit(res.commit)
		r.counts.add(res.deltas, res.reasons, res.began)
		met := quota.commit(res)
		clear(res.deltas)
		clear(res.reasons)
		pool.Put(res)
		return cmp.Or(r.blockError(t.source, r.checkRejectLimit(t.source, false)), met)
	})
	ord.slowStart = quota != nil
	output = newOutputLimiter(ctx, &r.job, ord, write)
	stop := context.AfterFunc(ctx, ord.wake)
	defer stop()

	var mu sync.Mutex // guards src.next and the order of sequence numbers
	done := false
	nextChunk := func() (c chunk, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if done || !ord.wait(ctx) {
			return chunk{}, false
		}
		commit := trace.beginRead(ord.issued, ord.commitsBeforeIssue())
		c, err := src.next(ctx)
		trace.read.Advance()
		if done = err != nil; done {
			if lane.exhausted != nil {
				lane.exhausted()
			}
			trace.jobs.End()
		}
		if errors.Is(err, io.EOF) {
			return chunk{}, false
		}
		c.seq, c.commit = ord.issue(), commit
		if err != nil {
			res := pool.Get().(*chunkResult)
			res.seq, res.commit, res.err = c.seq, commit, r.blockError(inputBlock, err)
			ord.submit(res)
			return chunk{}, false
		}
		return c, true
	}
	llmCtx, cancelLLM := context.WithCancelCause(ctx)
	defer cancelLLM(nil)
	var wg sync.WaitGroup
	for _, w := range workers {
		wg.Go(func() {
			w.limiter, w.llmCtx, w.quota, w.trace = output, llmCtx, quota, trace
			for {
				c, ok := nextChunk()
				if !ok {
					return
				}
				w.res = pool.Get().(*chunkResult)
				w.res.seq, w.res.commit, w.res.began = c.seq, c.commit, time.Now()
				w.cur, w.enteredAt, w.position = inputBlock, w.res.began.Sub(clockBase), (firstChunk+c.seq+1)<<rowBits
				w.res.err = w.guard(func() error {
					if err := src.load(w, c); err != nil {
						return err
					}
					if err := w.flushPorts(); err != nil || !w.res.overflow {
						return err
					}
					return errPositions
				})
				w.enter(w.cur)
				trace.jobs.End()
				failure := w.res.err // submit takes ownership of the result
				if failure != nil && llmCtx.Err() != nil && w.cur != nil && w.cur.UsesLLM() {
					w.res.err = context.Cause(llmCtx) // report the failure that cancelled this chunk
				}
				ord.submit(w.res)
				failure = cmp.Or(failure, ord.failed())
				if failure != nil {
					cancelLLM(failure)
				}
			}
		})
	}
	wg.Wait()
	trace.wait(ord.next)
	r.passChunks(firstChunk + ord.issued)
	if err = ord.failed(); errors.Is(err, errQuotaMet) {
		err = nil
	}
	r.finalizePanic(err)
	if ord.failedChunk != nil && r.stream == nil {
		err = errs.Join(err, r.keepFailedChunk(ctx, ord.failedChunk))
	}
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err == nil {
		err = r.blockError(t.source, r.checkRejectLimit(t.source, true))
	}
	return errors.Join(err, src.close())
}

// passChunks records that the chunk numbers below end are in use, and returns the first one that is free. Stages that
// overlap may use the same numbers, because their positions never meet in one step.
func (r *Run) passChunks(end uint64) uint64 {
	r.chunksMu.Lock()
	defer r.chunksMu.Unlock()
	r.chunks = max(r.chunks, end)
	return r.chunks
}

// workersFor returns the workers that a stage can keep busy. A loop may run a million stages of one chunk each.
func (l *lane) workersFor(src chunkReader) []*worker {
	if reader, ok := src.(*resultsReader); ok {
		if sized, ok := reader.results.(operator.SizedResults); ok {
			return l.workers[:min(len(l.workers), sized.Tasks())]
		}
	}
	return l.workers
}

// resultPool returns the pool of results for a stage. All rounds of a streaming run or of a loop share one pool, so that
// they do not have to grow their buffers again.
func (r *Run) resultPool() *sync.Pool {
	pool := &sync.Pool{New: func() any {
		return &chunkResult{
			slots: make([]slot, len(r.exits)), used: make([]bool, len(r.exits)), deltas: make([]countDelta, len(r.g.blocks)),
		}
	}}
	if r.job.Stream == nil && len(r.g.loops) == 0 {
		return pool
	}
	r.results = cmp.Or(r.results, pool)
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

// rowBits is the number of low bits in a position that hold the row's index within its chunk. The high bits hold the
// chunk number.
const rowBits = 34

// resultsReader reads the rows that a step emits after holding them back.
type resultsReader struct {
	b       *block
	split   int
	results operator.Results
}

func (t *resultsReader) next(context.Context) (chunk, error) {
	task, err := t.results.Next()
	return chunk{task: task}, err
}

func (t *resultsReader) close() error { return t.results.Close() }

func (t *resultsReader) load(w *worker, c chunk) (err error) {
	in := w.instance(t.b)
	in.origins.Split = t.split
	defer in.recoverPanic(&err)
	return c.task(in)
}
