package graph

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
)

// SampledShape returns the entry in SampledShapes of the source from which a column of b has been passed on unchanged,
// or "" if there is none.
func (b *Block) SampledShape(column string) string {
	if source, name := b.SourceOfColumn(column); source != nil {
		return source.SampledShapes[name]
	}
	return ""
}

// IsUnsampledDatabaseText reports whether a column of b is a string in the contract of a database source. Such a source
// is not sampled, so the column's type in the database is unknown.
func (b *Block) IsUnsampledDatabaseText(column string) bool {
	source, name := b.SourceOfColumn(column)
	if source == nil || source.OutSchema == nil || !slices.Contains([]string{"postgres", "mysql"}, plan.Scheme(source.URI)) {
		return false
	}
	f := source.OutSchema.Field(name)
	return f != nil && f.Type == "string" && len(source.AST.Mod("contract")) > 0
}

// selectingCalls are the aggregate and window functions that return one of the values of their first argument.
var selectingCalls = []string{"min_by", "max_by", "first", "last", "mode", "percentile_disc", "lag", "lead", "nth_value"}

// SourceOfColumn returns the source from which a column of b has been passed on unchanged, or nil, and its name there.
func (b *Block) SourceOfColumn(column string) (*Block, string) {
	if b.Kind == plan.KindSource {
		return b, column
	}
	if b.Step == nil || b.Binding != nil || slices.Contains(b.Properties().Unnests, column) {
		return nil, ""
	}
	if i := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == column }); i >= 0 {
		if b.Properties().Exprs == operator.ExprsCast {
			return nil, ""
		}
		column = b.Step.Exprs[i].Expr // It names a column of an input if the step copies or renames that.
		if b.Right != nil {           // The left side may have a column with the same name.
			return b.Right.Block.SourceOfColumn(column)
		}
		if call, ok := expr.SplitCall(column); ok && !b.Step.SQL && len(call.Args) > 0 && slices.Contains(selectingCalls, call.Name) {
			column = strings.Trim(call.Args[0].Text, "`")
		}
	}
	for _, in := range b.Upstream() {
		if in.Schema != nil && in.Schema.Field(column) != nil {
			return in.Block.SourceOfColumn(column)
		}
	}
	return nil, ""
}
