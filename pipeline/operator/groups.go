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

// Groups returns the sorter's rows as Results that never split a group across tasks. A group is a sequence of rows
// that have equal values for keys, which must be a prefix of the sorter's keys.
//
// task receives a batch of complete groups and the exclusive end row of each group. It must emit a single batch.
func Groups(ctx context.Context, s *spill.Sorter, a *spill.Account, keys []vector.SortKey, limit GroupLimit,
	task func(rows *vector.Batch, ends []int32, out Output) error,
) (Results, error) {
	r, err := s.Read(ctx)
	return &groupResults{reader: r, account: a, keys: keys, limit: limit, task: task, rows: &vector.Batch{}}, err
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
	reader  *spill.Reader
	account *spill.Account
	keys    []vector.SortKey
	limit   GroupLimit
	task    func(*vector.Batch, []int32, Output) error

	readBuf     vector.Batch
	rows        *vector.Batch // rows collected for the next task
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
		if errors.Is(err, io.EOF) && g.rows.Len > 0 {
			g.ends = append(g.ends, int32(g.rows.Len))
			g.finishTask()
			break
		}
		if err == nil {
			err = chunk.Each(&g.readBuf, batchesPerTask*outputBatchRows, g.addBatch)
		}
		if err != nil {
			return nil, err
		}
	}
	task := g.readyTasks[0]
	g.readyTasks = g.readyTasks[1:]
	return task, nil
}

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
	g.changes = Changes(g.changes, b, g.keys)
	g.changes[0] = g.groupRows > 0 && !ties(g.keys, 0)
	for i, changed := range g.changes {
		if changed {
			n := g.rows.Len + len(g.pendingRows)
			g.ends, g.groupRows = append(g.ends, int32(n)), 0
			if n >= batchesPerTask*outputBatchRows {
				flush()
				g.finishTask()
			}
		}
		g.groupRows++
		g.keeping = g.limit.Rows == 0 || g.groupRows <= g.limit.Rows || g.keeping && g.limit.Ties != nil && ties(g.limit.Ties, i)
		if g.keeping {
			g.pendingRows = append(g.pendingRows, int32(i))
		}
	}
	flush()
	g.prevRow.Clear()
	g.prevRow.Append(b, vector.Rows(b.Len)[b.Len-1:])
	size := g.rows.Size()
	g.account.RecordPeak(size)
	if size > max(g.account.MaxReserved(), 4<<20) || g.rows.Len > math.MaxInt32/2 {
		return errs.E(errs.Exhausted, "", "the rows of a single key need more than %d bytes of memory", size).WithHint("raise memory in @requires, or add a column to key=")
	}
	return nil
}

// finishTask turns the complete groups collected so far into a task.
func (g *groupResults) finishTask() {
	rows, ends, seq := g.rows, g.ends, g.seq
	g.rows, g.ends, g.seq = &vector.Batch{}, nil, seq+uint64(rows.Len/outputBatchRows+1)
	if used, ok := g.free.Get().(*vector.Batch); ok {
		g.rows = used
		used.Clear()
	}
	g.readyTasks = append(g.readyTasks, func(out Output) error {
		defer g.free.Put(rows)
		return g.task(rows, ends, &rebatcher{Output: out, seq: seq})
	})
}

// Close implements Results.
func (g *groupResults) Close() error {
	g.reader.Close()
	return nil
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
