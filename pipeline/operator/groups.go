package operator

import (
	"context"
	"errors"
	"io"
	"math"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// Groups returns the sorted rows of a sorter as results. Each task gets whole groups of rows that are equal in some first
// keys: a batch, and the row at which each group ends. Of a group only the first most rows are kept, unless that is 0.
// The task emits one batch.
func Groups(ctx context.Context, s *spill.Sorter, a *spill.Account, keys []vector.SortKey, most int64,
	task func(rows *vector.Batch, ends []int32, out Output) error,
) (Results, error) {
	r, err := s.Read(ctx)
	return &groups{reader: r, account: a, keys: keys, most: most, task: task, rows: &vector.Batch{}}, err
}

type groups struct {
	reader  *spill.Reader
	account *spill.Account
	keys    []vector.SortKey
	most    int64
	task    func(*vector.Batch, []int32, Output) error

	read  vector.Batch
	rows  *vector.Batch // of the next task
	ends  []int32
	ready []Task
	count int64 // rows of the group at hand
	keep  []int32
	last  vector.Batch // the row before those that were read
	seq   uint64
}

// Next implements Results.
func (g *groups) Next() (Task, error) {
	for len(g.ready) == 0 {
		piece, err := g.reader.Next(taskBatches * madeRows)
		if errors.Is(err, io.EOF) && g.rows.Len > 0 {
			g.ends = append(g.ends, int32(g.rows.Len))
			g.cut()
			break
		}
		if err == nil {
			err = piece.Each(&g.read, taskBatches*madeRows, g.take)
		}
		if err != nil {
			return nil, err
		}
	}
	task := g.ready[0]
	g.ready = g.ready[1:]
	return task, nil
}

func (g *groups) take(b *vector.Batch) error {
	flush := func() {
		if len(g.keep) > 0 {
			g.rows.Append(b, g.keep)
		}
		g.keep = g.keep[:0]
	}
	for i := range b.Len {
		before, row := b, i-1
		if i == 0 {
			before, row = &g.last, 0
		}
		if g.count > 0 && vector.Compare(g.keys, b, i, before, row) != 0 {
			n := g.rows.Len + len(g.keep)
			if g.ends, g.count = append(g.ends, int32(n)), 0; n >= taskBatches*madeRows {
				flush()
				g.cut()
			}
		}
		if g.count++; g.most == 0 || g.count <= g.most {
			g.keep = append(g.keep, int32(i))
		}
	}
	flush()
	g.last.Clear()
	g.last.Append(b, vector.Rows(b.Len)[b.Len-1:])
	size := g.rows.Size()
	if g.account.Note(size); size > max(g.account.Keeps(), 4<<20) || g.rows.Len > math.MaxInt32/2 {
		return errs.E(errs.Exhausted, "", "the rows of one key take more than %d bytes of memory", size).WithHint("raise memory in @requires, or add a column to key=")
	}
	return nil
}

// cut makes a task of the whole groups at hand.
func (g *groups) cut() {
	rows, ends, seq := g.rows, g.ends, g.seq
	g.rows, g.ends, g.seq = &vector.Batch{}, nil, seq+uint64(rows.Len/madeRows+1)
	g.ready = append(g.ready, func(out Output) error { return g.task(rows, ends, &inBatches{Output: out, seq: seq}) })
}

// Close implements Results.
func (g *groups) Close() error {
	g.reader.Close()
	return nil
}

// inBatches passes on the rows that a task has made in batches of the usual size.
type inBatches struct {
	Output
	seq uint64
}

// Emit implements Output.
func (o *inBatches) Emit(rows *vector.Batch) error {
	var b vector.Batch
	for from := 0; from < rows.Len; from += madeRows {
		b.Reset(len(rows.Cols), min(madeRows, rows.Len-from))
		for i, v := range rows.Cols {
			if v != nil {
				b.Own(i).Slice(v, from, from+b.Len)
			}
		}
		o.Made(&b, o.seq)
		o.seq++
		if err := o.Output.Emit(&b); err != nil {
			return err
		}
	}
	return nil
}

// GroupOrder returns the keys that sort by a step's key= and then by its by=.
func GroupOrder(fields []plan.Field, st *plan.Step) (keys []vector.SortKey, err error) {
	columns, err := Columns(fields, st.Key...)
	for _, c := range columns {
		keys = append(keys, vector.SortKey{Column: c})
	}
	by, other := SortKeys(fields, st.By)
	return append(keys, by...), errors.Join(err, other)
}
