package engine

import (
	"context"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format"
)

// planFiles gives the planner information about the files of a slice's sources.
type planFiles struct {
	program Program
	inputs  map[string]files.Source
	sizes   map[string]int64 // see Job.SourceBytes
	whole   bool             // the slice does not run as tasks
}

// CanReread implements planner.Files.
func (f planFiles) CanReread(source *plan.Block) bool {
	return f.whole && source.Connector == nil && source.URI != "-" && f.CanSkipRowGroups(source)
}

// CanSkipRowGroups implements planner.Files.
func (f planFiles) CanSkipRowGroups(source *plan.Block) bool {
	_, ok := f.program.columnar(source.Format).(format.RowGroupSkipper)
	return ok && !source.IsStreaming()
}

// Bytes implements planner.Files. It never contacts an external system, and it ignores errors, which are reported
// when the source is read.
func (f planFiles) Bytes(source *plan.Block) int64 {
	if size, ok := f.sizes[source.Name]; ok {
		return max(size, -1)
	}
	in, ok := f.inputs[source.Name].(*files.FileSource)
	if !ok || in.Path == files.StdinPath || source.IsStreaming() {
		return -1
	}
	splits, err := in.Splits(context.Background())
	if err != nil {
		return -1
	}
	return max(knownSize(splits), -1)
}

// readOnce is the size of a source that only one process can read. Further stages follow such a source
// (taskpieces.go), unlike one of the unknown size -1.
const readOnce = -2

// knownSize returns the total size of the splits, or readOnce.
func knownSize(splits []files.Split) int64 {
	if !(files.Listing{Splits: splits}).Repeatable() {
		return readOnce
	}
	return files.Share{Splits: splits}.Bytes()
}
