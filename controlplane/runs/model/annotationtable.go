package model

import (
	"slices"

	"github.com/runink/runink/internal/plan"
)

// AnnotationSources returns the sources of a slice that read plan.AnnotationsTable.
func (s *Spec) AnnotationSources(sl *SliceSpec) (blocks []string) {
	for _, source := range s.ConnectorSources {
		if source.URI == plan.AnnotationsURI && slices.Contains(sl.Sources, source.Block) {
			blocks = append(blocks, source.Block)
		}
	}
	return blocks
}

// AnnotationSnapshotOwner returns the name under which the snapshot of the annotations that a run reads is referenced.
func AnnotationSnapshotOwner(run string) string { return "annotations-read-by-" + run }
