package compile

import (
	"cmp"
	"path/filepath"
	"strings"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// maxStatedName limits a @name, which may repeat the name that a project has given to a pipeline.
const maxStatedName = 200

// parseName determines the pipeline's name. @name above Scenario: is the whole name. Above Feature:, it replaces the
// project and the path, to which each of several scenarios adds its title.
func (s *scenario) parseName() {
	prefix := s.member.namePrefix(s.dir)
	name := strings.TrimSuffix(s.file.Name, filepath.Ext(s.file.Name))
	if v := s.statedName(s.file.Feature.Defaults); v != nil {
		last := strings.LastIndexByte(v.Text, '.') + 1
		prefix, name = v.Text[:last], v.Text[last:]
		s.nameAt = v
	}
	if len(s.file.Scenarios) > 1 {
		name += " " + s.ast.Title()
	}
	s.name = prefix + graph.Slug(name)
	if v := s.statedName(s.ast.Defaults); v != nil {
		s.name, s.nameAt = v.Text, v
	}
}

// statedName returns the value of a section's @name, or nil.
func (s *scenario) statedName(section []*lang.Annotation) *lang.Value {
	v := s.singleValue(section, "name")
	if v == nil {
		return nil
	}
	parts := strings.FieldsFunc(v.Text, func(r rune) bool { return r == '.' || r == '/' })
	for i := range parts {
		parts[i] = graph.Slug(parts[i])
	}
	switch valid := cmp.Or(strings.Join(parts, "."), graph.Slug("")); {
	case len(v.Text) > maxStatedName:
		s.badValue(*v, "the pipeline name has %d characters", len(v.Text)).WithHint("use at most %d", maxStatedName)
	case valid != v.Text:
		s.badValue(*v, "invalid pipeline name %q", v.Text).WithHint("use lower-case letters, digits and hyphens, at most 40 between dots, as in %q", valid)
	}
	return v
}

// checkNameIsUnique reports a @name that would make two scenarios share their state.
func (s *scenario) checkNameIsUnique(all []*scenario) {
	for _, other := range all {
		if s.nameAt != nil && other != s && other.name == s.name {
			s.Diags.AddAt(lang.CodeDuplicate, s.nameAt, "two scenarios are named %q", s.name).WithHint("put a different @name above each Scenario:")
			return
		}
	}
}
