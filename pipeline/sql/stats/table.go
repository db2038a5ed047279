package stats

import (
	"context"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/connector"
)

// NewTable is like New, for a connector's table. It uses the bounds in the listing, and samples only local files.
func NewTable(ctx context.Context, b plan.Block, schema plan.Schema, l *connector.Listing) *Source {
	var paths []string
	byPath := map[string]*connector.DataFile{}
	for _, split := range l.Splits {
		if split.File.Local {
			paths, byPath[split.Name] = append(paths, split.Name), split.File
		}
	}
	s := New(ctx, b, schema, "", paths, float64(max(l.Rows(), 1)))
	s.listing = l
	for _, f := range s.files {
		f.listed = byPath[f.path]
	}
	return s
}

// eachListedFile visits the statistics of a table's files. It does nothing for other sources.
func (s *Source) eachListedFile(used []bool, visit func(*vector.Bounds)) {
	if s.listing == nil {
		return
	}
	table := columns.NewTableStatistics(format.SourceOf(s.plan, &s.plan.Blocks[0]), s.listing.Table)
	b := &vector.Bounds{Cols: make([]*vector.Vector, len(used)), Nulls: make([]bool, len(used))}
	for _, split := range s.listing.Splits {
		for i, f := range s.fields {
			if used[i] {
				known := table.Of(split.File, f.Name)
				b.Cols[i], b.Nulls[i] = known.Bounds, !known.NoNulls
			}
		}
		b.Rows = max(split.File.Rows, 1)
		visit(b)
	}
}

// listedShare returns the share of a table's rows that are in files that are not excluded, or 1 for other sources.
func (s *Source) listedShare(used []bool, excludes func(*vector.Bounds) bool) float64 {
	var all, excluded float64
	s.eachListedFile(used, func(b *vector.Bounds) {
		all += float64(b.Rows)
		if excludes(b) {
			excluded += float64(b.Rows)
		}
	})
	return 1 - excluded/max(all, 1)
}
