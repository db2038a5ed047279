package graph

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// SampledShape returns the entry in SampledShapes of the source from which a column of b has been passed on unchanged,
// or "" if there is none.
func (b *Block) SampledShape(column string) string {
	if b.Kind == plan.KindSource {
		return b.SampledShapes[column]
	}
	if b.Step == nil || b.Binding != nil || slices.Contains(b.Properties().Unnests, column) {
		return ""
	}
	if i := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == column }); i >= 0 {
		if b.Properties().Exprs == operator.ExprsCast {
			return ""
		}
		column = b.Step.Exprs[i].Expr // It names a column of an input if the step copies or renames that.
	}
	for _, in := range b.Upstream() {
		if in.Schema != nil && in.Schema.Field(column) != nil {
			return in.Block.SampledShape(column)
		}
	}
	return ""
}
