package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/lang"
)

// checkLanguage checks @language, which has no other effect.
func (s *scenario) checkLanguage() {
	for _, section := range [][]*lang.Annotation{s.file.Feature.Defaults, s.ast.Defaults} {
		v := s.singleValue(section, "language")
		if v == nil {
			continue
		}
		if hint, err := lang.CheckVersion(v.Text); err != nil {
			s.badValue(*v, "%v", err).WithHint("%s", hint)
		}
	}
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
