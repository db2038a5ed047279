package compile

import (
	"path/filepath"
	"strings"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// parseName determines the pipeline's name. @name above Scenario: is the whole name. Above Feature:, it replaces the
// file name, to which each of several scenarios adds its title.
func (s *scenario) parseName() {
	name := strings.TrimSuffix(s.file.Name, filepath.Ext(s.file.Name))
	if v := s.statedName(s.file.Feature.Defaults); v != nil {
		name, s.nameAt = v.Text, v
	}
	if len(s.file.Scenarios) > 1 {
		name += " " + s.ast.Title()
	}
	if v := s.statedName(s.ast.Defaults); v != nil {
		name, s.nameAt = v.Text, v
	}
	s.name = graph.Slug(name)
}

// statedName returns the value of a section's @name, or nil.
func (s *scenario) statedName(section []*lang.Annotation) *lang.Value {
	v := s.singleValue(section, "name")
	if v != nil && graph.Slug(v.Text) != v.Text {
		s.badValue(*v, "invalid pipeline name %q", v.Text).WithHint("use at most 40 lower-case letters, digits and hyphens, as in %q", graph.Slug(v.Text))
	}
	return v
}

// checkNameIsUnique reports a @name that would make two scenarios share their state.
func (s *scenario) checkNameIsUnique(all []*scenario) {
	for _, other := range all {
		if s.nameAt != nil && other != s && other.name == s.name {
			s.Diags.Add(lang.CodeDuplicate, s.nameAt.Pos, s.nameAt.Width(), "two scenarios are named %q", s.name).WithHint("put a different @name above each Scenario:")
			return
		}
	}
}
