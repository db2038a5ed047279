package cdc

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/numeric"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format"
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
		if f.needsNullElements(x) {
			c.NullElements = append(c.NullElements, x.Name)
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
			fixesSchema := !f.computed[x.Name] && !reachesOnly(writesPlainText)
			if (fixesSchema || tableStep(f.Graph, b) != nil) && numeric.CanWiden(f.Graph, b, x) {
				c.Decimals = append(c.Decimals, x.Name)
			}
			if !f.computed[x.Name] && len(f.sinksByColumn[x.Name]) == 0 {
				continue
			}
			f.Diags.AddAt(lang.CodeContract, b, "column %s has no declared precision and is inferred as %s from its current values; a later value with more digits will fail the run", x.Name, x.Type).Warn().
				WithHint(`set its type on the source, as in types=["%s=decimal(38,6)"], or declare its precision in the table`, x.Name)
		}
	}
	proposed[b.Pos], usage[b].Declared = c, b.Declared
	for sink, columns := range f.sourceColumnsBySink {
		for column, sourceColumn := range columns {
			if b.Declared[sourceColumn] != "" && usage[sink] != nil {
				declare(usage[sink], column, b, sourceColumn)
			}
		}
	}
}

// needsNullElements reports whether a NaN or a null element in a column would stop the stream. A source that leaves such
// rows out must go on doing so, or it would delete rows that it has never inserted.
func (f *changeFlow) needsNullElements(x plan.Field) bool {
	b := f.source
	if b.OnError != "fail" {
		return false
	}
	_, isList := plan.Element(x.Type)
	return format.MayBeNonFinite(x) || isList && slices.Contains(b.NestedColumns, x.Name) && !f.unnests(x.Name)
}

// unnests reports whether a step turns the elements of a source's column into rows. Null elements would make that
// step's output nullable, so its checkpoints could not be resumed.
func (f *changeFlow) unnests(column string) bool {
	return slices.ContainsFunc(f.Blocks, func(b *graph.Block) bool {
		return slices.ContainsFunc(b.Properties().Unnests, func(list string) bool {
			source, name := b.Inputs[0].Block.SourceOfColumn(list)
			return source == f.source && name == column
		})
	})
}

// declare records the type that a column had at its source, before it was widened.
func declare(u *connector.Usage, column string, source *graph.Block, sourceColumn string) {
	if u.Declared == nil {
		u.Declared = map[string]string{}
		u.Types = map[string]string{}
	}
	original := source.UnwidenedFields[plan.FieldIndex(source.UnwidenedFields, sourceColumn)]
	u.Declared[column] = original.Type
	u.Types[column] = stored.TypeOf(original.Shape()).String()
}

// widenNested is proposeWidening for a bounded source. It covers only the arrays and records that are copied to the same
// kind of database, because lists and JSON cannot represent all of their values.
func widenNested(g *graph.Graph, source *graph.Block, usage map[*graph.Block]*connector.Usage, proposed graph.Widenings) {
	for _, column := range source.NestedColumns {
		copies := map[blockColumn]bool{}
		if source.FileOptions().Types[column] != "" || !onlyCopied(g, blockColumn{source, column}, plan.Scheme(source.URI), copies) {
			continue
		}
		for c := range copies {
			if c.block.Kind != plan.KindSink {
				continue
			}
			proposed[source.Pos] = graph.Widening{Text: graph.AppendUnique(proposed[source.Pos].Text, column)}
			if source.Declared[column] != "" {
				usage[source] = cmp.Or(usage[source], &connector.Usage{})
				declare(usage[source], column, source, column)
				declare(usage[c.block], c.name, source, column)
			}
		}
	}
}

type blockColumn struct {
	block *graph.Block
	name  string
}

// onlyCopied reports whether nothing reads the values of c except sinks of the given scheme that parse text. It adds c
// and its copies to visited.
func onlyCopied(g *graph.Graph, c blockColumn, scheme string, visited map[blockColumn]bool) bool {
	if visited[c] {
		return true
	}
	visited[c] = true
	b := c.block
	if len(b.Quality) > 0 || b.Annotates != nil || b.IsStreaming() || b.AST != nil && len(b.AST.Mod("contract")) > 0 {
		return false
	}
	if b.Kind == plan.KindSink {
		return b.ParsesText && plan.Scheme(b.URI) == scheme
	}
	for _, r := range b.Output.Readers {
		if r.IsCounter || r.Right == b.Output || slices.Contains(graph.ConditionColumns(r, b.Output), c.name) {
			return false
		}
		names := []string{c.name}
		if r.Kind != plan.KindSink {
			if r.Step == nil || r.OutSchema == nil || r.Step.Func != "" || r.Properties().FixedTypes || g.PortStep(r, "unmatched") != nil || slices.Contains(graph.ComputedColumns(r), c.name) {
				return false
			}
			names = slices.DeleteFunc(r.OutSchema.Names(), func(name string) bool {
				column, copied := graph.CopiedColumn(r, name)
				return !copied || column != c.name
			})
		}
		if slices.ContainsFunc(names, func(name string) bool { return !onlyCopied(g, blockColumn{r, name}, scheme, visited) }) {
			return false
		}
	}
	return true
}

// writesPlainText reports whether a sink writes no schema, so that its output reveals neither column types nor
// nullability.
func writesPlainText(b *graph.Block) bool {
	return (b.Format == "csv" || b.Format == "jsonl" || b.Format == "json") && (b.Connector == nil || b.Connector.Options["registry"] == "")
}
