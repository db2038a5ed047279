package aggregate

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/changelog"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// incremental is an aggregate whose output is a changelog.
//
// Rows are added to, or retracted from, the groups of an in-memory buffer. At a barrier, the step computes the results
// of the changed groups from their stored states, merges the buffered states into those, and computes the results
// again. It emits the difference.
type incremental struct {
	*changelog.Step
	g *Grouping
	// groups has the key columns. Its stored and pending values are partial results, not counts.
	groups    *changelog.Rows
	sets      []*valueSet
	cellCount int
	hasRow    bool // the row of RowIfEmpty has been emitted

	buffer, merged *groupTable
	changed        []state.Entry // the pending entries of the groups in merged
	loaded         vector.Batch  // partial results
	numbers        []int32
	parts          []partial
	cells, value   []byte
}

// rowCounter is the index of the state that counts a group's rows.
const rowCounter = 0

func newIncremental(g *Grouping, calls []expr.Aggregate) (_ *incremental, err error) {
	a := &incremental{g: g}
	if a.Step, err = changelog.NewStep(g.Setup, a.flush); err != nil {
		return nil, err
	}
	if len(calls) >= changelog.MaxSets || len(g.keys)+len(calls) != len(g.fields) {
		return nil, errs.E(errs.Invalid, "read results", "cannot maintain %d results", len(calls)).WithHint("use fewer than %d in one step", changelog.MaxSets)
	}
	layout := changelog.Layout{Key: g.keyColumns(), KeyOnly: true}
	for _, column := range g.keys {
		layout.Fields = append(layout.Fields, g.In(0)[column])
	}
	a.groups, g.checkpointed = a.NewRows(layout), true
	g.counter()
	var cells []state.Column
	padCells := func() { cells = vector.Grown(cells, len(emptyColumns(g.states))) }
	for _, call := range calls {
		padCells()
		if g.firstShareable = len(g.states); needsValues(call, a.Timed.AppendOnly) {
			a.sets = append(a.sets, a.newValueSet(call))
		} else {
			g.Call(call)
			cells = append(cells, g.describeCells(call)...)
		}
	}
	g.countInfinities()
	padCells()
	a.cellCount, a.Schemas[0].Value, a.Schemas[0].Columns = len(cells), state.Groups, cells
	a.buffer, a.merged = g.newTable(), g.newTable()
	if g.Block.Step.RowIfEmpty {
		g.emptyInputRow = g.emptyInputResults(calls)
		g.emptyInputRow.Cols = g.emptyInputRow.Cols[:len(g.outputs)]
		a.NeedsFlush = func() bool { return a.Ready && !a.hasRow }
	}
	return a, nil
}

func (g *Grouping) countInfinities() {
	for i, spec := range g.states {
		if _, ok := spec.make().(*floatSum); !ok {
			continue
		}
		for _, sign := range []int{-1, 1} {
			g.states = append(g.states, stateSpec{"infinities", spec.args, func() aggState { return &infinities{sum: i, sign: sign} }})
		}
	}
}

// Use implements operator.Operator.
func (a *incremental) Use([]bool) [][]bool { return [][]bool{a.g.usedColumns} }

// Worker implements operator.Operator.
func (a *incremental) Worker(int, int) operator.Push {
	arguments := a.g.newArgEvaluator()
	var negated vector.Vector
	return a.InOrder(func(in *vector.Batch, out operator.Output) error {
		b, rows, err := arguments.evaluateOrReject(in, out)
		if err != nil || len(rows) == 0 {
			return err
		}
		groups, _ := a.buffer.keys.Number(b, arguments.keys, a.Account.WorkerBytes()/4)
		a.buffer.resize()
		for i, s := range a.buffer.states {
			if args := arguments.of(b, i); in.From.Retracts {
				s.(retractable).retract(groups, args, &negated)
			} else {
				s.add(groups, args, a.Rows+1)
			}
		}
		a.Rows += int64(b.Len)
		for _, set := range a.sets {
			set.add(b)
		}
		if a.buffer.size() >= a.Account.WorkerBytes()/2 {
			a.emptyBuffer()
		}
		return nil
	})
}

func savedStates(t *groupTable) (columns []*vector.Vector) {
	for _, s := range t.states {
		columns = s.save(columns)
	}
	return columns
}

// withPartial returns value followed by the partial result in a row of saved.
func (a *incremental) withPartial(value []byte, saved []*vector.Vector, row int) []byte {
	a.cells = state.AppendCells(a.cells[:0], saved, row)
	a.value = partial{cells: a.cells}.append(append(a.value[:0], value...))
	return a.value
}

// emptyBuffer appends the buffered states to the pending values of their groups.
func (a *incremental) emptyBuffer() {
	n, pending := a.buffer.keys.Len(), a.groups.Pending
	if n == 0 {
		return
	}
	saved := savedStates(a.buffer)
	a.groups.Begin(a.buffer.keys.Keys.Cols, n)
	for row := range n {
		key, group := a.groups.Encode(row)
		pending.Set(group, a.withPartial(pending.Find(key), saved, row))
	}
	a.buffer.clear()
}

func (a *incremental) flush(out operator.Output) error {
	a.emptyBuffer()
	if pending := a.groups.Pending; a.NeedsFlush != nil && a.NeedsFlush() && pending.Len() == 0 {
		a.groups.Begin(nil, 1)
		key, group := a.groups.Encode(0)
		pending.Find(key)
		pending.Set(group, nil)
	}
	for change := range a.groups.Pending.Scan(nil) {
		a.groups.Load(change.Key)
		if a.changed = append(a.changed, change); changelog.IsFull(&a.groups.Batch) {
			if err := a.update(out); err != nil {
				return err
			}
		}
	}
	return a.update(out)
}

// update applies the changes of the loaded groups.
func (a *incremental) update(out operator.Output) error {
	if len(a.changed) == 0 {
		return nil
	}
	t := a.merged
	t.keys.Keys.Len = 0
	t.resize()
	t.keys.Keys.Cols, t.keys.Keys.Len = a.groups.Batch.Cols, len(a.changed)
	t.resize()
	if a.merge(func(e state.Entry) []byte { return a.Tree.Find(e.Key) }) {
		if err := a.collectResults(-1); err != nil {
			return err
		}
	}
	a.merge(func(e state.Entry) []byte { return e.Value })
	if err := a.commit(); err != nil {
		return err
	}
	if err := a.collectResults(1); err != nil {
		return err
	}
	a.groups.Unload()
	a.changed, a.hasRow = a.changed[:0], true
	return a.EmitCollected(a.g.emit, out)
}

// merge merges the partial results of each loaded group, and reports whether there were any.
func (a *incremental) merge(valueOf func(state.Entry) []byte) bool {
	state.ResetBatch(&a.loaded, a.cellCount)
	a.numbers = a.numbers[:0]
	for i, e := range a.changed {
		a.parts = decodePartials(a.parts, valueOf(e))
		for _, p := range a.parts {
			state.ReadCells(a.loaded.Cols, p.cells)
			a.numbers = append(a.numbers, int32(i))
		}
	}
	if len(a.numbers) == 0 {
		return false
	}
	columns := a.loaded.Cols
	for _, s := range a.merged.states {
		columns = s.merge(a.numbers, columns)
	}
	a.merged.restoreInfinities()
	return true
}

func (a *incremental) rowCounts() []int64 { return a.merged.states[rowCounter].(*count).N }

func (a *incremental) commit() error {
	for _, set := range a.sets {
		for i, e := range a.changed {
			added, err := set.CommitKey(set.KeyOf(e.Key))
			if err != nil {
				return err
			}
			if set.counter >= 0 {
				a.merged.states[set.counter].(*distinctCount).N[i] += added
			}
		}
	}
	saved := savedStates(a.merged)
	for i, e := range a.changed {
		rows, err := a.CheckCount(a.rowCounts()[i])
		if err != nil {
			return err
		}
		if a.Tree.Find(e.Key); rows == 0 && a.g.emptyInputRow == nil {
			a.Tree.Remove()
		} else {
			a.Tree.Set(e.Group, a.withPartial(nil, saved, i))
		}
	}
	return nil
}

// collectResults collects the results of the loaded groups that have rows.
func (a *incremental) collectResults(weight int64) error {
	a.numbers = a.numbers[:0]
	for i, n := range a.rowCounts() {
		if n > 0 {
			a.numbers = append(a.numbers, int32(i))
		}
	}
	if len(a.numbers) == 0 {
		if a.g.emptyInputRow != nil {
			a.Collect(a.g.emptyInputRow, nil, weight)
		}
		return nil
	}
	results, err := a.g.rowsOf(a.merged)
	if err == nil {
		results.Cols = results.Cols[:len(a.g.outputs)]
		a.Collect(results, a.numbers, weight)
	}
	return err
}
