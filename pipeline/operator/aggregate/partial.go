package aggregate

import (
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

const (
	// batchTable is the memory in which the groups of one batch are looked up.
	batchTable = 1 << 20
	// leastRows is how many rows a group must stand for on average. With fewer, it is more work than the rows.
	leastRows = 2
	// pause is how many batches travel as they are after one that had too many groups.
	pause = 16
	// A table with so many groups, of which nearly each came in only one partial result, is no use before the partitions.
	manyGroups = 1 << 14
)

// whileFewer calls combine for the batches in which that is likely to pay.
func whileFewer(combine func(*vector.Batch) *vector.Batch) func(*vector.Batch) *vector.Batch {
	wait := 0
	return func(in *vector.Batch) *vector.Batch {
		if wait > 0 {
			wait--
			return nil
		}
		partial := combine(in)
		if partial != nil && partial.Len*leastRows > in.Len {
			wait = pause
		}
		return partial
	}
}

// Combine implements operator.Combiner. A partial result is a saved table, in which positions count from 1.
func (g *Grouping) Combine() func(*vector.Batch) *vector.Batch {
	if g.unpivoted != nil { // the step has to see the rows to count them
		return nil
	}
	t, a := g.newTable(), g.newArguments()
	for _, s := range t.states {
		if b, ok := s.(*bag); ok && b.keeps != distinctValues { // it is no smaller than the rows
			return nil
		}
	}
	return whileFewer(func(in *vector.Batch) *vector.Batch {
		b, _, err := a.evaluate(in)
		if err != nil || b.Len < in.Len {
			return nil // The step meets the same error in the rows, and has the dead letter for it.
		}
		t.clear()
		groups, fresh := t.keys.Number(b, a.keys, batchTable)
		a.add(t, b, groups, fresh, 1)
		return t.save()
	})
}

// Merge implements operator.Combiner.
func (g *Grouping) Merge(number int) operator.Merge {
	t := g.tableOf(number)
	var (
		pace      pace
		merged    int
		positions = []int{len(g.keys)} // the columns that have some
		saved     = make([]*vector.Vector, len(g.keys)+1)
	)
	for _, s := range g.newTable().states {
		saved = s.save(saved)
		if _, ok := s.(*pick); ok {
			positions = append(positions, len(saved)-1)
		}
	}
	return func(partial *vector.Batch, rows int, out operator.Output) error {
		by := int64(out.Position(rows)) - 1
		for _, column := range positions {
			shift(partial.Cols[column], by)
		}
		if t.past != nil {
			return t.past.Add(partial, nil)
		}
		t.merge(partial, len(g.keys))
		if merged += partial.Len; t.keys.Len() >= manyGroups && merged < t.keys.Len()*9/8 {
			t.past = &spill.PartitionWriter{To: &g.partitions, Keys: g.keyColumns()}
			return g.empty(t)
		}
		return g.grown(t, &pace, partial.Len)
	}
}

// shift moves positions, except the 0 that stands for none.
func shift(positions *vector.Vector, by int64) {
	for i, p := range positions.N {
		positions.N[i] += by * int64(vector.Bit(p != 0))
	}
}

// Combine implements operator.Combiner. A partial result is the keys, and then the first row of each.
func (f firstRows) Combine() func(*vector.Batch) *vector.Batch {
	var (
		keys           vector.Numbering
		first, partial vector.Batch
	)
	return whileFewer(func(in *vector.Batch) *vector.Batch {
		keys.Clear()
		_, fresh := keys.Number(in, f.keys, batchTable)
		slices.Sort(fresh)
		first.Pick(in, fresh, nil)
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
