package numeric

import (
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/sql"
)

// IsText reports whether a column of b is a database's number that is read as text. A column that its source lists in
// types= is ordinary text.
func IsText(b *graph.Block, column string) bool {
	source, name := b.SourceOfColumn(column)
	if source == nil || source.OutSchema == nil || source.FileOptions().Types[name] != "" {
		return false
	}
	shape, f := source.SampledShapes[name], source.OutSchema.Field(name)
	return f != nil && f.Type == "string" && (shape == sql.NativePrefix+"numeric" || shape == sql.NativePrefix+"money")
}
