package aggregate

import (
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

const (
	// batchTableBytes is the memory limit for looking up the groups of a single batch.
	batchTableBytes = 1 << 20
	// minRowsPerGroup is the average number of rows per group below which pre-aggregation costs more than sending
	// the rows.
	minRowsPerGroup = 2
	// skipBatches is the number of batches that are sent unchanged after a batch with too many groups.
	skipBatches = 16
	// manyGroups is the number of groups at which Import checks whether its table is combining anything. If nearly
	// every group has occurred in only one partial result, Import bypasses the table and writes straight to the
	// partitions.
	manyGroups = 1 << 14
)

// combineAdaptively wraps combine so that it is skipped for a while whenever it fails to shrink a batch enough.
func combineAdaptively(combine func(*vector.Batch) *vector.Batch) func(*vector.Batch) *vector.Batch {
	batchesToSkip := 0
	return func(in *vector.Batch) *vector.Batch {
		if batchesToSkip > 0 {
			batchesToSkip--
			return nil
		}
		partial := combine(in)
		if partial != nil && partial.Len*minRowsPerGroup > in.Len {
			batchesToSkip = skipBatches
		}
		return partial
	}
}

// Combine implements operator.Combiner. A partial result is a saved table whose positions are relative to the batch,
// starting at 1. It has no columns for wraps, because its receiver may belong to a release that expects none.
func (g *Grouping) Combine() func(*vector.Batch) *vector.Batch {
	if g.unpivoted != nil { // the step needs the original rows to count the unpivoted ones
		return nil
	}
	t, a := g.newTable(), g.newArgEvaluator()
	for _, s := range t.states {
		if b := bagOf(s); b != nil && b.mode != distinctValues { // pre-aggregation saves nothing, because a bag that stores all values is as large as the original rows
			return nil
		}
	}
	return combineAdaptively(func(in *vector.Batch) *vector.Batch {
		b, _, err := a.evaluate(in)
		if err != nil || b.Len < in.Len {
			return nil // Send the rows unchanged. The downstream step will get the same error, and only that step can write dead letters.
		}
		t.clear()
		groups, newGroupRows := t.keys.Number(b, a.keys, batchTableBytes)
		a.add(t, b, groups, newGroupRows, 1)
		if slices.ContainsFunc(t.wideSums, (*intSum).overflowed) {
			return nil
		}
		partial := t.save()
		partial.Cols = partial.Cols[:len(partial.Cols)-len(t.wideSums)]
		return partial
	})
}

// Merge implements operator.Combiner.
func (g *Grouping) Merge(number int) operator.Merge {
	merge := g.Import(number)
	positions := []int{len(g.keys)} // the columns that contain positions
	saved := make([]*vector.Vector, len(g.keys)+1)
	t := g.newTable()
	for _, s := range t.states {
		saved = s.save(saved)
		switch s.(type) {
		case *firstLast, *bestRow:
			positions = append(positions, len(saved)-1)
		}
	}
	var (
		noWraps vector.Vector
		padded  vector.Batch
	)
	return func(partial *vector.Batch, rows int, out operator.Output) error {
		delta := int64(out.Position(rows)) - 1
		for _, column := range positions {
			shiftPositions(partial.Cols[column], delta)
		}
		noWraps.Resize(partial.Len)
		padded.Cols, padded.Len = append(padded.Cols[:0], partial.Cols...), partial.Len
		for range t.wideSums {
			padded.Cols = append(padded.Cols, &noWraps)
		}
		return merge(&padded)
	}
}

// shiftPositions adds delta to every position except 0, which means "no position".
func shiftPositions(positions *vector.Vector, delta int64) {
	for i, p := range positions.N {
		positions.N[i] += delta * int64(vector.Bit(p != 0))
	}
}

// Combine implements operator.Combiner. A partial result has the key columns followed by the first row of each key.
func (f firstRows) Combine() func(*vector.Batch) *vector.Batch {
	var (
		keys           vector.Numbering
		first, partial vector.Batch
	)
	return combineAdaptively(func(in *vector.Batch) *vector.Batch {
		keys.Clear()
		_, newGroupRows := keys.Number(in, f.keys, batchTableBytes)
		slices.Sort(newGroupRows)
		first.Pick(in, newGroupRows, nil)
		first.Load(&first, nil)
		partial.Cols, partial.Len = append(first.Columns(partial.Cols[:0], f.keys), first.Cols...), first.Len
		return &partial
	})
}

// Merge implements operator.Combiner.
func (f firstRows) Merge(number int) operator.Merge {
	push := f.Worker(number, 0)
	return func(partial *vector.Batch, _ int, out operator.Output) error {
		return push(&vector.Batch{Cols: partial.Cols[len(f.keys):], Len: partial.Len}, out)
	}
}
