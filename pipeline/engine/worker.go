package engine

import (
	"context"
	"errors"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// result is what one chunk hands to the exits.
type result struct {
	seq    uint64
	began  time.Time // when a worker took up the chunk
	err    error
	slots  []slot // by exit; nil until used
	used   []bool
	deltas []delta // by block
	why    map[reason]int64
	held   int64 // bytes of output in slots
}

// worker carries one chunk at a time through a trunk. One goroutine at a time uses it.
type worker struct {
	r      *Run
	number int
	insts  []*inst           // by block
	links  [][2]vector.Batch // by edge: the rows in its schema, and in that of its reader
	note   *running.Worker

	// Of the trunk at hand. asking ends when any of its chunks fails, so that no more requests are paid for.
	held   *held
	asking context.Context

	// Of the chunk at hand. cur is the block that has been working since a time.
	res       *result
	cur       *block
	since     time.Duration
	position  uint64
	ports     []*portRows
	split     *split // of a followed source
	unordered bool   // of its chunk

	// For frames.
	received           vector.Batch
	origins            vector.Origins
	offsets, originals vector.Vector
	marks              vector.Vector
	original           []byte
	leaving            [2]vector.Vector // the offsets and originals of rows that are sent

	spreaders []*spreader // by edge
	partial   vector.Batch
}

func newWorker(r *Run, number int) *worker {
	return &worker{r: r, number: number, insts: make([]*inst, len(r.g.blocks)), links: make([][2]vector.Batch, len(r.g.edges)), note: r.job.Running.Worker()}
}

// started is what workers measure time from: the monotonic clock alone is read faster than both clocks.
var started = time.Now()

// enter gives the time since the last call to the block that has been working, and goes on with another.
func (w *worker) enter(b *block) {
	now := time.Since(started)
	if w.cur != nil {
		w.delta(w.cur).busy += now - w.since
	}
	w.cur, w.since = b, now
}

// BlockError is an error that happened in a block.
type BlockError struct {
	Block string
	Err   error
}

// Error names the block.
func (e *BlockError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *BlockError) Unwrap() error { return e.Err }

func (r *Run) blockError(b *block, err error) error {
	if _, ok := errors.AsType[*BlockError](err); ok || b == nil || err == nil {
		return err
	}
	return &BlockError{Block: b.Name, Err: &errs.Error{
		Kind: errs.KindOf(err), Op: string(b.Kind) + " " + b.Name, Place: place(b.Block.Block, r.job.Plan), Hint: errs.HintOf(err), Err: err,
	}}
}

// guard runs f and turns a panic of a step into an error with its place in the .dsl.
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
	return spill.Guard(f)
}

func (w *worker) delta(b *block) *delta { return &w.res.deltas[b.Number] }

// slot returns the current chunk's slot of an exit.
func (w *worker) slot(i int) slot {
	if w.res.slots[i] == nil {
		w.res.slots[i] = w.r.exits[i].slot()
	}
	w.res.used[i] = true
	return w.res.slots[i]
}

// push gives rows that a block has emitted to an edge.
func (w *worker) push(e *edge, rows *vector.Batch) error {
	if rows.Len == 0 {
		return nil
	}
	sent := &w.links[e.Number][0]
	if e.Send.Apply(sent, rows); e.exit < 0 {
		return w.deliver(e, sent)
	}
	if e.Spreading != nil {
		return w.spread(e, sent)
	}
	if sent.Load(sent, nil); e.previews != nil {
		read := &w.links[e.Number][1]
		e.Read.Apply(read, sent)
		if err := e.previews(read, nil); err != nil {
			return err
		}
	}
	return w.send(e, sent)
}

// send hands loaded rows of an edge's schema to its exit.
func (w *worker) send(e *edge, sent *vector.Batch) error {
	f, err := w.r.exits[e.exit].(*edgeExit).encode(sent, &w.leaving[0], &w.leaving[1])
	if err != nil {
		return err
	}
	return w.queue(e, f, sent.Len)
}

// queue adds a frame of so many rows to those that the chunk at hand sends on an edge.
func (w *worker) queue(e *edge, f []byte, rows int) error {
	s := w.slot(e.exit).(*frameSlot)
	s.frames = append(s.frames, f)
	s.rows += int64(rows)
	return w.held.add(w.res, len(f))
}

// deliver gives rows of the edge's schema to its reader in this slice.
func (w *worker) deliver(e *edge, sent *vector.Batch) (err error) {
	b, before := e.to, w.cur
	if w.delta(b).in += e.counted(sent.Len); e.Read == nil {
		return nil
	}
	rows := &w.links[e.Number][1]
	e.Read.Apply(rows, sent)
	if op, ok := b.Op.(operator.Deferrer); !ok || !op.Defers(e.Input) {
		rows.Load(rows, nil)
	}
	w.enter(b)
	if in := w.inst(b); b.Op == nil {
		err = in.write(rows)
	} else {
		err = in.call(e.Input, rows)
	}
	if err == nil { // otherwise the error names the block
		w.enter(before)
	}
	return err
}
