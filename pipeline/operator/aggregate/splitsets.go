package aggregate

import (
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// A step without keys has a single group, so one task would have to merge all values of a distinct count. The values
// are therefore exported in buckets, by their hash. Each merging task counts the values of its own buckets, and the last
// task adds up these counts.

const (
	valueBuckets = 4096
	// bucketColumn is the column of a saved table that holds the bucket. It normally holds the position of the group's
	// first row, which a single group does not need.
	bucketColumn = 0
)

// setCount returns the output that counts the distinct values in a state.
func (g *Grouping) setCount(state int) output {
	g.countedSets = append(g.countedSets, state)
	return bagResult(state, func(b *bag, out *vector.Vector) {
		b.counts(out)
		if n := g.importedCounts[state]; n > 0 {
			out.N[0] += n
		}
	})
}

// dividedSets returns the states whose values are exported in buckets.
func (g *Grouping) dividedSets() (states []int) {
	for _, state := range g.countedSets {
		if len(g.keys) == 0 && !slices.Contains(g.readSets, state) && !slices.Contains(states, state) {
			states = append(states, state)
		}
	}
	return states
}

// exportedRows returns the rows that are exported for a table. The table must be cleared afterwards.
func (g *Grouping) exportedRows(t *groupTable) *vector.Batch {
	sets := g.dividedSets()
	if len(sets) == 0 {
		return t.save()
	}
	parts := g.newTable()
	groupOf, buckets := make([]int32, valueBuckets), []int64{0} // The first group gets the other states, and no values.
	resize := func() {
		parts.keys.Keys.Len = len(buckets)
		parts.resize()
	}
	for _, state := range sets {
		set := &bagOf(t.states[state]).set
		if set.Len() == 0 {
			continue
		}
		groups := make([]int32, set.Len())
		for i, hash := range t.probe.Hash(set.Keys.Cols[valueColumn:], set.Len()) {
			bucket := hash % valueBuckets
			if groupOf[bucket] == 0 {
				groupOf[bucket], buckets = int32(len(buckets)), append(buckets, int64(bucket))
			}
			groups[i] = groupOf[bucket]
		}
		resize()
		part := bagOf(parts.states[state])
		part.setIncoming(groups, set.Keys.Cols[valueColumn], 0)
		part.store(&part.incoming)
		set.Clear()
	}
	resize()
	parts.mergeStates([]int32{0}, t.save().Cols[bucketColumn+1:])
	copy(parts.firstPositions.N, buckets)
	return parts.save()
}

// countedRow returns the saved form of a table without the values of its divided sets, followed by their numbers.
func (g *Grouping) countedRow(t *groupTable) *vector.Batch {
	var counts []*vector.Vector
	for _, state := range g.dividedSets() {
		set := &bagOf(t.states[state]).set
		counts = append(counts, oneInt(int64(set.Len())))
		set.Clear()
	}
	row := t.save()
	row.Cols = append(row.Cols, counts...)
	return row
}

// importCounted returns a function that merges results of countedRow.
func (g *Grouping) importCounted() operator.Sink {
	t, sets := g.tableOf(0), g.dividedSets()
	return func(rows *vector.Batch) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.importedCounts == nil {
			g.importedCounts = map[int]int64{}
		}
		t.merge(rows, 0)
		for i, counts := range rows.Cols[len(rows.Cols)-len(sets):] {
			for _, n := range counts.N {
				g.importedCounts[sets[i]] += n
			}
		}
		return nil
	}
}
