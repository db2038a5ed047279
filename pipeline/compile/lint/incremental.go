package lint

import (
	"cmp"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// CheckIncrementalReads warns about a sink that replaces its table with only the new rows of a source. That is right
// for a staging table, so it is not an error.
func (l *Linter) CheckIncrementalReads() {
	sourceOf := map[*graph.Block]string{} // an incremental source whose rows reach the block
	for _, b := range l.Blocks {
		for _, in := range b.Inputs {
			sourceOf[b] = cmp.Or(sourceOf[b], sourceOf[in.Block])
		}
		if b.Right != nil {
			sourceOf[b] = cmp.Or(sourceOf[b], sourceOf[b.Right.Block])
		}
		switch c := b.Connector; {
		case c == nil:
		case c.Resume:
			sourceOf[b] = b.Name
		case b.Kind == plan.KindSink && c.Options["mode"] == "replace" && sourceOf[b] != "" && !strings.Contains(b.URI, "${"):
			l.Diags.Add(lang.CodeValue, b.Pos, b.Width(), "source %q reads only new rows, so mode=replace deletes the rows of earlier runs, and empties the table if nothing is new", sourceOf[b]).Warn().
				WithHint("use mode=append or mode=upsert, or remove resume=true")
		}
	}
}
