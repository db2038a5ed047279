package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql"
)

// difference is a place where a query departs from the SQL of some databases.
type difference struct {
	*sql.Difference
	at, width int
}

func (d difference) equal(other difference) bool {
	return d.at == other.at && d.Message == other.Message
}

// Differs implements sql.DialectObserver.
func (x *expansion) Differs(d *sql.Difference, at, width int) {
	if found := (difference{d, at, width}); x.s.Stream != nil && !slices.ContainsFunc(x.differences, found.equal) {
		x.differences = append(x.differences, found)
	}
}

// warnOfDialect warns where a query over captured tables would return other rows in their database.
func (x *expansion) warnOfDialect() {
	captured := map[string]bool{}
	for _, b := range x.blocks {
		for _, source := range cdc.SourcesOf(b) {
			captured[plan.Scheme(source.URI)] = true
		}
	}
	if x.s.postgresDialect {
		delete(captured, "postgres")
	}
	for _, d := range x.differences {
		if slices.ContainsFunc(d.Schemes, func(scheme string) bool { return captured[scheme] }) {
			x.s.Diags.Add(lang.CodeSQL, x.pos(d.at), d.width, "%s", d.Message).Warn().WithHint("%s", d.Hint)
		}
	}
}
