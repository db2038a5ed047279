package aggregate

import (
	"io"
	"sync"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// CanIgnoreOrder implements operator.Merger.
func (g *Grouping) CanIgnoreOrder() bool {
	return len(g.keys) > 0 && g.emptyInputRow == nil && !g.hasLevels && len(g.order) == 0 && g.Block.Step.MaxRank == 0
}

// IgnoreOrder implements operator.Merger.
func (g *Grouping) IgnoreOrder() { g.ignoresOrder = true }

// mergesWhileDraining reports whether each partition is emitted as soon as it is merged, so that the results need not
// be stored and sorted.
func (g *Grouping) mergesWhileDraining() bool { return g.ignoresOrder && g.partitioned.Load() }

// partitionResults has one task for each partition of a Grouping.
type partitionResults struct {
	*Grouping
	next       int
	idleTables sync.Pool
}

// Next implements operator.Results.
func (r *partitionResults) Next() (operator.Task, error) {
	if r.next == spill.Fanout {
		return nil, io.EOF
	}
	partition := r.next
	r.next++
	return func(out operator.Output) error { return r.emitPartition(partition, out) }, nil
}

func (r *partitionResults) emitPartition(partition int, out operator.Output) error {
	t, ok := r.idleTables.Get().(*groupTable)
	if !ok {
		t = r.newTable()
	}
	defer r.idleTables.Put(t)
	var results vector.Batch
	seq := uint64(partition) << 32
	emit := func(rows *vector.Batch) error {
		results.Cols, results.Len = rows.Cols[:len(r.outputs)], rows.Len
		out.SetOrigins(&results, seq)
		seq++
		return r.emit(&results, out)
	}
	return r.mergePartition(t, emit, &r.partitions, partition)
}

// Close implements operator.Results.
func (r *partitionResults) Close() error { return nil }
