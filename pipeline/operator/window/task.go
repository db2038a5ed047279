package window

import (
	"cmp"
	"context"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// task computes the functions for a batch of complete keys. It keeps its memory for the next batch.
type task struct {
	*window
	ctx  context.Context
	rows *vector.Batch
	ends []int32 // the end of each key's rows

	scope      eval.Scope
	evaluators []eval.Value     // for each of nodes
	values     []*vector.Vector // for each of nodes
	ties       runs             // empty until peers is called
	changes    []bool
	buffers    [][]int32
	inUse      int // the number of buffers that the current function uses
	sorter     vector.Sorter
	result     vector.Batch
}

func (w *window) newTask() *task { return &task{window: w, evaluators: w.compile(w.nodes)} }

// run sets t.result to the rows and their results.
func (t *task) run(ctx context.Context, rows *vector.Batch, ends []int32) error {
	t.ctx, t.rows, t.ends, t.values, t.ties.of = ctx, rows, ends, t.values[:0], t.ties.of[:0]
	all := t.scope.Begin(rows)
	for _, evaluate := range t.evaluators {
		t.values = append(t.values, evaluate(&t.scope, all))
	}
	if err := cmp.Or(t.scope.Errors()...); err != nil {
		return errs.E(errs.Internal, "evaluate an argument again", "%w", err)
	}
	t.result.Reset(len(t.Fields)+len(t.functions), rows.Len)
	copy(t.result.Cols, rows.Cols[:len(t.Fields)])
	for i, f := range t.functions {
		v := t.result.Own(len(t.Fields) + i)
		v.Reset(vector.TypeOf(f.field.Type).Kind, rows.Len)
		if err := t.compute(f, v); err != nil {
			return err
		}
		if v.Kind == vector.Int && len(v.Hi) > 0 && !eval.Fits(v, f.field.Type) {
			return errs.E(errs.Invalid, "", "%s: a result does not fit in %s", f.field.Name, f.field.Type).WithHint("convert the argument to a float")
		}
		if !f.field.Nullable {
			v.Null = v.Null[:0]
		}
	}
	return nil
}

func (t *task) compute(f *function, out *vector.Vector) error {
	switch t.inUse = 0; f.name {
	case "row_number":
		t.rowNumbers(out.N)
	case "rank", "dense_rank", "percent_rank", "cume_dist":
		t.ranks(f.name, out.N)
	case "ntile":
		t.tiles(t.value(f.args[0]), out)
	case "lag":
		t.shift(f, -1, out)
	case "lead":
		t.shift(f, 1, out)
	case "nth_value":
		t.nthValues(f, out)
	default:
		return t.aggregate(f, out)
	}
	return nil
}

// value returns the values of one of the functions' expressions, or nil for nil.
func (t *task) value(n *expr.Node) *vector.Vector {
	if n == nil {
		return nil
	}
	return t.values[slices.IndexFunc(t.nodes, n.Equal)]
}

// indexes returns an undefined number for each row. The next function reuses the memory.
func (t *task) indexes() []int32 {
	if t.inUse++; t.inUse > len(t.buffers) {
		t.buffers = append(t.buffers, nil)
	}
	t.buffers[t.inUse-1] = vector.Sized(t.buffers[t.inUse-1], t.rows.Len+1)
	return t.buffers[t.inUse-1][:t.rows.Len]
}

// partitions yields the rows [from, to) of each key.
func (t *task) partitions(yield func(from, to int) bool) {
	from := 0
	for _, end := range t.ends {
		if !yield(from, int(end)) {
			return
		}
		from = int(end)
	}
}

// runs divides the rows into runs of equal sort keys.
type runs struct {
	of     []int32 // each row's run
	starts []int32 // each run's first row, followed by the number of rows
}

// runsOf finds the runs of some leading sort keys, which include key=. It reuses the memory of r.
func (t *task) runsOf(r runs, keys []vector.SortKey) runs {
	t.changes = operator.Changes(t.changes, t.rows, keys[t.groupKeys:])
	for from := range t.partitions {
		t.changes[from] = true
	}
	r.of, r.starts = vector.Sized(r.of, t.rows.Len), vector.Sized(r.starts, t.rows.Len+1)
	n := 0
	for i, changed := range t.changes {
		r.starts[n] = int32(i)
		n += vector.Bit(changed)
		r.of[i] = int32(n - 1)
	}
	r.starts = append(r.starts[:n], int32(t.rows.Len))
	return r
}

// peers returns the runs of rows that tie in by=.
func (t *task) peers() *runs {
	if len(t.ties.of) == 0 {
		t.ties = t.runsOf(t.ties, t.Keys)
	}
	return &t.ties
}
