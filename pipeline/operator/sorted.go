package operator

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

const (
	// madeRows is the size of the batches that a step makes by itself. The choice of a later sample depends on it.
	madeRows = 512
	// taskBatches is how many of them make a task.
	taskBatches = 8
)

// Sorted returns the rows of a sorter as results with so many columns. emit gets each batch; nil passes it on.
func Sorted(ctx context.Context, s *spill.Sorter, columns int, emit Push) (Results, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	if emit == nil {
		emit = func(b *vector.Batch, out Output) error { return out.Emit(b) }
	}
	return &sorted{reader: r, columns: columns, emit: emit, batches: sync.Pool{New: func() any { return new([2]vector.Batch) }}}, nil
}

type sorted struct {
	reader  *spill.Reader
	columns int
	emit    Push
	seq     uint64
	batches sync.Pool
}

// Next implements Results.
func (s *sorted) Next() (Task, error) {
	piece, err := s.reader.Next(taskBatches * madeRows)
	if err != nil {
		return nil, err
	}
	seq := s.seq
	s.seq += taskBatches
	return func(out Output) error {
		own := s.batches.Get().(*[2]vector.Batch)
		defer s.batches.Put(own)
		return piece.Each(&own[0], madeRows, func(rows *vector.Batch) error {
			b := &own[1]
			b.Reset(s.columns, rows.Len)
			copy(b.Cols, rows.Cols)
			out.Made(b, seq)
			seq++
			return s.emit(b, out)
		})
	}, nil
}

// Close implements Results.
func (s *sorted) Close() error {
	s.reader.Close()
	return nil
}

// Ordering is a Holder that puts out its rows in the order of some keys, and then of their stream. Steps embed it.
type Ordering struct {
	Fields []plan.Field
	Keys   []vector.SortKey
	// Most, if it is not 0, is how many rows come out at most.
	Most int64
	// Extra is the number of columns that the step adds behind the fields, as keys.
	Extra int
	// Merges says that the rows of each batch are in order already.
	Merges bool

	Account *spill.Account
	Sorter  *spill.Sorter
	drained bool
}

// Use implements Operator.
func (o *Ordering) Use(out []bool) [][]bool {
	for _, k := range o.Keys {
		if k.Column < len(out) {
			out = With(out, k.Column)
		}
	}
	return [][]bool{out}
}

// Open implements Holder.
func (o *Ordering) Open(a *spill.Account) {
	o.Sorter = spill.NewSorter(a, "sort on disk", append(slices.Clip(o.Keys), vector.SortKey{Column: len(o.Fields) + o.Extra}))
	o.Account, o.Sorter.Limit = a, o.Most
}

// Worker implements Operator.
func (o *Ordering) Worker(int, int) Push {
	var rows vector.Batch
	w := o.Sorter.Writer()
	add := w.Add
	if o.Merges && o.Most == 0 { // with a limit, Add leaves most rows out
		add = w.AddSorted
	}
	return func(in *vector.Batch, out Output) error {
		Number(&rows, in, out.Position(in.Len))
		return add(&rows)
	}
}

// Number makes dst the rows of src with one more column, which counts from first.
func Number(dst, src *vector.Batch, first uint64) {
	dst.Like(src, len(src.Cols)+1)
	dst.Own(copy(dst.Cols, src.Cols)).Count(first, src.Len)
}

// Seal implements Holder.
func (o *Ordering) Seal(context.Context) error { return nil }

// Drain implements Holder.
func (o *Ordering) Drain(ctx context.Context, _ bool) (Results, error) {
	if !o.Begin() {
		return nil, nil
	}
	return Sorted(ctx, o.Sorter, len(o.Fields), nil)
}

// Begin reports whether it is called for the first time, as a Drain needs to know.
func (o *Ordering) Begin() (first bool) {
	first, o.drained = !o.drained, true
	return first
}

// Close implements Holder.
func (o *Ordering) Close() error { return o.Sorter.Close() }

// SortKeys returns the keys for names of fields, of which those with a leading minus are descending.
func SortKeys(fields []plan.Field, by []string) (keys []vector.SortKey, err error) {
	for _, name := range by {
		name, descending := strings.CutPrefix(name, "-")
		at, err := Columns(fields, name)
		if err != nil {
			return nil, err
		}
		keys = append(keys, vector.SortKey{Column: at[0], Descending: descending})
	}
	return keys, nil
}
