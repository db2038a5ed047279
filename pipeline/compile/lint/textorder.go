package lint

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// CheckTextOrdering tracks text columns that may contain numbers, and warns if a step orders by one, because 9 sorts
// after 100 as text. Such columns are JSON members, quoted numbers, and database numbers that are read as text.
func (l *Linter) CheckTextOrdering() {
	mayBeNumeric := map[graph.Ref]bool{}
	for _, b := range l.Blocks {
		for _, column := range b.NumericTextColumns {
			mayBeNumeric[graph.Ref{Block: b.Name, Field: column}] = !slices.Contains(b.FallbackColumns, column) // see reportFallbackOrder
		}
		if b.Step == nil || b.Binding != nil || b.InSchema == nil || b.OutSchema == nil {
			continue
		}
		for _, column := range graph.OrderedBy(b.Step) {
			if f := b.InSchema.Field(column); f != nil && f.Type == "json" && len(f.Shape().Of) == 0 {
				l.Diags.Add(lang.CodeType, b.Pos, b.Width(), "column %q is JSON, so step %q compares it as text", column, b.Name).Warn().
					WithHint("convert it in a derive step: use float(…) for numeric order, or string(…) for alphabetical order")
			}
			if slices.ContainsFunc(b.Inputs, func(in *graph.Stream) bool { return mayBeNumeric[graph.Ref{Block: in.Block.Name, Field: column}] }) {
				l.Diags.Add(lang.CodeType, b.Pos, b.Width(), "column %q is text that may contain numbers, but step %q compares it alphabetically", column, b.Name).Warn().
					WithHint("convert it in a derive step: use float(…) for numeric order, or string(…) for alphabetical order")
			}
		}
		for _, f := range b.OutSchema.Fields {
			tainted := slices.ContainsFunc(b.FromFields[f.Name], func(r graph.Ref) bool { return mayBeNumeric[r] })
			if at := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == f.Name }); at >= 0 && b.Properties().Exprs == operator.ExprsComputed {
				n, err := expr.Parse(b.Step.Exprs[at].Expr, b.InSchema.Fields, l.Params.List)
				tainted = err == nil && (n.IsJSONMember() || tainted && n.Op == expr.OpField)
			}
			if tainted && f.Type == "string" {
				mayBeNumeric[graph.Ref{Block: b.Name, Field: f.Name}] = true
			}
		}
	}
}

// reportFallbackOrder reports a block that orders one of graph.Block.FallbackColumns.
func (c *collationCheck) reportFallbackOrder(t *databaseText, block string, pos plan.Pos) {
	t.source.OrderedFallbacks = append(t.source.OrderedFallbacks, t.column)
	c.Diags.Add(lang.CodeType, pos, c.b.Width(), "%q orders column %q as text, but source %q could not infer its type", block, t.column, t.source.Name).
		WithHint(`convert the column first, or declare its type in the source's types=; "%s=string" confirms alphabetical order`, t.column)
}
