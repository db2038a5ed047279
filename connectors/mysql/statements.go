package mysql

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/plan"
)

// effect is what a logged statement may have done to a followed table, from least to most.
type effect int

const (
	effectNone effect = iota
	effectTruncate
	effectUnloggedRows // rows changed, but the log has only the statement
	effectRedefine     // the table was replaced, or its rows or its definition were altered
)

// statement is a logged SQL statement.
type statement struct {
	tokens
	database  string // the session's default
	canonical func(tableName) tableName
}

// effectOf classifies a statement. In case of doubt it returns the greater effect, which costs only a snapshot.
func effectOf(s statement, d *definition) effect {
	if s.accept("SET", "STATEMENT") {
		s.skipPast("FOR")
	}
	switch {
	case s.accept("TRUNCATE"):
		s.accept("TABLE")
		if name := s.name(); name == d.Name && d.Ancestors == nil {
			return effectTruncate
		} else if slices.ContainsFunc(d.parts(), func(p *definition) bool { return mayEqual(name, p.Name) }) {
			return effectRedefine
		}
	case s.acceptAny("INSERT", "REPLACE", "UPDATE", "DELETE"):
		// Through triggers, views and functions, a statement can change tables that it does not name. The system
		// database has no triggers, and hosted services write their heartbeats there.
		s.acceptAny("INTO", "FROM")
		if s.name().Database != "mysql" || s.mentions(d) {
			return effectUnloggedRows
		}
	case s.acceptAny("SELECT", "DO", "WITH", "CALL", "LOAD"), s.accept("ANALYZE") && s.has("UPDATE", "DELETE", "INSERT", "REPLACE") && !s.has("HISTOGRAM"):
		return effectUnloggedRows
	case s.redefines(d):
		return effectRedefine
	}
	return effectNone
}

func (s *statement) name() tableName { return s.canonical(s.tableName(s.database)) }

// mayEqual compares a name in a statement with a known one. A statement is logged in its client's character set, so a
// name that is not UTF-8 may stand for any name that is not ASCII.
func mayEqual(logged, known tableName) bool {
	return logged == known || strings.ContainsRune(logged.String(), utf8.RuneError) && utf8.RuneCountInString(known.String()) < len(known.String())
}

// dependsOn reports whether name is the table itself or the parent of a cascade.
func (d *definition) dependsOn(name tableName) bool {
	return mayEqual(name, d.Name) || slices.ContainsFunc(d.Cascades, func(c cascade) bool { return mayEqual(name, c.Parent) })
}

// mentions consumes the statement, and reports whether it names a table that d depends on.
func (s *statement) mentions(d *definition) bool {
	for len(s.tokens) > 0 {
		if d.dependsOn(s.name()) {
			return true
		}
	}
	return false
}

func (s *statement) redefines(d *definition) bool {
	switch {
	case s.accept("ALTER"):
		return s.alters(d)
	case s.accept("RENAME"):
		return s.acceptAny("TABLE", "TABLES") && s.mentions(d)
	case s.accept("CREATE", "OR", "REPLACE", "TABLE"), s.accept("CREATE", "TABLE"):
		return d.dependsOn(s.name())
	case s.accept("DROP", "INDEX"):
		s.accept("IF", "EXISTS")
		return strings.EqualFold(s.pop(), "PRIMARY") && s.mentions(d)
	case s.accept("DROP"), s.accept("CREATE", "OR", "REPLACE"):
		if s.acceptAny("DATABASE", "SCHEMA") {
			s.accept("IF", "EXISTS")
			return mayEqual(s.canonical(tableName{s.pop(), d.Name.Table}), d.Name)
		}
		return s.acceptAny("TABLE", "TABLES") && s.mentions(d)
	}
	return false
}

func (s *statement) alters(d *definition) bool {
	s.accept("ONLINE")
	dropsDuplicates := s.accept("IGNORE")
	s.accept("ONLINE")
	if !s.accept("TABLE") {
		return false
	}
	s.accept("IF", "EXISTS")
	if !d.dependsOn(s.name()) {
		return s.has("RENAME", "EXCHANGE", "CONVERT") && s.mentions(d)
	}
	for len(s.tokens) > 0 {
		if !d.unaffectedBy(s.clause()) {
			return true
		}
	}
	return dropsDuplicates
}

// unaffectedBy reports whether a clause of ALTER TABLE is known to keep the definition and the values that are read.
func (d *definition) unaffectedBy(clause tokens) bool {
	switch {
	case clause.has("REFERENCES", "VERSIONING", "COMPRESSED"):
		return false
	case clause.accept("ADD"):
		return !clause.has("PRIMARY") && !slices.ContainsFunc(clause, func(t token) bool { return plan.MatchesColumn(t.text, d.Absent) })
	case clause.accept("DROP"):
		names := []string{"PRIMARY", "FOREIGN", "CONSTRAINT", "PARTITION"}
		for _, f := range slices.Concat(d.Columns, d.Key) {
			names = append(names, f.Name)
		}
		return !slices.ContainsFunc(clause, func(t token) bool { return containsFold(names, t.text) || !utf8.ValidString(t.text) })
	case clause.accept("RENAME"):
		return clause.acceptAny("INDEX", "KEY")
	}
	return clause.acceptAny("ALTER", "ALGORITHM", "LOCK", "COMMENT", "AUTO_INCREMENT", "FORCE", "DISABLE", "ENABLE") && !clause.has("ENGINE")
}
