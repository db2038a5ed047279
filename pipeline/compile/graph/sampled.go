package graph

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/operator"
)

// SampledShape returns what is known about a column of b beyond its field, or "". That is the entry in SampledShapes of
// the source or query from which the column has been passed on unchanged. Where streams meet, it is their InputShape.
func (b *Block) SampledShape(column string) string {
	if b.Kind == plan.KindSource || b.SampledShapes[column] != "" {
		return b.SampledShapes[column]
	}
	from, name := b.inputOfColumn(column)
	if from == nil {
		return ""
	}
	if from == b.Right {
		return from.Block.SampledShape(name)
	}
	return b.InputShape(name)
}

// InputShape is like SampledShape, for a column of all inputs of b. Nested shapes are merged. Otherwise the first input
// decides, except that a time of day needs all inputs.
func (b *Block) InputShape(column string) string {
	mapsx.Init(&b.inputShapes)
	if _, ok := b.inputShapes[column]; !ok {
		b.inputShapes[column] = b.mergeInputShapes(column)
	}
	return b.inputShapes[column]
}

func (b *Block) mergeInputShapes(column string) string {
	text := b.Inputs[0].Block.SampledShape(column)
	if len(b.Inputs) == 1 {
		return text
	}
	shape := b.Inputs[0].shapeOf(column, text)
	if len(shape.Of) == 0 && (text == "" || !shape.Storage().IsClock()) {
		return text
	}
	for _, in := range b.Inputs[1:] {
		other := in.shapeOf(column, in.Block.SampledShape(column))
		if other.Type == "json" { // It may be a column of nulls.
			continue
		}
		if other.Type != shape.Type {
			return ""
		}
		if other.String() != shape.String() {
			shape = infer.CommonShape(shape, other)
			text = shape.String()
		}
	}
	return text
}

// shapeOf returns the sampled shape if there is one, and otherwise that of the column's field.
func (s *Stream) shapeOf(column, sampled string) plan.Shape {
	if shape, ok := plan.ParseShape(sampled); ok {
		return shape
	}
	if s.Schema == nil || s.Schema.Field(column) == nil {
		return plan.Shape{}
	}
	return s.Schema.Field(column).Shape()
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
	if from, name := b.inputOfColumn(column); from != nil {
		return from.Block.SourceOfColumn(name)
	}
	return nil, ""
}

// GuessesAbout returns what its source has guessed about a column. A computed column may come from any column upstream.
func (b *Block) GuessesAbout(column string) logical.Guess {
	if source, name := b.SourceOfColumn(column); source != nil {
		return source.Guesses[name]
	}
	return b.upstreamGuesses(map[*Block]bool{})
}

func (b *Block) upstreamGuesses(visited map[*Block]bool) (all logical.Guess) {
	if visited[b] {
		return 0
	}
	visited[b] = true
	for _, guess := range b.Guesses {
		all |= guess
	}
	for _, in := range b.Upstream() {
		all |= in.Block.upstreamGuesses(visited)
	}
	return all
}

// inputOfColumn is like SourceOfColumn, but goes back only one block.
func (b *Block) inputOfColumn(column string) (*Stream, string) {
	if b.Step == nil || b.Binding != nil || slices.Contains(b.Properties().Unnests, column) {
		return nil, ""
	}
	if i := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == column }); i >= 0 {
		if b.Properties().Exprs == operator.ExprsCast {
			return nil, ""
		}
		column = b.Step.Exprs[i].Expr // It names a column of an input if the step copies or renames that.
		if b.Right != nil {           // The left side may have a column with the same name.
			return b.Right, column
		}
		if call, ok := expr.SplitCall(column); ok && !b.Step.SQL && len(call.Args) > 0 && slices.Contains(selectingCalls, call.Name) {
			column = strings.Trim(call.Args[0].Text, "`")
		}
	}
	for _, in := range b.Upstream() {
		if in.Schema != nil && in.Schema.Field(column) != nil {
			return in, column
		}
	}
	return nil, ""
}
