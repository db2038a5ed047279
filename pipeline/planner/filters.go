package planner

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// pushFilters gives a source of columns the condition of a filter that is its only reader. The source then skips groups
// of rows by their bounds. No rule may need to see all rows.
func pushFilters(s *Slice, files Files) {
	for _, b := range s.Blocks {
		if b.Kind != plan.KindSource || !files.Skips(b.Block) || len(b.Rules) > 0 || slices.ContainsFunc(b.Quality, plan.Quality.ReadsRows) {
			continue
		}
		e := onlyReader(b)
		if e == nil {
			continue
		}
		filter, ok := e.Dst.Op.(operator.Filter)
		if !ok || slices.Contains(e.Send.From, -1) || slices.Contains(e.Read.From, -1) {
			continue
		}
		b.Pushed = filter.Condition()
		b.Notes = append(b.Notes, fmt.Sprintf("skips the row groups that %s excludes, and takes other columns only of the rows that it keeps", e.To))
	}
}

// onlyReader returns the edge by which all rows of a block go to one block of the slice, or nil.
func onlyReader(b *Block) (only *Edge) {
	for _, e := range b.Outputs {
		if e.Port != "" {
			continue
		}
		if only != nil || e.Dst == nil || e.When != "" || e.Otherwise {
			return nil
		}
		only = e
	}
	return only
}
