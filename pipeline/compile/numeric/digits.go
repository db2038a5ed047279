package numeric

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
)

// minScale is the scale of a number whose type declares none. BigQuery's NUMERIC has the same.
const minScale = 9

// WideType returns the decimal type for a column that was inferred as typ.
func WideType(typ string) string {
	scale, _ := plan.Scale(typ)
	return plan.WideDecimal(max(scale, minScale))
}

// CanWiden reports whether a source's column should get its WideType. A wide decimal may already need its digits before
// the point, and an integer in a key is taken for an identifier.
func CanWiden(g *graph.Graph, source *graph.Block, f plan.Field) bool {
	if scale, isDecimal := plan.Scale(f.Type); isDecimal {
		return f.Type == plan.Decimal(scale)
	}
	return f.Type == "int64" && !slices.ContainsFunc(g.Blocks, func(b *graph.Block) bool {
		return b.Step != nil && len(b.Inputs) > 0 && slices.ContainsFunc(b.Step.Key, func(key string) bool {
			from, name := b.Inputs[0].Block.SourceOfColumn(key)
			return from == source && name == f.Name
		})
	})
}

// DependsOnScale reports whether a WideType may harm an expression. Text would show the added zeros, and a product of
// three such numbers has few digits left before the point.
func DependsOnScale(n *expr.Node) bool {
	isText := n.Kind == expr.String || n.Kind == expr.JSON
	return n.Op == expr.OpMul && n.Scale >= 3*minScale || slices.ContainsFunc(n.Args, func(arg *expr.Node) bool {
		return isText && arg.Scale >= minScale || DependsOnScale(arg)
	})
}

// CastsToText is like DependsOnScale, for a cast step.
func CastsToText(b *graph.Block) bool {
	return b.Properties().Exprs == operator.ExprsCast && b.OutSchema != nil && slices.ContainsFunc(b.InSchema.Fields, func(f plan.Field) bool {
		scale, _ := plan.Scale(f.Type)
		out := b.OutSchema.Field(f.Name)
		return scale >= minScale && out != nil && !plan.IsNumber(out.Type)
	})
}
