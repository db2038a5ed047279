// Package arrows is the format of Arrow IPC streams. Package arrow does the work.
package arrows

import (
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/format/columns"
)

// Def is the format.
var Def = format.Def{
	Name: "arrows", Doc: "Arrow IPC streams. See [files.md](../pipelines/files.md#arrow)",
	Suffixes: []string{".arrows"}, Magic: arrow.StreamMagic, Columns: arrow.Format{Stream: true}, Lacks: columns.Lacks,
}
