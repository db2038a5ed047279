package compile

import (
	"path"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk/connector"
)

// planStaging makes a batch sink staged, if its connector allows that.
func (s *scenario) planStaging(b *graph.Block, facts *connector.Facts) {
	if facts.Staging == nil || facts.Refuses || s.Stream != nil {
		return
	}
	b.Connector.Staging = &plan.Staging{
		MaxChunks: facts.Staging.MaxChunks, MinChunkBytes: facts.Staging.MinChunkBytes, EqualChunks: facts.Staging.EqualChunks,
		PrefersPublish: facts.Staging.PrefersPublish, IgnoresOrder: facts.Staging.IgnoresOrder,
	}
}

// takeFileNumber removes plan.FileNumber from the columns that a staged sink's URI references.
func takeFileNumber(b *graph.Block, location string, uriError func(string, ...any) *lang.Diagnostic) {
	if !b.HasIndependentFiles() {
		return
	}
	last := len(b.Files) - 1
	if "{"+b.Files[last]+"}" != plan.FileNumber || strings.Count(location, plan.FileNumber) > 1 || !strings.Contains(path.Base(location), plan.FileNumber) {
		uriError("%s must appear once, in the file name and after all columns", plan.FileNumber).WithHint("write, for example, day={day}/part-%s.parquet", plan.FileNumber)
	}
	b.Files = slices.DeleteFunc(b.Files, func(name string) bool { return "{"+name+"}" == plan.FileNumber })
	if len(b.Files) == 0 {
		b.Files = nil
	}
}
