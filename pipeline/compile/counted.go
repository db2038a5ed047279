package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/operator"
)

// proposeCounted proposes to make an inferred text column of a followed source nullable if the pipeline does nothing
// with the column but count its values. If the column stayed non-nullable, a null that arrived later would be read
// as an empty string and counted.
//
// Other text columns keep the type that was inferred from the sample, because an expression or sink that accepts an
// empty string may reject a null.
func (s *scenario) proposeCounted() {
	if s.Diags.HasErrors() || slices.ContainsFunc(s.Blocks, (*graph.Block).IsPort) {
		return // A port forwards every column, so no column is used only for counting.
	}
	for _, b := range s.Blocks {
		if b.Kind != plan.KindSource || !b.IsStreaming() || b.Operation != "" || len(b.AST.Mod("contract")) > 0 {
			continue
		}
		var c graph.Widening
		for _, f := range b.OutSchema.Fields {
			if f.Type != "string" || f.Nullable {
				continue
			}
			if counted, usedOtherwise := columnUses(b, f.Name); counted && !usedOtherwise {
				c.Counted = append(c.Counted, f.Name)
			}
		}
		if len(c.Counted) == 0 {
			continue
		}
		s.proposedWidenings[b.Pos] = c
	}
}

// columnUses reports how downstream blocks use an output column of b. counted is true if they count its values, and
// usedOtherwise is true if they may use it for anything else.
func columnUses(b *graph.Block, column string) (counted, usedOtherwise bool) {
	if b.Output == nil || len(b.AST.Mod("quality")) > 0 {
		return false, true
	}
	for _, r := range b.Output.Readers {
		st := r.Step
		if st == nil || st.Func != "" || slices.Contains(graph.ConditionColumns(r, b.Output), column) || slices.Contains(st.Key, column) {
			return false, true
		}
		switch props := r.Properties(); {
		case props.Aggregates && len(st.Formulas) == 0:
			for _, e := range st.Exprs {
				if !slices.Contains(r.FromFields[e.Name], graph.Ref{Block: b.Name, Field: column}) {
					continue
				}
				function, _, arg, _, _ := operator.SplitCall(e.Expr)
				if !strings.HasPrefix(function, "count") || strings.Trim(arg, "`") != column {
					return false, true
				}
				counted = true
			}
		case props.CopiesUnread:
			usedOtherwise = usedOtherwise || slices.Contains(graph.ComputedColumns(r), column)
			for _, name := range r.OutSchema.Names() {
				if from, copied := graph.CopiedColumn(r, name); copied && from == column || !copied && name == column {
					countedLater, usedOtherwiseLater := columnUses(r, name)
					counted, usedOtherwise = counted || countedLater, usedOtherwise || usedOtherwiseLater
				}
			}
		default:
			return false, true
		}
	}
	return counted, usedOtherwise
}
