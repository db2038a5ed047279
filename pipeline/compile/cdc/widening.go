package cdc

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/numeric"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk/connector"
)

// proposeWidening proposes wider column types for the source, and records the current widening in the connectors'
// usage.
func (f *changeFlow) proposeWidening(usage map[*graph.Block]*connector.Usage, proposed graph.Widenings) {
	b := f.source
	if len(b.AST.Mod("contract")) > 0 {
		return
	}
	c := graph.Widening{Nullable: !slices.ContainsFunc(f.Blocks, func(sink *graph.Block) bool {
		return sink.Kind == plan.KindSink && !writesPlainText(sink) && slices.Contains(changeSources(sink, true), b)
	})}
	for _, x := range b.OutSchema.Fields {
		reachesOnly := func(accepts func(*graph.Block) bool) bool {
			return !f.computed[x.Name] && !slices.ContainsFunc(f.sinksByColumn[x.Name], func(sink *graph.Block) bool { return !accepts(sink) })
		}
		guessed := slices.Contains(b.GuessedColumns, x.Name)
		switch {
		case x.Name == b.Operation || x.Type == "bool" || x.Type == "json" && !slices.Contains(b.NestedColumns, x.Name):
		case x.Type == "string":
			if !x.Nullable && (f.computed[x.Name] || len(f.sinksByColumn[x.Name]) > 0) {
				usage[b].NotNull = append(usage[b].NotNull, x.Name)
			}
		case len(f.sinksByColumn[x.Name]) > 0 && reachesOnly(func(sink *graph.Block) bool { return sink.ParsesText }):
			c.Text = append(c.Text, x.Name)
		case guessed && x.Type == "int64" && reachesOnly(writesPlainText):
			c.Numbers = append(c.Numbers, x.Name)
		case guessed:
			if tableStep(f.Graph, b) != nil && numeric.CanWiden(f.Graph, b, x) {
				c.Decimals = append(c.Decimals, x.Name)
			}
			if !f.computed[x.Name] && len(f.sinksByColumn[x.Name]) == 0 {
				continue
			}
			f.Diags.Add(lang.CodeContract, b.Pos, b.Width(), "column %s has no declared precision and is inferred as %s from its current values; later values with more digits will be rejected", x.Name, x.Type).Warn().
				WithHint(`set its type on the source, as in types=["%s=decimal(38,6)"], or declare its precision in the table`, x.Name)
		}
	}
	proposed[b.Pos], usage[b].Declared = c, b.Declared
	for sink, columns := range f.sourceColumnsBySink {
		for column, sourceColumn := range columns {
			if typ, ok := b.Declared[sourceColumn]; ok && usage[sink] != nil {
				if usage[sink].Declared == nil {
					usage[sink].Declared = map[string]string{}
				}
				usage[sink].Declared[column] = typ
			}
		}
	}
}

// writesPlainText reports whether a sink writes no schema, so that its output reveals neither column types nor
// nullability.
func writesPlainText(b *graph.Block) bool {
	return (b.Format == "csv" || b.Format == "jsonl" || b.Format == "json") && (b.Connector == nil || b.Connector.Options["registry"] == "")
}
