package planner

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// prune determines which columns are read by a block or checked by a rule, working from the last block to the first.
// Unused columns are never decoded. On an edge to another slice, all columns count as used, because the edge's
// frames contain every column.
func prune(s *Slice) {
	for _, e := range s.Edges {
		e.Use = make([]bool, len(s.Plan.Schemas[e.Schema].Fields))
		if e.Dst == nil {
			e.Use = operator.AllColumns(s.Plan.Schemas[e.Schema].Fields)
		}
	}
	for _, b := range slices.Backward(s.Blocks) {
		b.Use = requiredColumns(b)
		if column := s.Plan.EventTimeColumn(b.Name); column != "" {
			b.Use[plan.FieldIndex(b.Fields, column)] = true
		}
		if b.IsStreaming() && b.Flow.InsertsOnly != nil {
			b.Use[plan.FieldIndex(b.Fields, b.Flow.InsertsOnly.Operation)] = true
		}
		var unmatched []bool
		for _, e := range b.Outputs {
			if e.Send == nil || e.Port == "rejected" {
				continue
			}
			reads := e.Send.Reads(e.Use)
			if e.Condition != nil {
				operator.MarkReads(reads, s.emittedFields(e), e.Condition)
			}
			// A built-in join's output starts with the columns of its left input, and the join spills only the
			// columns that are marked as used. The columns that are read from its unmatched port must therefore be
			// marked too, or they would be lost in a spill.
			if e.Port == "" || e.Port == "unmatched" && b.Step.Func == "" {
				b.Use = union(b.Use, reads)
			}
			if e.Port != "" {
				unmatched = union(reads, unmatched)
			}
		}
		if suppliesOriginals(b) && len(b.Use) > 0 {
			useForDeadLetters(b)
		}
		in := [][]bool{b.Use}
		if b.Op != nil {
			in = b.Op.Use(b.Use)
			in[0] = union(slices.Clone(in[0]), unmatched)
		}
		for _, e := range b.Inputs {
			if e.Read != nil {
				e.Use = e.Read.Reads(in[e.Input])
			}
		}
		if b.Kind == plan.KindSource && slices.Contains(b.Use, false) {
			b.Notes = append(b.Notes, describeUse(b))
		}
	}
}

// requiredColumns returns the columns that a block needs regardless of what its readers use.
func requiredColumns(b *Block) []bool {
	if b.Kind == plan.KindSink || hasUserContract(b) {
		return operator.AllColumns(b.Fields)
	}
	required := operator.WithColumns(make([]bool, len(b.Fields)), b.Validated...)
	for _, r := range b.Rules {
		required[r.Column] = true
	}
	for i, q := range b.Quality {
		if b.QualityConditions[i] != nil {
			operator.MarkReads(required, b.Fields, b.QualityConditions[i])
		} else if q.ReadsRows() {
			required[plan.FieldIndex(b.Fields, q.Columns[0])] = true
		}
	}
	return required
}

func hasUserContract(b *Block) bool {
	return b.Kind == plan.KindSource && b.Contract != "" && b.Contract != b.Name
}

// suppliesOriginals reports whether a dead letter may be built from all output columns of b, because the rows that b
// generates have no source record.
func suppliesOriginals(b *Block) bool {
	return b.Step != nil && (b.Step.IsBlocking() || b.Step.JoinKind == "right" || b.Step.JoinKind == "full") && mayBeRejected(b)
}

func mayBeRejected(b *Block) bool {
	return slices.ContainsFunc(b.Outputs, func(e *Edge) bool { return e.NeedsOriginal || e.Port == "rejected" })
}

func union(set, extra []bool) []bool {
	for i, used := range extra {
		set[i] = set[i] || used
	}
	return set
}

func describeUse(b *Block) string {
	var names []string
	for i, f := range b.Fields {
		if b.Use[i] {
			names = append(names, f.Name)
		}
	}
	if len(names) == 0 {
		return fmt.Sprintf("decodes none of its %d columns", len(b.Fields))
	}
	return fmt.Sprintf("decodes %d of its %d columns: %s", len(names), len(b.Fields), strings.Join(names, ", "))
}
