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

// parseDialect selects the dialect of SQL. That of a scenario overrides that of its feature.
func (s *scenario) parseDialect() {
	for _, section := range [][]*lang.Annotation{s.file.Feature.Defaults, s.ast.Defaults} {
		v := s.singleValue(section, "dialect")
		if v == nil {
			continue
		}
		if !slices.Contains(lang.Dialects(), v.Text) {
			s.badValue(*v, "unknown SQL dialect %q", v.Text).WithHint("use %s", strings.Join(lang.Dialects(), " or "))
		}
		s.postgresDialect = v.Text == lang.DialectPostgres
	}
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
		if column, _, _ := strings.Cut(n.Column, "/"); column == "" || s.usesColumn(n.source, column, column == n.Column) {
			s.Diags.Add(lang.CodeContract, n.source.Pos, n.source.Width(), "source %q: %s", n.source.Name, n.Text).Warn().WithHint(confirmDefault)
		}
	}
}

// usesColumn reports whether a sink, a step or a condition reads a column of source, or a copy of it. If exceptUnnested is
// set, explode does not count, because it treats a single value like a list of one.
func (s *scenario) usesColumn(source *graph.Block, column string, exceptUnnested bool) bool {
	copies := map[graph.Ref]bool{{Block: source.Name, Field: column}: true}
	for _, b := range s.OrderedBlocks() {
		for _, in := range b.Upstream() {
			for _, name := range columnsRead(b, in) {
				if copies[graph.Ref{Block: in.Block.Name, Field: name}] && !(exceptUnnested && slices.Contains(b.Properties().Unnests, name)) {
					return true
				}
			}
		}
		for name, origins := range b.FromFields {
			if !slices.Contains(b.Properties().Unnests, name) && slices.ContainsFunc(origins, func(r graph.Ref) bool { return copies[r] }) {
				copies[graph.Ref{Block: b.Name, Field: name}] = true
			}
		}
	}
	return false
}

// columnsRead returns the columns of an input that b does not merely pass on or drop.
func columnsRead(b *graph.Block, in *graph.Stream) []string {
	columns := graph.ConditionColumns(b, in)
	switch {
	case b.Kind == plan.KindSink, in == b.Right && b.Step != nil && b.Step.Where+b.Step.Func != "":
		return in.Schema.Names()
	case b.Step == nil || b.InSchema == nil || b.OutSchema == nil:
		return columns
	case in == b.Right:
		for _, on := range b.Step.On {
			columns = append(columns, on.Right)
		}
	}
	if slices.Contains(b.Inputs, in) {
		columns = append(columns, graph.ComputedColumns(b)...)
	}
	return columns
}
