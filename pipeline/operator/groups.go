package operator

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// GroupStep describes a step that works on groups of sorted rows.
type GroupStep struct {
	// Keys must be a prefix of the keys by which the rows are sorted. The rows of a group have equal values for them.
	Keys  []vector.SortKey
	Limit GroupLimit
	// Compute receives a batch of complete groups and the exclusive end row of each group. It must emit a single batch.
	Compute func(rows *vector.Batch, ends []int32, out Output) error

	// If such a batch is too large for memory, the step emits the given number of its leading Columns, followed by those
	// that ComputePages returns. ComputePages may be nil, and writes to the store of rows.
	Columns      int
	ComputePages func(ctx context.Context, rows *spill.Pages, ends []int32) ([]*spill.Pages, error)
}

// Groups returns the results of a step for the sorter's rows. The emitted batches do not depend on the memory.
func Groups(ctx context.Context, s *spill.Sorter, a *spill.Account, step GroupStep) (Results, error) {
	r, err := s.Read(ctx)
	g := newGroupResults(ctx, a, step)
	g.reader = r
	return g, err
}

func newGroupResults(ctx context.Context, a *spill.Account, step GroupStep) *groupResults {
	return &groupResults{GroupStep: step, ctx: ctx, account: a, store: spill.NewStore(a, "keep the rows of a key on disk"), rows: &vector.Batch{}}
}

// GroupLimit says how many leading rows of each group are kept.
type GroupLimit struct {
	Rows int64            // 0 keeps all
	Ties []vector.SortKey // if set, the rows that equal the last kept row in these keys are kept too
}

// Changes reports for each row after the first whether it differs from the previous row in any of the keys.
func Changes(dst []bool, b *vector.Batch, keys []vector.SortKey) []bool {
	dst = vector.Grown(dst[:0], b.Len)
	for _, k := range keys {
		v := b.Cols[k.Column]
		wordsSuffice := len(v.Hi)+len(v.Null) == 0 && (v.Kind == vector.Int || v.Kind == vector.Time)
		for i := 1; i < len(dst); i++ {
			switch {
			case dst[i]:
			case wordsSuffice:
				dst[i] = v.N[i] != v.N[i-1]
			case v.Kind == vector.Float:
				dst[i] = vector.CompareValues(v, i, v, i-1, false) != 0
			default:
				dst[i] = !vector.Same(v, i, v, i-1)
			}
		}
	}
	return dst
}

type groupResults struct {
	GroupStep
	ctx     context.Context
	reader  *spill.Reader
	account *spill.Account
	store   *spill.Store

	readBuf     vector.Batch
	rows        *vector.Batch // rows collected for the next task
	pages       *spill.Pages  // the earlier rows of that task, if they have outgrown the memory
	ends        []int32
	readyTasks  []Task
	groupRows   int64 // rows seen in the current group
	keeping     bool  // the previous row was kept
	changes     []bool
	free        sync.Pool // the batches of finished tasks
	pendingRows []int32
	prevRow     vector.Batch // the last row of the previous batch
	seq         uint64
}

// Next implements Results.
func (g *groupResults) Next() (Task, error) {
	for len(g.readyTasks) == 0 {
		chunk, err := g.reader.Next(batchesPerTask * outputBatchRows)
		if errors.Is(err, io.EOF) && g.collected() > 0 {
			err = g.finishLastTask()
		} else if err == nil {
			err = chunk.Each(&g.readBuf, 2*outputBatchRows, g.addBatch)
		}
		if err != nil {
			return nil, err
		}
	}
	task := g.readyTasks[0]
	g.readyTasks = g.readyTasks[1:]
	return task, nil
}

// collected returns the number of rows that have been collected for the next task.
func (g *groupResults) collected() int {
	if g.pages == nil {
		return g.rows.Len
	}
	return g.pages.Len + g.rows.Len
}

// maxGroupRows keeps the row numbers of a task, and the sum of two of them, within 32 bits.
const maxGroupRows = math.MaxInt32 / 2

func (g *groupResults) addBatch(b *vector.Batch) error {
	flush := func() {
		if len(g.pendingRows) > 0 {
			g.rows.Append(b, g.pendingRows)
		}
		g.pendingRows = g.pendingRows[:0]
	}
	ties := func(keys []vector.SortKey, i int) bool {
		prev, row := b, i-1
		if i == 0 {
			prev, row = &g.prevRow, 0
		}
		return vector.Compare(keys, b, i, prev, row) == 0
	}
	g.changes = Changes(g.changes, b, g.Keys)
	g.changes[0] = g.groupRows > 0 && !ties(g.Keys, 0)
	for i, changed := range g.changes {
		if changed {
			n := g.collected() + len(g.pendingRows)
			g.ends, g.groupRows = append(g.ends, int32(n)), 0
			if n >= batchesPerTask*outputBatchRows {
				flush()
				if err := g.finishTask(); err != nil {
					return err
				}
			}
		}
		g.groupRows++
		g.keeping = g.Limit.Rows == 0 || g.groupRows <= g.Limit.Rows || g.keeping && g.Limit.Ties != nil && ties(g.Limit.Ties, i)
		if g.keeping {
			g.pendingRows = append(g.pendingRows, int32(i))
		}
	}
	flush()
	g.prevRow.Clear()
	g.prevRow.Append(b, vector.Rows(b.Len)[b.Len-1:])
	if g.collected() > maxGroupRows {
		return errs.E(errs.Invalid, "", "a single key has more than %d rows", maxGroupRows).WithHint("add a column to key=")
	}
	size := g.rows.Size()
	g.account.RecordPeak(size)
	// Each worker may hold such a batch, and needs about as much again for its results.
	if g.pages == nil && size <= max(g.account.MaxReserved()/int64(2*max(g.account.Workers, 1)), g.account.WorkerBytes()) {
		return nil
	}
	return g.moveToPages()
}

func (g *groupResults) finishLastTask() error {
	g.ends = append(g.ends, int32(g.collected()))
	return g.finishTask()
}

// finishTask turns the complete groups collected so far into a task.
func (g *groupResults) finishTask() error {
	if g.pages != nil {
		return g.finishPages()
	}
	rows, ends, seq := g.rows, g.ends, g.seq
	g.rows, g.ends, g.seq = &vector.Batch{}, nil, seq+uint64(rows.Len/outputBatchRows+1)
	if used, ok := g.free.Get().(*vector.Batch); ok {
		g.rows = used
		used.Clear()
	}
	g.readyTasks = append(g.readyTasks, func(out Output) error {
		defer g.free.Put(rows)
		return g.Compute(rows, ends, &rebatcher{Output: out, seq: seq})
	})
	return nil
}

// Close implements Results.
func (g *groupResults) Close() error {
	g.reader.Close()
	return g.store.Close()
}

// rebatcher is an Output that splits a task's rows into batches of outputBatchRows.
type rebatcher struct {
	Output
	seq uint64
}

// Emit implements Output.
func (o *rebatcher) Emit(rows *vector.Batch) error {
	var b vector.Batch
	for from := 0; from < rows.Len; from += outputBatchRows {
		b.Reset(len(rows.Cols), min(outputBatchRows, rows.Len-from))
		for i, v := range rows.Cols {
			if v != nil {
				b.Own(i).Slice(v, from, from+b.Len)
			}
		}
		o.SetOrigins(&b, o.seq)
		o.seq++
		if err := o.Output.Emit(&b); err != nil {
			return err
		}
	}
	return nil
}

// GroupOrder returns the sort keys for a step: its key= columns followed by its by= columns.
func GroupOrder(fields []plan.Field, st *plan.Step) (keys []vector.SortKey, err error) {
	columns, err := Columns(fields, st.Key...)
	for _, c := range columns {
		keys = append(keys, vector.SortKey{Column: c})
	}
	by, byErr := SortKeys(fields, st.By)
	return append(keys, by...), errors.Join(err, byErr)
}

// EachGroup is like Groups, for rows that are already sorted. It calls input with the function that receives them, and
// passes the step's output to emit.
func EachGroup(ctx context.Context, a *spill.Account, step GroupStep, input func(Sink) error, emit Sink) (err error) {
	g, out := newGroupResults(ctx, a, step), sinkOutput{ctx: ctx, sink: emit}
	defer func() { err = errors.Join(err, g.store.Close()) }()
	if err = input(g.addBatch); err == nil && g.collected() > 0 {
		err = g.finishLastTask()
	}
	for i := 0; i < len(g.readyTasks) && err == nil; i++ {
		err = g.readyTasks[i](out)
	}
	return err
}

// sinkOutput is the part of an Output that the tasks of a GroupStep use.
type sinkOutput struct {
	Output
	ctx  context.Context
	sink Sink
}

func (o sinkOutput) Emit(b *vector.Batch) error     { return o.sink(b) }
func (o sinkOutput) Context() context.Context       { return o.ctx }
func (sinkOutput) SetOrigins(*vector.Batch, uint64) {}
