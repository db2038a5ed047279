package engine

import (
	"context"
	"errors"
	"time"

	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// chunkResult holds the output and the counts of one chunk until it is committed.
type chunkResult struct {
	seq      uint64
	commit   *parallel.Task
	began    time.Time // when a worker started the chunk
	err      error
	slots    []slot // by exit; nil until used
	used     []bool
	deltas   []countDelta // by block
	reasons  map[rejectReason]int64
	buffered int64 // bytes of output buffered in slots
	overflow bool  // a row's position is outside the task's range
}

// worker pushes one chunk at a time through a stage. Only one goroutine uses it at a time.
type worker struct {
	r           *Run
	number      int
	instances   []*blockInstance  // by block
	edgeBatches [][2]vector.Batch // by edge: the rows in the edge's schema, and in its reader's schema
	recorder    *running.Worker

	// State for the current stage. llmCtx is cancelled when any chunk of the stage fails, to avoid paying for
	// further model requests.
	limiter *outputLimiter
	llmCtx  context.Context
	quota   *rowQuota
	trace   *stageTrace

	// State for the current chunk. cur is the block that is executing, and enteredAt is when it started.
	res       *chunkResult
	cur       *block
	enteredAt time.Duration
	position  uint64
	ports     []*portRows
	split     *streaming.Split // the chunk's split, for an unbounded source
	unordered bool             // the chunk's rows are unordered

	original  []byte // scratch space for the original record of a rejected row
	buffers   exchange.Buffers
	shufflers []*exchange.Shuffler // by edge
}

func newWorker(r *Run, number int) *worker {
	return &worker{r: r, number: number, instances: make([]*blockInstance, len(r.g.blocks)), edgeBatches: make([][2]vector.Batch, len(r.g.edges)), recorder: r.job.Running.Worker()}
}

// clockBase is the reference point for the workers' timings. time.Since reads only the monotonic clock, so it is
// faster than time.Now, which reads both clocks.
var clockBase = time.Now()

// enter adds the time since the last call to the current block's busy time, and then makes b the current block.
func (w *worker) enter(b *block) {
	now := time.Since(clockBase)
	if w.cur != nil {
		w.delta(w.cur).busy += now - w.enteredAt
	}
	w.cur, w.enteredAt = b, now
}

// blockError attributes err to b, which may be nil.
func (r *Run) blockError(b *block, err error) error {
	if b == nil {
		return err
	}
	return operator.ErrorIn(b.Block.Block, r.job.Plan, err)
}

// guard runs f, and converts a step's panic to an error that includes the step's location in the .dsl file.
func (w *worker) guard(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = newPanic(v)
		}
		if p, ok := errors.AsType[*stepPanic](err); ok {
			err = w.stepError(p)
		}
		err = w.r.blockError(w.cur, err)
	}()
	return spill.RecoverLongText(f)
}

func (w *worker) delta(b *block) *countDelta { return &w.res.deltas[b.Number] }

// slot returns the current chunk's slot for exit i.
func (w *worker) slot(i int) slot {
	if w.res.slots[i] == nil {
		w.res.slots[i] = w.r.exits[i].slot()
	}
	w.res.used[i] = true
	return w.res.slots[i]
}

// push sends rows that a block has emitted along an edge.
func (w *worker) push(e *edge, rows *vector.Batch) error {
	if rows.Len == 0 {
		return nil
	}
	sent := &w.edgeBatches[e.Number][0]
	e.Send.Apply(sent, rows)
	if e.AddsRowNumbers && e.Use[0] {
		for i := range sent.Len {
			sent.Cols[0].N[i] = sent.Origin(i).Offset
		}
	}
	if e.to == nil && e.capture > 0 {
		return w.capture(e, sent)
	}
	if e.exit < 0 {
		return w.deliver(e, sent)
	}
	if e.Routing != nil {
		return w.shuffler(e).Push(sent)
	}
	sent.Load(sent, nil)
	if e.preview != nil {
		read := &w.edgeBatches[e.Number][1]
		e.Read.Apply(read, sent)
		if err := e.preview(read, nil); err != nil {
			return err
		}
	}
	return sent.InPieces((*vector.Batch).CheckColumns, func(piece *vector.Batch) error { return w.send(e, piece) })
}

// send encodes rows as a frame for the edge's exit. The rows must be loaded and in the edge's schema.
func (w *worker) send(e *edge, sent *vector.Batch) error {
	f, err := e.outbound.Encode(sent, &w.buffers)
	if err != nil {
		return err
	}
	return w.queue(e, f, sent.Len)
}

// queue adds a frame with the given number of rows to the current chunk's output for an edge.
func (w *worker) queue(e *edge, f []byte, rows int) error {
	w.slot(e.exit).(*exchange.Frames).Add(f, rows)
	return w.limiter.add(w.res, len(f))
}

// deliver passes rows in the edge's schema to the edge's reader in this slice.
func (w *worker) deliver(e *edge, sent *vector.Batch) (err error) {
	if err := w.cancelled(); err != nil { // Joins can turn one chunk into hours of work.
		return err
	}
	b, caller := e.to, w.cur
	if !isRetraction(sent.From) {
		w.delta(b).in += e.countedRows(sent.Len)
	}
	if e.Read == nil {
		return nil
	}
	rows := &w.edgeBatches[e.Number][1]
	e.Read.Apply(rows, sent)
	if e.capture > 0 {
		return w.capture(e, rows)
	}
	receive := func(rows *vector.Batch) error { return w.instance(b).receive(e.Input, rows) }
	if op, ok := b.Op.(operator.Deferrer); ok && op.Defers(e.Input) {
		w.enter(b)
		err = receive(rows)
	} else {
		rows.Load(rows, nil)
		w.enter(b)
		err = rows.InPieces((*vector.Batch).CheckColumns, receive)
	}
	if err == nil { // on an error, b stays current so that the error names it
		w.enter(caller)
	}
	return err
}

// cancelled returns the cause if the worker's stage has been cancelled.
func (w *worker) cancelled() error {
	if w.limiter == nil || w.limiter.ctx.Err() == nil {
		return nil
	}
	return context.Cause(w.limiter.ctx)
}
