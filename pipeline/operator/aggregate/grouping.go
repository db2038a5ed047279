package aggregate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// Grouping is a step that makes a row of each key, in the order in which the keys first came.
//
// Each worker has a table of groups. One that grows too large is emptied into partitions by the hash of the keys, and at
// the end each partition is merged by one worker.
type Grouping struct {
	*operator.Setup
	keys    []int
	reads   []bool
	args    []argument
	states  []stateSpec
	shared  int      // the first state that the next call may share
	outputs []output // nil for a column that nobody reads

	ifEmpty   *vector.Batch // is put out if there is no group; nil: nothing is
	hasGroups atomic.Bool
	// unpivoted holds for the rows that count in no column of a pivot, and unpivotedRows counts them.
	unpivoted     *expr.Node
	unpivotedRows atomic.Int64

	account    *spill.Account
	partitions spill.Partitions
	divided    atomic.Bool
	results    *spill.Sorter
	drained    bool

	mu     sync.Mutex
	tables []*table
}

// table is some groups. Saved, it is a batch of the keys, the first positions, and the columns of the states.
type table struct {
	keys   vector.Numbering
	first  vector.Vector // the position of each group's first row
	states []state
	worker int
	past   *spill.PartitionWriter // takes partial results past the table; nil at first

	probe   vector.Probe
	scatter spill.Scatter
	rows    vector.Batch
}

func (g *Grouping) newTable() *table {
	t := &table{}
	for _, s := range g.states {
		t.states = append(t.states, s.make())
	}
	return t
}

func (t *table) resize() {
	t.first.Resize(t.keys.Len())
	for _, s := range t.states {
		s.resize(t.keys.Len())
	}
}

func (t *table) clear() {
	t.keys.Clear()
	t.resize()
}

func (t *table) size() int64 {
	n := t.keys.Size() + t.first.Size()
	for _, s := range t.states {
		n += s.size()
	}
	return n
}

func (t *table) save() *vector.Batch {
	cols := append(append([]*vector.Vector{}, t.keys.Keys.Cols...), &t.first)
	for _, s := range t.states {
		cols = s.save(cols)
	}
	return &vector.Batch{Cols: cols, Len: t.keys.Len()}
}

func (t *table) merge(saved *vector.Batch, keys int) {
	groups, fresh := t.keys.Add(&t.probe, saved.Cols[:keys], saved.Len)
	t.resize()
	for _, row := range fresh {
		t.first.N[groups[row]] = math.MaxInt64
	}
	for i, position := range saved.Cols[keys].N {
		t.first.N[groups[i]] = min(t.first.N[groups[i]], position)
	}
	rest := saved.Cols[keys+1:]
	for _, s := range t.states {
		rest = s.merge(groups, rest)
	}
}

// Use implements operator.Operator.
func (g *Grouping) Use([]bool) [][]bool { return [][]bool{g.reads} }

// Open implements operator.Holder.
func (g *Grouping) Open(a *spill.Account) {
	const op = "aggregate on disk"
	g.account, g.partitions.Store = a, spill.NewStore(a, op)
	g.results = spill.NewSorter(a, op, []vector.SortKey{{Column: len(g.outputs)}})
}

// Defers implements operator.Deferrer.
func (g *Grouping) Defers(int) bool { return true }

// Worker implements operator.Operator.
func (g *Grouping) Worker(number, _ int) operator.Push {
	t, a := g.tableOf(number), g.newArguments()
	var pace pace
	var scope eval.Scope
	var unpivoted eval.Test
	if g.unpivoted != nil {
		unpivoted = g.Compiler(g.In(0)).Test(g.unpivoted)
	}
	return func(in *vector.Batch, out operator.Output) error {
		if unpivoted != nil {
			g.unpivotedRows.Add(int64(len(unpivoted(&scope, scope.Begin(in)))))
		}
		b, rows, err := a.of(in, out)
		if err != nil || len(rows) == 0 {
			return err
		}
		groups, fresh := t.keys.Number(b, a.keys, g.account.Work()/4)
		a.add(t, b, groups, fresh, int64(out.Position(b.Len)))
		return g.grown(t, &pace, b.Len)
	}
}

func (g *Grouping) tableOf(worker int) *table {
	g.mu.Lock()
	defer g.mu.Unlock()
	at := slices.IndexFunc(g.tables, func(t *table) bool { return t.worker == worker })
	if at < 0 {
		at, g.tables = len(g.tables), append(g.tables, g.newTable())
		g.tables[at].worker = worker
	}
	return g.tables[at]
}

// grown empties a table that has got some more rows, if it is full.
func (g *Grouping) grown(t *table, pace *pace, rows int) error {
	size := t.size()
	if g.account.Note(size); !pace.full(size, g.account.Work(), rows, t.keys.Len()) {
		return nil
	}
	return g.empty(t)
}

// keyColumns returns the places of the keys in a saved table, and before the arguments.
func (g *Grouping) keyColumns() []int {
	keys := make([]int, len(g.keys))
	for k := range keys {
		keys[k] = k
	}
	return keys
}

// pace says when a worker's table is emptied. If a table that fits the cache joins about as many rows into a group as a
// large one, as with sorted keys or with distinct ones, it stays small.
type pace struct {
	rows  int
	large float64 // rows for each group in the last large table; 0 while the table is a large one
}

const cachedTable = 1 << 20

func (p *pace) full(size, most int64, rows, groups int) bool {
	if p.rows += rows; size < most && (p.large == 0 || size < cachedTable) {
		return false
	}
	switch each := float64(p.rows) / float64(groups); {
	case p.large == 0:
		p.large = each
	case each < 0.7*p.large:
		p.large = 0
	}
	p.rows = 0
	return true
}

// empty moves the groups of a table into the partitions.
func (g *Grouping) empty(t *table) error {
	if t.keys.Len() == 0 {
		return nil
	}
	g.divided.Store(true)
	defer t.clear()
	return g.partitions.Add(&t.scatter, t.save(), t.keys.Hashes)
}

// Seal implements operator.Holder.
func (g *Grouping) Seal(ctx context.Context) error {
	tables := g.tables
	if g.tables = nil; len(tables) == 0 {
		return nil
	}
	// Merging more groups than this takes one worker longer than dividing them takes all.
	const fewGroups = 1 << 16
	groups, size := 0, int64(0)
	for _, t := range tables[1:] {
		groups, size = groups+t.keys.Len(), size+t.size()
	}
	if !g.divided.Load() && groups < fewGroups && size < g.account.Work() {
		for _, t := range tables[1:] {
			if t.keys.Len() > 0 {
				tables[0].merge(t.save(), len(g.keys))
			}
		}
		return g.finish(tables[0], g.results.Writer())
	}
	err := g.account.Parallel(ctx, len(tables), func() func(int) error {
		return func(i int) error {
			if past := tables[i].past; past != nil {
				return errors.Join(past.Flush(), g.empty(tables[i]))
			}
			return g.empty(tables[i])
		}
	})
	if err != nil {
		return err
	}
	clear(tables)
	err = g.account.Parallel(ctx, spill.Fanout, func() func(int) error {
		t, w := g.newTable(), g.results.Writer()
		return func(i int) error { return g.mergePartition(t, w, &g.partitions, i) }
	})
	return errors.Join(err, g.partitions.Store.Close())
}

var errTooLarge = errors.New("the partition does not fit")

func (g *Grouping) mergePartition(t *table, w *spill.SortWriter, p *spill.Partitions, i int) error {
	defer p.Store.Free(p.Of[i])
	t.clear()
	err := p.Store.Each(&spill.Buffer{}, p.Of[i], func(b *vector.Batch) error {
		if t.merge(b, len(g.keys)); t.size() > 2*g.account.Work() && t.keys.Len() > 1 && p.Depth < spill.MaxDepth {
			return errTooLarge
		}
		return nil
	})
	if err == nil {
		return g.finish(t, w)
	}
	if !errors.Is(err, errTooLarge) {
		return err
	}
	smaller, err := p.Divide(p.Of[i], g.keyColumns())
	for k := 0; k < spill.Fanout && err == nil; k++ {
		err = g.mergePartition(t, w, smaller, k)
	}
	return err
}

// finish hands the results of complete groups to the sort by their first rows.
func (g *Grouping) finish(t *table, w *spill.SortWriter) error {
	if t.keys.Len() == 0 {
		return nil
	}
	g.hasGroups.Store(true)
	rows, err := g.rowsOf(t)
	if err != nil {
		return err
	}
	return w.Add(rows)
}

// rowsOf returns the results of a table's groups, and the position of each one's first row.
func (g *Grouping) rowsOf(t *table) (_ *vector.Batch, err error) {
	t.rows.Reset(len(g.outputs)+1, t.keys.Len())
	t.rows.Cols[len(g.outputs)] = &t.first
	for i, result := range g.outputs {
		if result == nil {
			continue
		}
		if t.rows.Cols[i], err = result(t, t.rows.Own(i)); err != nil {
			return nil, err
		}
	}
	return &t.rows, nil
}

// Drain implements operator.Holder.
func (g *Grouping) Drain(ctx context.Context, _ bool) (operator.Results, error) {
	if g.drained {
		return nil, nil
	}
	g.drained = true
	if n := g.unpivotedRows.Load(); n > 0 && g.Note != nil {
		g.Note(g.Block.Name, fmt.Sprintf("%d of the rows count in no column, because values= lacks their value of %q; letter case and spaces matter", n, g.unpivoted.Fields()[0]))
	}
	if g.ifEmpty == nil && !g.hasGroups.Load() && len(g.keys) == 0 && g.Note != nil {
		g.Note(g.Block.Name, "the step got no rows, so it puts out none; with @nulls(sql) it puts out one with a count of 0")
	}
	if g.ifEmpty != nil && !g.hasGroups.Load() {
		if err := g.results.Writer().Add(g.ifEmpty); err != nil {
			return nil, err
		}
	}
	return operator.Sorted(ctx, g.results, len(g.outputs), g.emit)
}

// emit rejects the groups whose result does not fit its column, such as a null where there can be none.
func (g *Grouping) emit(b *vector.Batch, out operator.Output) error {
	var scope eval.Scope
	rows, fields := scope.Begin(b), g.Out()
	for i, v := range b.Cols {
		if v != nil && v.Kind == vector.Int && i >= len(g.keys) && (fields[i].Type != "int64" || len(v.Hi) > 0) {
			eval.InField(fields[i].Name, eval.Fit(eval.Column(i), &expr.Node{Kind: expr.Decimal}, fields[i].Type))(&scope, rows)
		}
		if v == nil || fields[i].Nullable {
			continue
		}
		for row, null := range v.Null {
			if null {
				scope.Fail(int32(row), fmt.Errorf("%s: %[1]s is %w", fields[i].Name, ops.ErrNull))
			}
		}
		v.Null = v.Null[:0]
	}
	if err := operator.RejectEach(out, b, scope.Errors()); err != nil {
		return err
	}
	return out.Emit(new(vector.Batch).Keep(b, scope.Good(rows), nil))
}

// Close implements operator.Holder.
func (g *Grouping) Close() error {
	g.tables = nil
	return errors.Join(g.partitions.Store.Close(), g.results.Close())
}
