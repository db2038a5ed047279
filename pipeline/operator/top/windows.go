package top

import (
	"encoding/binary"
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// windows keeps the first rows of each key and window. A row that is kept has the columns of the input, the start and the
// end of its window, and its position.
type windows struct {
	*operator.Keyed
	fields int
	groups int              // how many of the keys are the step's key=
	order  []vector.SortKey // the end of the window, the keys, and the position
	n      int

	names       operator.Keys
	rows, known vector.Batch
	sorter      vector.Sorter
	value       []byte
}

func newWindows(s *operator.Setup, keys []vector.SortKey) (*windows, error) {
	k, err := operator.NewKeyed(s)
	if err != nil {
		return nil, err
	}
	w := &windows{Keyed: k, fields: len(s.In(0)), groups: len(s.Block.Step.Key), n: int(s.Block.Step.N)}
	w.order, k.Fire = slices.Concat([]vector.SortKey{{Column: w.fields + 1}}, keys, []vector.SortKey{{Column: w.fields + 2}}), w.fire
	k.Forms = []state.Form{{Value: state.Rows, Columns: append(state.ColumnsOf(s.In(0)), make([]state.Column, 3)...)}}
	for _, key := range keys[:w.groups] {
		k.Forms[0].Key = append(k.Forms[0].Key, state.ColumnOf(s.In(0)[key.Column]))
	}
	return w, nil
}

// Use implements operator.Operator. All columns are kept, so that the state does not depend on what later blocks read.
func (w *windows) Use([]bool) [][]bool { return [][]bool{operator.Every(w.In(0))} }

// Worker implements operator.Operator.
func (w *windows) Worker(int, int) operator.Push {
	return w.InOrder(func(in *vector.Batch, out operator.Output) error {
		timely, err := w.Timely(in, 0, out, w.Panes.End)
		if err != nil || timely.Rows.Len == 0 {
			return err
		}
		in = timely.Rows
		w.rows.Like(in, w.fields+3)
		copy(w.rows.Cols, in.Cols)
		start, end := w.rows.Own(w.fields), w.rows.Own(w.fields+1)
		w.rows.Own(w.fields+2).Count(uint64(w.Rows), in.Len)
		w.Rows += int64(in.Len)
		var keys []*vector.Vector
		for _, k := range w.order[1:][:w.groups] {
			keys = append(keys, in.Cols[k.Column])
		}
		w.names.Take(keys, in.Len)
		for back := range w.Panes.PerWindow {
			start.Reset(vector.Time, in.Len)
			end.Reset(vector.Time, in.Len)
			for row, t := range timely.Times {
				first := w.Panes.Of(t) - back
				operator.SetNanos(start, row, w.Panes.Start(first))
				operator.SetNanos(end, row, w.Panes.Start(first+w.Panes.PerWindow))
			}
			closed := func(row int32) bool { return back+timely.Missed(row) >= w.Panes.PerWindow }
			w.take(slices.DeleteFunc(w.sorter.Sort(nil, &w.rows, w.order), closed))
		}
		return nil
	})
}

// take adds sorted rows to their windows.
func (w *windows) take(rows []int32) {
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && vector.Compare(w.order[:1+w.groups], &w.rows, int(rows[0]), &w.rows, int(rows[n])) == 0 {
			n++
		}
		w.merge(rows[:min(n, w.n)])
		rows = rows[n:]
	}
}

// merge keeps the first of the rows that a window has and some sorted new ones.
func (w *windows) merge(rows []int32) {
	end := w.rows.Cols[w.fields+1].Time(int(rows[0])).UnixNano()
	key, group := w.names.Of(int(rows[0]))
	w.Table.Find(binary.AppendVarint(key, end))
	state.Empty(&w.known, w.fields+3)
	w.read()
	w.value = w.value[:0]
	added := 0
	for i := 0; i+added < w.n && (i < w.known.Len || added < len(rows)); {
		if added == len(rows) || i < w.known.Len && vector.Compare(w.order, &w.known, i, &w.rows, int(rows[added])) < 0 {
			w.value, i = state.AppendCells(w.value, w.known.Cols, i), i+1
		} else {
			w.value, added = state.AppendCells(w.value, w.rows.Cols, int(rows[added])), added+1
		}
	}
	if added > 0 {
		w.Table.Set(group, w.value, end)
	}
}

// read adds the rows of the chosen key to those that are known.
func (w *windows) read() {
	w.value = w.Table.Value(w.value[:0])
	for rest := w.value; len(rest) > 0; w.known.Len++ {
		rest = state.ReadCells(w.known.Cols, rest)
	}
}

func (w *windows) fire(out operator.Output) error {
	return w.Sorted(out, w.order, len(w.Out()), nil, func(sorted *spill.SortWriter) error {
		for until, more := w.Until(), true; more; {
			for state.Empty(&w.known, w.fields+3); w.known.Len < 1024; {
				var end int64
				if end, more = w.Table.NextDue(until); !more {
					break
				}
				w.read()
				w.Table.Remove()
				w.Now = max(w.Now, end)
			}
			if w.known.Len == 0 {
				break
			}
			if err := sorted.Add(&w.known); err != nil {
				return err
			}
		}
		return nil
	})
}
