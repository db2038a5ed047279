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
	// outputBatchRows is the size of the batches that a step generates itself. Changing it changes which rows a
	// downstream sample step selects.
	outputBatchRows = 512
	// batchesPerTask is the number of generated batches in one task.
	batchesPerTask = 8
)

// Sorted returns the sorter's rows as Results, keeping only the given number of leading columns. Each batch is
// passed to emit; if emit is nil, the batch is emitted unchanged.
func Sorted(ctx context.Context, s *spill.Sorter, columns int, emit Push) (Results, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	if emit == nil {
		emit = func(b *vector.Batch, out Output) error { return out.Emit(b) }
	}
	return &sortedResults{reader: r, columns: columns, emit: emit, batches: sync.Pool{New: func() any { return new([2]vector.Batch) }}}, nil
}

type sortedResults struct {
	reader  *spill.Reader
	columns int
	emit    Push
	seq     uint64
	batches sync.Pool
}

// Next implements Results.
func (s *sortedResults) Next() (Task, error) {
	chunk, err := s.reader.Next(batchesPerTask * outputBatchRows)
	if err != nil {
		return nil, err
	}
	seq := s.seq
	s.seq += batchesPerTask
	return func(out Output) error {
		bufs := s.batches.Get().(*[2]vector.Batch)
		defer s.batches.Put(bufs)
		return chunk.Each(&bufs[0], outputBatchRows, func(rows *vector.Batch) error {
			b := &bufs[1]
			b.Reset(s.columns, rows.Len)
			copy(b.Cols, rows.Cols)
			out.SetOrigins(b, seq)
			seq++
			return s.emit(b, out)
		})
	}, nil
}

// Close implements Results.
func (s *sortedResults) Close() error {
	s.reader.Close()
	return nil
}

// Ordering is a Holder that emits its rows sorted by Keys, with ties in stream order. Steps embed it.
type Ordering struct {
	Fields []plan.Field
	Keys   []vector.SortKey
	// MaxRows is the maximum number of output rows, or 0 for no limit.
	MaxRows int64
	// Extra is the number of key columns that the step appends after Fields.
	Extra int
	// Presorted is true if the rows of each input batch are already sorted.
	Presorted bool

	Account *spill.Account
	Sorter  *spill.Sorter
	drained bool
	export  Sink // set in a task; see Splitter
}

// Use implements Operator.
func (o *Ordering) Use(out []bool) [][]bool {
	for _, k := range o.Keys {
		if k.Column < len(out) {
			out = WithColumns(out, k.Column)
		}
	}
	return [][]bool{out}
}

// Open implements Holder.
func (o *Ordering) Open(a *spill.Account) {
	o.Sorter = spill.NewSorter(a, "sort on disk", o.keysWithPosition())
	o.Account, o.Sorter.Limit = a, o.MaxRows
}

func (o *Ordering) keysWithPosition() []vector.SortKey {
	return append(slices.Clip(o.Keys), vector.SortKey{Column: len(o.Fields) + o.Extra})
}

// Export implements Splitter. The exported batches are the input rows with their positions. With MaxRows, only the
// task's leading rows are exported.
func (o *Ordering) Export(sink Sink) { o.export = sink }

// Exports reports whether Export has been called.
func (o *Ordering) Exports() bool { return o.export != nil }

// Import implements Splitter.
func (o *Ordering) Import(int) Sink { return o.Sorter.Writer().Add }

// Ranges implements Splitter. A step that needs groups of rows together must override it.
func (o *Ordering) Ranges() []vector.SortKey {
	if o.MaxRows > 0 {
		return nil
	}
	return o.keysWithPosition()
}

// Worker implements Operator.
func (o *Ordering) Worker(int, int) Push {
	var rows vector.Batch
	w := o.Sorter.Writer()
	add := w.Add
	if o.Presorted && o.MaxRows == 0 { // with a limit, Add is faster even for sorted input, because it discards most rows
		add = w.AddSorted
	}
	if o.export != nil && o.MaxRows == 0 {
		add = o.export
	}
	return func(in *vector.Batch, out Output) error {
		AppendPositions(&rows, in, out.Position(in.Len))
		return add(&rows)
	}
}

// AppendPositions sets dst to the rows of src plus a final column that numbers them, starting at first.
func AppendPositions(dst, src *vector.Batch, first uint64) {
	dst.ResetFrom(src, len(src.Cols)+1)
	dst.Own(copy(dst.Cols, src.Cols)).Count(first, src.Len)
}

// Seal implements Holder.
func (o *Ordering) Seal(ctx context.Context) error {
	if o.export == nil || o.MaxRows == 0 {
		return nil
	}
	return o.Sorter.Each(ctx, o.export)
}

// Drain implements Holder.
func (o *Ordering) Drain(ctx context.Context, _ bool) (Results, error) {
	if !o.BeginDrain() {
		return nil, nil
	}
	return Sorted(ctx, o.Sorter, len(o.Fields), nil)
}

// BeginDrain marks the operator as drained and reports whether this was the first call. Drain implementations use it to
// return their results only once.
func (o *Ordering) BeginDrain() (first bool) {
	first, o.drained = !o.drained, true
	return first
}

// Close implements Holder.
func (o *Ordering) Close() error { return o.Sorter.Close() }

// SortKeys converts field names to sort keys. A leading minus sign selects descending order.
func SortKeys(fields []plan.Field, by []string) (keys []vector.SortKey, err error) {
	for _, name := range by {
		name, descending := strings.CutPrefix(name, "-")
		indexes, err := Columns(fields, name)
		if err != nil {
			return nil, err
		}
		keys = append(keys, vector.SortKey{Column: indexes[0], Descending: descending})
	}
	return keys, nil
}
