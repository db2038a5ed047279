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
	g.reader, r.Inspect = r, g.groupStarts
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

	// The next task has the rows of pages, if they have outgrown the memory, and then those of rows and parts. Its worker
	// copies the parts, because Next runs under the stage's lock.
	pages    *spill.Pages
	rows     *vector.Batch
	parts    spill.Chunk
	partRows int
	ends     []int32

	readyTasks []Task
	groupRows  int64        // rows seen in the current group
	keeping    bool         // the previous row was kept
	free       sync.Pool    // the batches of finished tasks
	prevRow    vector.Batch // the last row of the previous part
	seq        uint64
}

// Next implements Results.
func (g *groupResults) Next() (Task, error) {
	for len(g.readyTasks) == 0 {
		part, err := g.reader.NextPart(math.MaxInt)
		if errors.Is(err, io.EOF) && g.collected() > 0 {
			err = g.finishLastTask()
		} else if err == nil {
			err = g.add(part)
		}
		if err != nil {
			return nil, err
		}
	}
	task := g.readyTasks[0]
	g.readyTasks[0], g.readyTasks = nil, g.readyTasks[1:]
	return task, nil
}

// groupStarts returns the places in order, other than 0, at which a group begins.
func (g *groupResults) groupStarts(b *vector.Batch, order []int32) (starts []int32) {
	const step = 2048
	var (
		keys    vector.Batch
		changes []bool
	)
	for from := 0; from < len(order); from += step {
		rows := order[from:min(from+step+1, len(order))]
		keys.Reset(len(b.Cols), len(rows))
		for _, k := range g.Keys {
			keys.Own(k.Column).Pick(b.Cols[k.Column], rows)
		}
		changes = Changes(changes, &keys, g.Keys)
		for i, changed := range changes {
			if changed {
				starts = append(starts, int32(from+i))
			}
		}
	}
	return starts
}

// collected returns the number of rows that have been collected for the next task.
func (g *groupResults) collected() int {
	if g.pages == nil {
		return g.rows.Len + g.partRows
	}
	return g.pages.Len + g.rows.Len + g.partRows
}

// maxGroupRows keeps the row numbers of a task, and the sum of two of them, within 32 bits.
const maxGroupRows = math.MaxInt32 / 2

// add divides the next rows among the tasks, and releases p. Its marks are the result of groupStarts.
func (g *groupResults) add(p spill.Part) error {
	defer p.Release()
	// The kept rows that are in no part yet are p.Order[first:first+kept], or with a limit, those of selected.
	var selected []int32
	first, kept := 0, 0
	endPart := func() {
		rows := p.Order[first : first+kept]
		if g.Limit.Rows > 0 {
			rows = selected
		}
		if kept > 0 {
			g.parts, g.partRows = append(g.parts, p.Share(rows)), g.partRows+kept
		}
		first, kept, selected = first+kept, 0, nil
	}
	isNew := g.groupRows > 0 && vector.Compare(g.Keys, p.Rows, int(p.Order[0]), &g.prevRow, 0) != 0
	for from, next := 0, 0; from < len(p.Order); next, isNew = next+1, true {
		if isNew {
			n := g.collected() + kept
			g.ends, g.groupRows = append(g.ends, int32(n)), 0
			if n >= batchesPerTask*outputBatchRows {
				endPart()
				if err := g.finishTask(); err != nil {
					return err
				}
			}
		}
		to := len(p.Order)
		if next < len(p.Marks) {
			to = min(to, int(p.Marks[next]))
		}
		rows := p.Order[from:to]
		if g.Limit.Rows > 0 {
			rows = rows[:g.keptRows(p.Rows, rows)]
			selected = append(selected, rows...)
		}
		kept, g.groupRows, from = kept+len(rows), g.groupRows+int64(to-from), to
	}
	endPart()
	g.prevRow.Clear()
	g.prevRow.Append(p.Rows, p.Order[len(p.Order)-1:])
	return g.limitMemory(p.Rows.Size()/int64(p.Rows.Len) + 1)
}

// keptRows returns how many of the next rows of the current group the limit keeps.
func (g *groupResults) keptRows(b *vector.Batch, rows []int32) int {
	n := int(min(max(g.Limit.Rows-g.groupRows, 0), int64(len(rows))))
	for g.Limit.Ties != nil && n < len(rows) && (n > 0 || g.keeping) {
		prev, row := &g.prevRow, 0
		if n > 0 {
			prev, row = b, int(rows[n-1])
		}
		if vector.Compare(g.Limit.Ties, b, int(rows[n]), prev, row) != 0 {
			break
		}
		n++
	}
	g.keeping = n == len(rows)
	return n
}

// limitMemory moves the collected rows to pages if they are too large. rowBytes is the average size of a row.
func (g *groupResults) limitMemory(rowBytes int64) error {
	if g.collected() > maxGroupRows {
		return errs.E(errs.Invalid, "", "a single key has more than %d rows", maxGroupRows).WithHint("add a column to key=")
	}
	if g.Limit.Rows > 0 { // A few rows would keep many ranges in memory.
		g.copyParts()
	}
	size := g.rows.Size() + rowBytes*int64(g.partRows)
	g.account.RecordPeak(size)
	// Each worker may hold such a batch, and needs about as much again for its results.
	if g.pages == nil && size <= max(g.account.MaxReserved()/int64(2*max(g.account.Workers, 1)), g.account.WorkerBytes()) {
		return nil
	}
	return g.moveToPages()
}

func (g *groupResults) copyParts() {
	g.parts.AppendTo(g.rows)
	g.parts, g.partRows = nil, 0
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
	if g.reader == nil { // The caller of EachGroup reuses its batches.
		g.copyParts()
	}
	rows, parts, ends, seq := g.rows, g.parts, g.ends, g.seq
	g.seq += uint64(g.collected()/outputBatchRows + 1)
	g.rows, g.parts, g.partRows, g.ends = &vector.Batch{}, nil, 0, make([]int32, 0, len(ends))
	if used, ok := g.free.Get().(*vector.Batch); ok {
		g.rows = used
		used.Clear()
	}
	g.readyTasks = append(g.readyTasks, func(out Output) error {
		defer g.free.Put(rows)
		parts.AppendTo(rows)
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
	add := func(b *vector.Batch) error {
		if b.Len == 0 {
			return nil
		}
		defer g.copyParts()
		return g.add(spill.Part{Rows: b, Order: vector.Rows(b.Len), Marks: g.groupStarts(b, vector.Rows(b.Len))})
	}
	if err = input(add); err == nil && g.collected() > 0 {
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
