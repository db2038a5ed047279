package aggregate

import (
	"context"
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// With few groups, one worker or task would have to merge all values of a distinct count. The values are therefore
// divided into buckets, by their hash. The values of each bucket are counted separately, and the counts are added up.

const (
	// exportedBuckets is the number of buckets among tasks, which divide the values only if the step has no keys. Among
	// workers, each partition is a bucket.
	exportedBuckets = 4096
	// bucketColumn is the column of an exported table that holds the bucket. It normally holds the position of the group's
	// first row, which a single group does not need.
	bucketColumn = 0
	// minValuesPerGroup is the average at which a row for each group and partition costs little.
	minValuesPerGroup = 4 * spill.Fanout
)

// setCount returns the output that counts the distinct values in a state.
func (g *Grouping) setCount(state int) output {
	g.countedSets = slicesx.AppendNew(g.countedSets, state)
	return bagResult(state, (*bag).counts)
}

// divisibleSets yields the states of which only the number of values is needed.
func (g *Grouping) divisibleSets(yield func(state int) bool) {
	for _, state := range g.countedSets {
		if !slices.Contains(g.readSets, state) && !yield(state) {
			return
		}
	}
}

func (g *Grouping) dividedValues(t *groupTable) (n int) {
	for state := range g.divisibleSets {
		n += bagOf(t.states[state]).set.Len()
	}
	return n
}

func (g *Grouping) exportsBuckets() bool {
	return len(g.keys) == 0 && len(slices.Collect(g.divisibleSets)) > 0
}

// shouldDivideSets decides by the first table that is flushed. All must agree, or a value would be counted twice.
func (g *Grouping) shouldDivideSets(t *groupTable) bool {
	g.decideOnSets.Do(func() { g.dividesSets = g.dividedValues(t) > minValuesPerGroup*t.keys.Len() })
	return g.dividesSets
}

// divide returns a table with a row for each group and bucket, and the bucket of each row. The rows of bucket 0 get the
// other states too. buckets must be a power of two. t must be cleared afterwards.
func (g *Grouping) divide(t *groupTable, buckets int) (parts *groupTable, bucketOf []int64) {
	parts = g.newTable()
	var rows vector.KeyTable // of group*buckets + bucket
	ids := &vector.Vector{Kind: vector.Int, N: make([]int64, t.keys.Len())}
	number := func() []int32 {
		numbers := make([]int32, ids.Len())
		var part vector.Vector
		for from := 0; from < len(numbers); from += 2048 {
			part.Slice(ids, from, min(from+2048, len(numbers)))
			added, _ := rows.Add(&t.probe, []*vector.Vector{&part}, part.Len())
			copy(numbers[from:], added)
		}
		parts.keys.Keys.Len = rows.Len()
		parts.resize()
		return numbers
	}
	for group := range ids.N {
		ids.N[group] = int64(group * buckets)
	}
	firstRows := number()
	for state := range g.divisibleSets {
		set := &bagOf(t.states[state]).set
		if set.Len() == 0 {
			continue
		}
		ids.Reset(vector.Int, set.Len())
		for i, hash := range t.probe.Hash(set.Keys.Cols[valueColumn:], set.Len()) {
			ids.N[i] = set.Keys.Cols[groupColumn].N[i]*int64(buckets) + int64(hash&uint64(buckets-1))
		}
		part := bagOf(parts.states[state])
		part.mode = allValues // They are already distinct.
		part.setIncoming(number(), set.Keys.Cols[valueColumn], 0)
		part.store(&part.incoming)
		set.Clear()
	}
	parts.mergeStates(firstRows, t.save().Cols[len(g.keys)+1:])
	groups := make([]int32, rows.Len())
	bucketOf = rows.Keys.Cols[0].N
	for row, id := range bucketOf {
		groups[row], bucketOf[row] = int32(id/int64(buckets)), id%int64(buckets)
	}
	parts.keys.Keys.Pick(&t.keys.Keys, groups, nil)
	parts.firstPositions.Pick(&t.firstPositions, groups)
	return parts, bucketOf
}

// exportedRows returns the rows that are exported for a table. The table must be cleared afterwards.
func (g *Grouping) exportedRows(t *groupTable) *vector.Batch {
	if !g.exportsBuckets() {
		return t.save()
	}
	parts, buckets := g.divide(t, exportedBuckets)
	copy(parts.firstPositions.N, buckets)
	return parts.save()
}

// partitionDivided adds each bucket of a table to its partition. The table must be cleared afterwards.
func (g *Grouping) partitionDivided(t *groupTable) error {
	parts, buckets := g.divide(t, spill.Fanout)
	hashes := make([]uint64, len(buckets))
	for row, bucket := range buckets {
		hashes[row] = spill.HashFor(int(bucket))
	}
	return g.partitions.Add(&t.scatter, parts.save(), hashes)
}

// countPartitions counts the values in each partition. It returns the results of countedRows, partitioned by key.
func (g *Grouping) countPartitions(ctx context.Context, merge func(*groupTable, *vector.Batch)) (*spill.Partitions, error) {
	counted := &spill.Partitions{Store: g.partitions.Store}
	return counted, g.mergePartitions(ctx, &g.partitions, merge, func() func(*groupTable) error {
		return func(t *groupTable) error {
			if t.keys.Len() == 0 {
				return nil
			}
			return counted.Add(&t.scatter, g.countedRows(t), t.keys.Hashes)
		}
	})
}

// countedRows returns the saved form of a table without the values of its divisible sets, followed by their numbers.
func (g *Grouping) countedRows(t *groupTable) *vector.Batch {
	var counts []*vector.Vector
	for state := range g.divisibleSets {
		b, count := bagOf(t.states[state]), &vector.Vector{}
		b.counts(count)
		b.set.Clear()
		counts = append(counts, count)
	}
	rows := t.save()
	rows.Cols = append(rows.Cols, counts...)
	return rows
}

// mergeCounted merges a result of countedRows.
func (g *Grouping) mergeCounted(t *groupTable, rows *vector.Batch) {
	groups, sets := t.merge(rows, len(g.keys)), slices.Collect(g.divisibleSets)
	for i, counts := range rows.Cols[len(rows.Cols)-len(sets):] {
		b := bagOf(t.states[sets[i]])
		b.counted = vector.Grown(b.counted, t.keys.Len())
		for row, n := range counts.N {
			b.counted[groups[row]] += n
		}
	}
}

// importCounted returns a function that merges results of countedRows.
func (g *Grouping) importCounted() operator.Sink {
	t := g.tableOf(0)
	return func(rows *vector.Batch) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.mergeCounted(t, rows)
		return nil
	}
}
