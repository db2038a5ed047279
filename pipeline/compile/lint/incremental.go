package lint

import (
	"cmp"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// CheckIncrementalReads refuses a sink that would replace the rows of earlier runs with only the new rows of a source.
func (l *Linter) CheckIncrementalReads() {
	sourceOf := map[*graph.Block]string{} // an incremental source whose rows reach the block
	for _, b := range l.Blocks {
		for _, in := range b.Inputs {
			sourceOf[b] = cmp.Or(sourceOf[b], sourceOf[in.Block])
		}
		if b.Right != nil {
			sourceOf[b] = cmp.Or(sourceOf[b], sourceOf[b.Right.Block])
		}
		if b.Connector != nil && b.Connector.Resume {
			sourceOf[b] = b.Name
		}
		isArtifact := b.Connector == nil && b.ManagedTable() == "" // Each run of a cluster has its own.
		if sourceOf[b] == "" || isArtifact || !b.Replaces() || len(b.TargetParams()) > 0 {
			continue
		}
		hint := "give each run its own target with a parameter, such as ${scheduled}, or remove resume=true"
		if b.Connector == nil || b.Connector.Options["mode"] != "" {
			hint = "write mode=append, or remove resume=true"
		}
		l.Diags.AddAt(lang.CodeValue, b, "source %q reads only new rows, but sink %q replaces the rows of earlier runs, even if nothing is new", sourceOf[b], b.Name).
			WithHint("%s", hint)
	}
}
