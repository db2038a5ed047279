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
		return size
	}
	in, ok := f.inputs[source.Name].(*files.FileSource)
	if !ok || in.Path == files.StdinPath || source.IsStreaming() {
		return -1
	}
	splits, err := in.Splits(context.Background())
	if err != nil {
		return -1
	}
	return knownSize(splits)
}

// knownSize returns the total size of the splits, or -1 if it is unknown.
func knownSize(splits []files.Split) (sum int64) {
	for _, s := range splits {
		if !s.Seekable || s.Size < 0 {
			return -1
		}
		sum += s.Size
	}
	return sum
}
