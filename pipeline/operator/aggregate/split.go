package aggregate

import (
	"fmt"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

var _ operator.Merger = (*Grouping)(nil)

// Export implements operator.Splitter. The exported batches are saved tables.
func (g *Grouping) Export(sink operator.Sink) { g.export = sink }

// Import implements operator.Splitter.
func (g *Grouping) Import(number int) operator.Sink {
	t := g.tableOf(number)
	var (
		policy     flushPolicy
		mergedRows int
	)
	return func(saved *vector.Batch) error {
		if t.bypass != nil {
			return t.bypass.Add(saved, nil)
		}
		t.merge(saved, len(g.keys))
		mergedRows += saved.Len
		if t.keys.Len() >= manyGroups && mergedRows < t.keys.Len()*9/8 && !g.shouldDivideSets(t) {
			t.bypass = &spill.PartitionWriter{To: &g.partitions, Keys: g.keyColumns()}
			return g.flushToPartitions(t)
		}
		return g.flushIfFull(t, &policy, saved.Len)
	}
}

// Ranges implements operator.Splitter. Groups are emitted in the order of their first rows.
func (g *Grouping) Ranges() []vector.SortKey {
	if len(g.keys) == 0 {
		return nil
	}
	return []vector.SortKey{{Column: len(g.keys)}}
}

// MergeKeys implements operator.Merger.
func (g *Grouping) MergeKeys() []int {
	if g.exportsBuckets() {
		return []int{bucketColumn}
	}
	return g.keyColumns()
}

// ExportMerged implements operator.Merger. The merged rows are those of rowsOf or countedRows.
func (g *Grouping) ExportMerged(sink operator.Sink) []vector.SortKey {
	g.exportMerged = sink
	if len(g.keys) == 0 {
		return nil
	}
	return []vector.SortKey{{Column: len(g.outputs)}}
}

// ImportMerged implements operator.Merger.
func (g *Grouping) ImportMerged() operator.Sink {
	if len(g.keys) == 0 {
		return g.importCounted()
	}
	g.hasGroups.Store(true) // They may all be in other ranges.
	return g.withRanks(g.results.Writer().Add)
}

// Tally implements operator.Tallier. It counts the rows that are in no column of a pivot.
func (g *Grouping) Tally() int64 { return g.unpivotedRows.Load() }

// TallyNote implements operator.Tallier.
func (g *Grouping) TallyNote(total int64) string {
	return fmt.Sprintf("%d of the rows were not counted in any column, because their value of %q is not in values=; matching is sensitive to case and spaces", total, g.unpivoted.Fields()[0])
}
