package window

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// task computes the functions for a batch of complete keys. It keeps its memory for the next batch.
type task struct {
	*window
	ctx  context.Context
	len  int     // the number of rows
	ends []int32 // the end of each key's rows
	// store is set if the rows are paged (paged.go). It holds what the current function needs.
	store *spill.Store

	scope      eval.Scope
	evaluators []eval.Value // for each of nodes
	values     []column     // for each of nodes
	sortKeys   []column     // for each of Keys
	ties       runs
	hasTies    bool
	changes    []bool
	buffers    []*numbers
	inUse      int // the number of buffers that the current function uses
	ranking    ranking
	result     vector.Batch
}

func (w *window) newTask() *task {
	return &task{
		window: w, evaluators: w.compile(w.nodes), values: make([]column, len(w.nodes)), sortKeys: make([]column, len(w.Keys)),
		ties: runs{&numbers{}, &numbers{}, 0},
	}
}

// run sets t.result to the rows and their results.
func (t *task) run(ctx context.Context, rows *vector.Batch, ends []int32) error {
	t.ctx, t.len, t.ends, t.hasTies = ctx, rows.Len, ends, false
	if err := t.evaluate(rows, func(c *column, v *vector.Vector) { c.page = v }); err != nil {
		return err
	}
	t.result.Reset(len(t.Fields)+len(t.functions), rows.Len)
	copy(t.result.Cols, rows.Cols[:len(t.Fields)])
	for i, f := range t.functions {
		out := &results{of: f, len: t.len, page: t.result.Own(len(t.Fields) + i)}
		out.page.Reset(vector.TypeOf(f.field.Type).Kind, rows.Len)
		if err := t.compute(f, out); err != nil {
			return err
		}
		if err := f.finish(out.page); err != nil {
			return err
		}
	}
	return nil
}

// evaluate calls set with the values that rows have for each of the task's columns.
func (t *task) evaluate(rows *vector.Batch, set func(*column, *vector.Vector)) error {
	all := t.scope.Begin(rows)
	for i, evaluate := range t.evaluators {
		set(&t.values[i], evaluate(&t.scope, all))
	}
	for i := t.groupKeys; i < len(t.Keys); i++ {
		set(&t.sortKeys[i], rows.Cols[t.Keys[i].Column])
	}
	return errs.Classify(errs.Internal, "evaluate an argument again", cmp.Or(t.scope.Errors()...))
}

// finish makes some results of a function fit its column.
func (f *function) finish(v *vector.Vector) error {
	switch isSum := f.name == "sum"; {
	case v.Kind != vector.Int || !isSum && len(v.Hi) == 0 || eval.Fits(v, f.field.Type):
	case isSum:
		return f.sumTooLarge()
	default:
		return errs.E(errs.Invalid, "", "%s: a result does not fit in %s", f.field.Name, f.field.Type).WithHint("convert the argument to a float")
	}
	if !f.field.Nullable {
		v.Null = v.Null[:0]
	}
	return nil
}

func (t *task) compute(f *function, out *results) error {
	switch t.inUse = 0; f.name {
	case "row_number":
		t.rowNumbers(out)
	case "rank", "dense_rank", "percent_rank", "cume_dist":
		t.ranks(f.name, out)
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
func (t *task) value(n *expr.Node) *column {
	if n == nil {
		return nil
	}
	return &t.values[slices.IndexFunc(t.nodes, n.Equal)]
}

// indexes returns an undefined number for each row, and one more. The next function reuses the memory.
func (t *task) indexes() *numbers {
	if t.store != nil {
		return newArray[int32](t)
	}
	if t.inUse++; t.inUse > len(t.buffers) {
		t.buffers = append(t.buffers, &numbers{})
	}
	a := t.buffers[t.inUse-1]
	a.all = vector.Sized(a.all, t.len+1)
	return a
}

// page is the rows [first, end), which every array and column holds in one piece. Rows in memory are a single page.
type page struct{ first, end int }

// pages yields all pages in order.
func (t *task) pages(yield func(page) bool) {
	size := t.len
	if t.store != nil {
		size = spill.PageRows
	}
	for first := 0; first < t.len; first += size {
		if !yield(page{first, min(first+size, t.len)}) {
			return
		}
	}
}

// partitionsIn yields the rows [from, to) of each key that has rows in a page. Both are relative to the page's first
// row, and may be outside the page.
func (t *task) partitionsIn(p page) iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		k, _ := slices.BinarySearch(t.ends, int32(p.first+1))
		from := 0
		if k > 0 {
			from = int(t.ends[k-1])
		}
		for ; from < p.end && yield(from-p.first, int(t.ends[k])-p.first); k++ {
			from = int(t.ends[k])
		}
	}
}

// runs divides the rows into runs of equal sort keys.
type runs struct {
	of     *numbers // each row's run
	starts *numbers // each run's first row, followed by the number of rows
	count  int
}

// findRuns finds the runs of some leading sort keys, which include key=.
func (t *task) findRuns(r *runs, keys int) {
	var rows vector.Batch
	n := 0
	for p := range t.pages {
		continues := p.first > 0
		rows.Reset(len(t.Fields), p.end-p.first)
		for k := t.groupKeys; k < keys; k++ {
			continues = continues && t.sortKeys[k].compare(p.first-1, p.first, false) == 0
			rows.Cols[t.Keys[k].Column] = t.sortKeys[k].in(p)
		}
		t.changes = operator.Changes(t.changes, &rows, t.Keys[t.groupKeys:keys])
		t.changes[0] = !continues
		for from := range t.partitionsIn(p) {
			if from >= 0 {
				t.changes[from] = true
			}
		}
		of := r.of.in(p)
		for i, changed := range t.changes {
			r.starts.set(n, int32(p.first+i))
			n += vector.Bit(changed)
			of[i] = int32(n - 1)
		}
	}
	r.starts.set(n, int32(t.len))
	r.count = n
}

// peers returns the runs of rows that tie in by=.
func (t *task) peers() *runs {
	if !t.hasTies {
		t.findRuns(&t.ties, len(t.Keys))
		t.hasTies = true
	}
	return &t.ties
}
