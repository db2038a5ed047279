package compile

import (
	"fmt"
	"strings"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// isUnion reports whether the block is a built-in union step. Unlike a plain from= list, a union does not require
// its input streams to have identical types.
func isUnion(b *graph.Block) bool {
	def := builtinDef(b.AST.Head)
	return def != nil && def.IsUnion
}

// reportStreamMismatch reports that a block cannot read streams x and y together.
func (s *scenario) reportStreamMismatch(b *graph.Block, x, y *graph.Stream, diff []string) *lang.Diagnostic {
	from := b.AST.Head.Arg("from")
	problem := "have different types"
	if len(diff) > 0 {
		problem = "differ: " + strings.Join(diff, "; ")
	}
	d := s.Diags.AddAtKey(lang.CodeType, from, "streams %q and %q %s", x.Block.Name, y.Block.Name, problem)
	x.Schema.AddFieldsNote(d)
	y.Schema.AddFieldsNote(d)
	return d
}

// columnDifferences describes how the columns of two streams differ, ignoring their order. If exact is true,
// nullability and integer width also count as differences.
func columnDifferences(x, y *graph.Stream, exact bool) []string {
	var out []string
	for _, f := range x.Schema.Fields {
		if g := y.Schema.Field(f.Name); g != nil && (!expr.HasCommonType(g.Type, f.Type) || exact && (g.Type != f.Type || g.Nullable != f.Nullable)) {
			out = append(out, fmt.Sprintf("%q is %s in %q and %s in %q", f.Name, describeType(f), x.Block.Name, describeType(*g), y.Block.Name))
		}
	}
	for _, pair := range [][2]*graph.Stream{{x, y}, {y, x}} {
		var missing []string
		for _, f := range pair[0].Schema.Fields {
			if pair[1].Schema.Field(f.Name) == nil {
				missing = append(missing, f.Name)
			}
		}
		if len(missing) > 0 {
			out = append(out, fmt.Sprintf("%q is missing %s", pair[1].Block.Name, strings.Join(missing, ", ")))
		}
	}
	return out
}
