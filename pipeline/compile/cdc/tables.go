package cdc

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator/changelog"
)

// TableRead identifies a block that reads a CDC source as a changing table, instead of as rows with an operation
// column. That depends on the blocks below it, so the compiler finds these reads first and then compiles again.
type TableRead struct {
	Source plan.Pos
	Reader int // graph.Block.Index
}

// FindTableReads returns the reads that need a table. The graph may have errors.
func FindTableReads(g *graph.Graph) (reads []TableRead) {
	for _, source := range g.Blocks {
		if source.Operation == "" || source.OutSchema == nil {
			continue
		}
		operations := slices.DeleteFunc(source.OutSchema.Names(), func(name string) bool { return name != source.Operation })
		for _, r := range source.Output.Readers {
			if r.Index != source.Index && needsTable(r, source.Output, operations, map[*graph.Block]bool{}) {
				reads = append(reads, TableRead{source.Pos, r.Index})
			}
		}
	}
	return reads
}

// needsTable reports whether a path through b would take updates and deletes for new rows. operations lists the copies
// of the operation column in its input.
func needsTable(b *graph.Block, in *graph.Stream, operations []string, visited map[*graph.Block]bool) bool {
	isOperation := func(column string) bool { return slices.Contains(operations, column) }
	switch {
	case b.Right == in:
		return b.IsIncremental()
	case slices.ContainsFunc(graph.ConditionColumns(b, in), isOperation):
		return false
	case b.Kind == plan.KindSink:
		return len(operations) == 0
	case b.Step == nil || b.OutSchema == nil || b.IsCounter || b.Window != nil || visited[b]:
		return false
	case b.Properties().KeyIsRow:
		return b.AST.Head.Arg("within") == nil
	case slices.ContainsFunc(graph.ComputedColumns(b), isOperation):
		return false
	case b.Step.Timed != nil:
		return b.IsIncremental() || b.Properties().Aggregates || b.Step.Kind == plan.StepDistinct && b.AST.Head.Arg("within") == nil
	}
	visited[b] = len(operations) == 0
	copies := slices.DeleteFunc(b.OutSchema.Names(), func(name string) bool {
		column, copied := graph.CopiedColumn(b, name)
		return !copied || !isOperation(column)
	})
	return slices.ContainsFunc(b.Output.Readers, func(r *graph.Block) bool { return needsTable(r, b.Output, copies, visited) })
}

// TableOf returns the changelog of a CDC source, and adds its step on first use.
func TableOf(g *graph.Graph, source *graph.Block) *graph.Stream {
	if b := tableStep(g, source); b != nil {
		return b.Output
	}
	b := addStep(g, source, "table", "the current rows of "+source.Name, slices.Index(g.Blocks, source)+1, source.Output)
	b.Step = &plan.Step{Kind: plan.StepKind(changelog.Table.Name), Fields: []string{source.Operation}}
	setOutput(b, slicesx.Without(source.OutSchema.Fields, func(f plan.Field) bool { return f.Name == source.Operation }), source.Output)
	source.Flow.Changelog = true
	return b.Output
}

// tableStep returns the step that TableOf has added for a source, or nil.
func tableStep(g *graph.Graph, source *graph.Block) *graph.Block {
	return g.ByName[source.Name+".table"]
}

// addStep inserts a step that does part of the work of owner, and whose output is a changelog.
func addStep(g *graph.Graph, owner *graph.Block, suffix, prose string, at int, inputs ...*graph.Stream) *graph.Block {
	b := owner.NewHelperStep(suffix, prose)
	b.AST = &lang.Block{Head: &lang.Annotation{Name: "step", Pos: owner.Pos, Args: []lang.Arg{{Value: lang.Value{Text: suffix}}}}}
	b.Requires, b.Affinity, b.Flow = owner.Requires, owner.Affinity, &plan.Flow{Changelog: true}
	b.Inputs, b.InSchema = inputs, inputs[0].Schema
	for _, in := range inputs {
		in.Readers = append(in.Readers, b)
	}
	// Clone the list, because the compiler is still iterating over the original.
	g.Blocks = slices.Insert(slices.Clone(g.Blocks), at, b)
	g.ByName[b.Name] = b
	return b
}

// setOutput sets the columns of an added step. Those that the given streams have are copies.
func setOutput(b *graph.Block, fields []plan.Field, from ...*graph.Stream) {
	b.OutSchema = (&graph.Schema{Name: b.Name, Fields: fields}).WithDigest()
	b.Output = &graph.Stream{Block: b, Schema: b.OutSchema}
	for _, f := range fields {
		b.FromFields[f.Name] = nil
		for _, in := range from {
			if in.Schema.Field(f.Name) != nil {
				b.FromFields[f.Name] = append(b.FromFields[f.Name], graph.Ref{Block: in.Block.Name, Field: f.Name})
			}
		}
	}
}
