package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
)

// parseLanguage selects the language version. That of a scenario overrides that of its feature.
func (s *scenario) parseLanguage() {
	s.Language = lang.UnstatedVersion()
	for _, section := range [][]*lang.Annotation{s.file.Feature.Defaults, s.ast.Defaults} {
		v := s.singleValue(section, "language")
		if v == nil {
			continue
		}
		var err error
		if s.Language, err = lang.ParseVersion(v.Text); err != nil {
			s.badValue(*v, "%v", err).WithHint("%s", lang.VersionHint())
		}
	}
	s.nulls = s.Language.Nulls
}

// mayPredateVersions reports whether the pipeline may have been written for release 0.3, which had neither SQL nor the
// defaults of the oldest language version. Such a pipeline gets a warning where those defaults change its result.
func (s *scenario) mayPredateVersions() bool { return !s.Language.IsStated() && !s.hasQuery }

// confirmDefault ends the hint of such a warning.
const confirmDefault = `to keep this result without a warning, write @language("0.4") above Feature: or Scenario:`

// sourceNote is a note about the sample of a source.
type sourceNote struct {
	format.Note
	source *graph.Block
}

// recordChangedDefaults keeps the notes about a sample that release 0.3 read differently.
func (s *scenario) recordChangedDefaults(b *graph.Block, t *infer.Table) {
	lists := b.AST.Head.Arg("lists")
	for _, n := range t.Notes {
		isRequested := lists != nil && slices.ContainsFunc(lists.Value.Strings(), func(path string) bool { return strings.HasSuffix("/"+n.Column, "/"+path) })
		if n.Topic == format.ChangedDefault && !isRequested && !s.alternatives[graph.Ref{Block: b.Name, Field: n.Column}] {
			s.changedDefaults = append(s.changedDefaults, sourceNote{n, b})
		}
	}
}

// warnOfChangedDefaults reports the recorded notes that affect the pipeline's output.
func (s *scenario) warnOfChangedDefaults() {
	if !s.mayPredateVersions() || s.Diags.HasErrors() {
		return
	}
	for _, n := range s.changedDefaults {
		if column, _, _ := strings.Cut(n.Column, "/"); column == "" || s.reachesSink(n.source, column) {
			s.Diags.Add(lang.CodeContract, n.source.Pos, n.source.Width(), "source %q: %s", n.source.Name, n.Text).Warn().WithHint(confirmDefault)
		}
	}
}

// reachesSink reports whether a sink writes an output column of b, or a copy of it.
func (s *scenario) reachesSink(b *graph.Block, column string) bool {
	for _, sink := range s.Blocks {
		if sink.Kind != plan.KindSink {
			continue
		}
		for _, in := range sink.Inputs {
			for _, name := range in.Schema.Names() {
				if source, original := in.Block.SourceOfColumn(name); source == b && original == column {
					return true
				}
			}
		}
	}
	return false
}
