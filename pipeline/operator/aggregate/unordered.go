package aggregate

import (
	"io"
	"slices"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// If nothing sees the order of the groups, they skip the sorter. The worker that merges a partition emits its groups.

// ignoresOrder reports whether the result of a call is the same for any order of its rows.
func ignoresOrder(call expr.Aggregate) bool {
	return call.IsMoment() || slices.Contains([]string{"count", "count_distinct", "sum", "mean", "min", "max", "grouping"}, call.Func)
}

// UsesOrder implements operator.OrderUser.
func (g *Grouping) UsesOrder(int, func([]int) bool) operator.OrderUse {
	switch {
	case !g.callsIgnoreOrder || g.Block.Step.MaxRank > 0:
		return operator.OrderChangesValues
	case len(g.keys) == 0:
		return operator.OrderChangesNothing
	}
	return operator.OrderChangesOrder
}

// UniqueKey implements operator.Unorderer.
func (g *Grouping) UniqueKey() []int {
	keys := g.keyColumns()
	if g.hasLevels || len(keys) == 0 {
		return nil
	}
	for i := 0; g.formulas != nil && i < len(keys); i++ {
		if keys[i] = slices.Index(g.formulas.Copied(), i); keys[i] < 0 {
			return nil
		}
	}
	return keys
}

// CanIgnoreOrder implements operator.Unorderer.
func (g *Grouping) CanIgnoreOrder() bool {
	return len(g.keys) > 0 && g.Block.Step.MaxRank == 0 && !g.Block.Step.RowIfEmpty
}

// IgnoreOrder implements operator.Unorderer.
func (g *Grouping) IgnoreOrder() { g.unordered = true }

// unorderedRows is the size of the batches of unordered groups.
const unorderedRows = 2048

// emitGroups emits some of the rows of rowsOf.
func (g *Grouping) emitGroups(rows *vector.Batch, from, to int, out operator.Output) error {
	var b vector.Batch
	for ; from < to; from += unorderedRows {
		b.Reset(len(g.outputs)-vector.Bit(g.hasLevels), min(unorderedRows, to-from))
		for i, v := range rows.Cols[:len(b.Cols)] {
			if v != nil {
				b.Own(i).Slice(v, from, from+b.Len)
			}
		}
		out.SetOrigins(&b, 0)
		if err := g.emit(&b, out); err != nil {
			return err
		}
	}
	return nil
}

// taskList is an operator.Results with a known number of tasks.
type taskList struct {
	count, next int
	run         func(i int, out operator.Output) error
}

// Tasks implements operator.SizedResults.
func (l *taskList) Tasks() int { return l.count }

// Next implements operator.Results.
func (l *taskList) Next() (operator.Task, error) {
	if l.next == l.count {
		return nil, io.EOF
	}
	i := l.next
	l.next++
	return func(out operator.Output) error { return l.run(i, out) }, nil
}

// Close implements operator.Results.
func (*taskList) Close() error { return nil }

// tableResults returns the groups of a complete table.
func (g *Grouping) tableResults(t *groupTable) (operator.Results, error) {
	if t.keys.Len() == 0 {
		return nil, nil
	}
	rows, err := g.rowsOf(t)
	if err != nil {
		return nil, err
	}
	const taskRows = 2 * unorderedRows
	return &taskList{count: (rows.Len + taskRows - 1) / taskRows, run: func(i int, out operator.Output) error {
		return g.emitGroups(rows, i*taskRows, min((i+1)*taskRows, rows.Len), out)
	}}, nil
}

// partitionResults returns the groups of all partitions.
func (g *Grouping) partitionResults(p *spill.Partitions, merge func(*groupTable, *vector.Batch)) operator.Results {
	idle := make(chan *partitionMerger, spill.Fanout)
	return &taskList{count: spill.Fanout, run: func(i int, out operator.Output) error {
		var m *partitionMerger
		select {
		case m = <-idle:
		default:
			m = &partitionMerger{Grouping: g, table: g.newTable(), merge: merge}
		}
		defer func() { idle <- m }()
		m.done = func(t *groupTable) error {
			if t.keys.Len() == 0 {
				return nil
			}
			rows, err := g.rowsOf(t)
			if err != nil {
				return err
			}
			return g.emitGroups(rows, 0, rows.Len, out)
		}
		return m.mergePartition(p, i)
	}}
}
