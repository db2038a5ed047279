package aggregate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// Grouping is a hash aggregation. It emits one row per key, in the order in which the keys first appeared.
//
// Each worker has its own table of groups. A table that grows too large is flushed into partitions by key hash. When
// the input ends, each partition is merged by a single worker, and the results are sorted by the position of each
// group's first row.
type Grouping struct {
	*operator.Setup
	keys           []int
	usedColumns    []bool
	args           []argument
	states         []stateSpec
	firstShareable int      // index of the first state that the next call may share
	outputs        []output // nil for an unused column
	checkpointed   bool     // saved tables go into checkpoints, which have no columns for the wraps of sums

	fields       []plan.Field      // of the keys and the results of the calls
	formulas     *operator.Compute // computes the step's output from fields; nil if they are the same
	order        []vector.SortKey  // the outputs that the results are sorted by before their positions
	rankedFloats []int             // see rankNaNFirst
	hasLevels    bool              // the last key and the last output are the level of a subtotal

	emptyInputRow *vector.Batch // emitted if there are no groups; may be nil
	hasGroups     atomic.Bool
	// unpivoted matches the rows that contribute to no column of a pivot, and unpivotedRows counts them.
	unpivoted     *expr.Node
	unpivotedRows atomic.Int64

	account     *spill.Account
	partitions  spill.Partitions
	partitioned atomic.Bool
	results     *spill.Sorter
	drained     bool

	// See unordered.go.
	callsIgnoreOrder, unordered bool
	unorderedResults            operator.Results

	export, exportMerged operator.Sink // set in a task; see split.go
	// countedSets and readSets list the sets of distinct values whose size or whose values a call needs.
	countedSets, readSets []int
	decideOnSets          sync.Once
	dividesSets           bool // see splitsets.go

	mu     sync.Mutex
	tables []*groupTable
}

// groupTable holds a set of groups and their aggregate states. Its saved form is a batch with the key columns, the
// first-row positions, the columns of each state, and then the wraps of each wide sum.
type groupTable struct {
	keys           vector.Numbering
	firstPositions vector.Vector // the stream position of each group's first row
	states         []aggState
	wideSums       []*intSum // the states that have savesWraps set
	worker         int
	bypass         *spill.PartitionWriter // if set, partial results skip the table and go straight to the partitions

	probe   vector.Probe
	scatter spill.Scatter
	rows    vector.Batch
}

func (g *Grouping) newTable() *groupTable {
	t := &groupTable{}
	for _, spec := range g.states {
		s := spec.make()
		t.states = append(t.states, s)
		if sum, ok := s.(*intSum); ok && sum.savesWraps {
			t.wideSums = append(t.wideSums, sum)
		}
	}
	return t
}

func (t *groupTable) resize() {
	t.firstPositions.Resize(t.keys.Len())
	for _, s := range t.states {
		s.resize(t.keys.Len())
	}
}

func (t *groupTable) clear() {
	t.keys.Clear()
	t.resize()
}

func (t *groupTable) size() int64 {
	n := t.keys.Size() + t.firstPositions.Size()
	for _, s := range t.states {
		n += s.size()
	}
	return n
}

func (t *groupTable) save() *vector.Batch {
	cols := append(append([]*vector.Vector{}, t.keys.Keys.Cols...), &t.firstPositions)
	for _, s := range t.states {
		cols = s.save(cols)
	}
	for _, s := range t.wideSums {
		cols = append(cols, s.saveWraps())
	}
	return &vector.Batch{Cols: cols, Len: t.keys.Len()}
}

// merge adds a saved table, and returns the group of each row.
func (t *groupTable) merge(saved *vector.Batch, keyCount int) []int32 {
	groups, newGroupRows := t.keys.Add(&t.probe, saved.Cols[:keyCount], saved.Len)
	t.resize()
	for _, row := range newGroupRows {
		t.firstPositions.N[groups[row]] = math.MaxInt64
	}
	for i, position := range saved.Cols[keyCount].N {
		t.firstPositions.N[groups[i]] = min(t.firstPositions.N[groups[i]], position)
	}
	t.mergeStates(groups, saved.Cols[keyCount+1:])
	return groups
}

func (t *groupTable) mergeStates(groups []int32, stateColumns []*vector.Vector) {
	for _, s := range t.states {
		stateColumns = s.merge(groups, stateColumns)
	}
	for i, s := range t.wideSums {
		s.mergeWraps(groups, stateColumns[i])
	}
}

// Use implements operator.Operator.
func (g *Grouping) Use([]bool) [][]bool { return [][]bool{g.usedColumns} }

// Open implements operator.Holder.
func (g *Grouping) Open(a *spill.Account) {
	const op = "aggregate on disk"
	g.account, g.partitions.Store = a, spill.NewStore(a, op)
	g.results = spill.NewSorter(a, op, append(g.order, vector.SortKey{Column: len(g.outputs)}))
	g.results.Limit = g.Block.Step.MaxRank
}

// Defers implements operator.Deferrer.
func (g *Grouping) Defers(int) bool { return true }

// Worker implements operator.Operator.
func (g *Grouping) Worker(number, _ int) operator.Push {
	t, a := g.tableOf(number), g.newArgEvaluator()
	var policy flushPolicy
	var scope eval.Scope
	var unpivoted eval.Test
	if g.unpivoted != nil {
		unpivoted = g.Compiler(g.In(0)).Test(g.unpivoted)
	}
	return func(in *vector.Batch, out operator.Output) error {
		if unpivoted != nil {
			g.unpivotedRows.Add(int64(len(unpivoted(&scope, scope.Begin(in)))))
		}
		return a.inPieces(in, out, func(b *vector.Batch) error {
			groups, newGroupRows := t.keys.Number(b, a.keys, g.account.WorkerBytes()/4)
			a.add(t, b, groups, newGroupRows, int64(out.Position(b.Len)))
			return g.flushIfFull(t, &policy, b.Len)
		})
	}
}

func (g *Grouping) tableOf(worker int) *groupTable {
	g.mu.Lock()
	defer g.mu.Unlock()
	at := slices.IndexFunc(g.tables, func(t *groupTable) bool { return t.worker == worker })
	if at < 0 {
		at, g.tables = len(g.tables), append(g.tables, g.newTable())
		g.tables[at].worker = worker
	}
	return g.tables[at]
}

// flushIfFull is called after rows were added to t. It flushes t to the partitions if the policy considers it full.
func (g *Grouping) flushIfFull(t *groupTable, policy *flushPolicy, rows int) error {
	size := t.size()
	g.account.RecordPeak(size)
	if !policy.shouldFlush(size, g.account.WorkerBytes(), rows, t.keys.Len()+g.dividedValues(t)) {
		return nil
	}
	return g.flushToPartitions(t)
}

// keyColumns returns the indexes of the key columns in a saved table or a batch of evaluated arguments. In both, the
// keys come first.
func (g *Grouping) keyColumns() []int {
	keys := make([]int, len(g.keys))
	for k := range keys {
		keys[k] = k
	}
	return keys
}

// flushPolicy decides when a worker's table is flushed. It first lets a table grow to its memory limit, and measures
// the average number of rows per group. It then flushes early, to keep the table in the CPU cache, for as long as
// the small tables reach about the same average. They do so if the keys are sorted or unique.
type flushPolicy struct {
	rows       int
	largeRatio float64 // rows per group in the last large table; 0 while the current table may grow large
}

const cachedTableBytes = 1 << 20

func (p *flushPolicy) shouldFlush(size, maxBytes int64, rows, groups int) bool {
	p.rows += rows
	if size < maxBytes && (p.largeRatio == 0 || size < cachedTableBytes) {
		return false
	}
	switch ratio := float64(p.rows) / float64(groups); {
	case p.largeRatio == 0:
		p.largeRatio = ratio
	case ratio < 0.7*p.largeRatio:
		p.largeRatio = 0
	}
	p.rows = 0
	return true
}

// flushToPartitions moves the groups of t into the partitions and clears t.
func (g *Grouping) flushToPartitions(t *groupTable) error {
	if t.keys.Len() == 0 {
		return nil
	}
	defer t.clear()
	if g.export != nil {
		return g.export(g.exportedRows(t))
	}
	g.partitioned.Store(true)
	if g.shouldDivideSets(t) {
		return g.partitionDivided(t)
	}
	return g.partitions.Add(&t.scatter, t.save(), t.keys.Hashes)
}

// Seal implements operator.Holder.
func (g *Grouping) Seal(ctx context.Context) (err error) {
	tables := g.tables
	g.tables = nil
	if len(tables) == 0 {
		return nil
	}
	if g.export != nil {
		return g.account.Parallel(ctx, len(tables), func() func(int) error {
			return func(i int) error { return g.flushToPartitions(tables[i]) }
		})
	}
	// Above this many groups, partitioning on all workers is faster than merging on one.
	const fewGroups = 1 << 16
	groups, size := 0, int64(0)
	for _, t := range tables[1:] {
		groups, size = groups+t.keys.Len(), size+t.size()
	}
	if !g.partitioned.Load() && groups < fewGroups && size < g.account.WorkerBytes() {
		for _, t := range tables[1:] {
			if t.keys.Len() > 0 {
				tables[0].merge(t.save(), len(g.keys))
			}
		}
		if g.unordered {
			g.unorderedResults, err = g.tableResults(tables[0])
			return err
		}
		return g.finish(tables[0], g.results.Writer())
	}
	err = g.account.Parallel(ctx, len(tables), func() func(int) error {
		return func(i int) error {
			if bypass := tables[i].bypass; bypass != nil {
				return errors.Join(bypass.Flush(), g.flushToPartitions(tables[i]))
			}
			return g.flushToPartitions(tables[i])
		}
	})
	if err != nil {
		return err
	}
	clear(tables)
	partitions, merge := &g.partitions, func(t *groupTable, saved *vector.Batch) { t.merge(saved, len(g.keys)) }
	if g.dividesSets {
		if partitions, err = g.countPartitions(ctx, merge); err != nil {
			return err
		}
		merge = g.mergeCounted
	}
	if g.unordered {
		g.unorderedResults = g.partitionResults(partitions, merge)
		return nil
	}
	err = g.mergePartitions(ctx, partitions, merge, func() func(*groupTable) error {
		w := g.results.Writer()
		return func(t *groupTable) error { return g.finish(t, w) }
	})
	return errors.Join(err, g.partitions.Store.Close())
}

// partitionMerger is one worker's state for merging partitions.
type partitionMerger struct {
	*Grouping
	table *groupTable
	buf   spill.Buffer
	merge func(t *groupTable, saved *vector.Batch)
	done  func(*groupTable) error
}

// mergePartitions merges each partition into a table, and passes that to a worker's function of newWorker.
func (g *Grouping) mergePartitions(ctx context.Context, p *spill.Partitions, merge func(*groupTable, *vector.Batch), newWorker func() func(*groupTable) error) error {
	return g.account.Parallel(ctx, spill.Fanout, func() func(int) error {
		m := &partitionMerger{Grouping: g, table: g.newTable(), merge: merge, done: newWorker()}
		return func(i int) error { return m.mergePartition(p, i) }
	})
}

var errTooLarge = errors.New("partition does not fit in memory")

func (m *partitionMerger) mergePartition(p *spill.Partitions, i int) error {
	defer p.Store.Free(p.Blocks[i])
	t := m.table
	t.clear()
	err := p.Store.Each(&m.buf, p.Blocks[i], func(b *vector.Batch) error {
		m.merge(t, b)
		if t.size() > 2*m.account.WorkerBytes() && t.keys.Len() > 1 && p.Depth < spill.MaxDepth {
			return errTooLarge
		}
		return nil
	})
	if err == nil {
		return m.done(t)
	}
	if !errors.Is(err, errTooLarge) {
		return err
	}
	subpartitions, err := p.Repartition(p.Blocks[i], m.keyColumns())
	for k := 0; k < spill.Fanout && err == nil; k++ {
		err = m.mergePartition(subpartitions, k)
	}
	return err
}

// finish computes the results of complete groups and writes them to w for sorting.
func (g *Grouping) finish(t *groupTable, w *spill.SortWriter) error {
	if t.keys.Len() == 0 {
		return nil
	}
	g.hasGroups.Store(true)
	if g.exportMerged != nil && len(g.keys) == 0 {
		return g.exportMerged(g.countedRows(t))
	}
	rows, err := g.rowsOf(t)
	if err != nil {
		return err
	}
	if g.exportMerged != nil {
		return g.exportMerged(rows)
	}
	const chunkRows = 4096 // A sorter with a limit learns from the first rows which others it can discard.
	var chunk vector.Batch
	add := g.withRanks(w.Add)
	for from := 0; from < rows.Len && err == nil; from += chunkRows {
		chunk.Slice(rows, from, min(from+chunkRows, rows.Len))
		err = add(&chunk)
	}
	return err
}

// rowsOf returns one result row per group of t, with the position of the group's first row as an extra column.
func (g *Grouping) rowsOf(t *groupTable) (_ *vector.Batch, err error) {
	t.rows.Reset(len(g.outputs)+1, t.keys.Len())
	t.rows.Cols[len(g.outputs)] = &t.firstPositions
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
	if n := g.Tally(); n > 0 && g.Note != nil {
		g.Note(g.Block.Name, g.TallyNote(n))
	}
	if g.unordered {
		return g.unorderedResults, nil
	}
	if g.emptyInputRow == nil && !g.hasGroups.Load() && len(g.keys) == 0 && g.Note != nil {
		g.Note(g.Block.Name, "the step received no rows, so it emits none; without @nulls(reject) it emits one row with a count of 0")
	}
	if g.emptyInputRow != nil && !g.hasGroups.Load() {
		if err := g.withRanks(g.results.Writer().Add)(g.emptyInputRow); err != nil {
			return nil, err
		}
	}
	return operator.Sorted(ctx, g.results, len(g.outputs)-vector.Bit(g.hasLevels), g.emit)
}

// emit emits result rows. A group is rejected if its result does not fit the output column, for example if the
// result is null and the column is not nullable.
func (g *Grouping) emit(b *vector.Batch, out operator.Output) error {
	var scope eval.Scope
	rows, fields := scope.Begin(b), g.fields
	for i, v := range b.Cols {
		if v != nil && v.Kind == vector.Int && i >= len(g.keys)-vector.Bit(g.hasLevels) && (fields[i].Type != "int64" || len(v.Hi) > 0) {
			eval.WithFieldName(fields[i].Name, eval.Fit(eval.Column(i), &expr.Node{Kind: expr.Decimal}, fields[i].Type))(&scope, rows)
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
	if g.formulas != nil {
		return g.emitFormulas(&scope, b, out)
	}
	if err := operator.RejectEach(out, b, scope.Errors()); err != nil {
		return err
	}
	return out.Emit(new(vector.Batch).Keep(b, scope.ValidRows(rows), nil))
}

// Close implements operator.Holder.
func (g *Grouping) Close() error {
	g.tables, g.unorderedResults = nil, nil
	return errors.Join(g.partitions.Store.Close(), g.results.Close())
}
