package postgres

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
)

// nullableKeys returns the sink's key columns that are nullable in its table.
func nullableKeys(endpoint *parsedEndpoint, columns []sinkColumn) (names []string) {
	for _, x := range columns {
		if !x.required && slices.Contains(endpoint.key, x.name) {
			names = append(names, x.name)
		}
	}
	return names
}

// hasNullKey returns a condition that holds for a staged row with a null in its key, or "" if no key is nullable.
func (m merge) hasNullKey() string {
	isNull := slicesx.Map(nullableKeys(&m.endpoint, m.columns), func(name string) string { return "runink_staged." + quote(name) + " IS NULL" })
	if len(isNull) == 0 {
		return ""
	}
	return "(" + strings.Join(isNull, " OR ") + ")"
}

// updateNullKeys returns the statements that update the rows with a null in their key, which ON CONFLICT cannot
// match. It also returns isNew, a condition that selects the staged rows still to be inserted.
func (m merge) updateNullKeys() (statements []string, isNew string) {
	hasNull := m.hasNullKey()
	if hasNull == "" {
		return nil, "true"
	}
	old, matches := m.table.name()+" AS old", " AS new WHERE "+m.formatKeys(equalOrNullKeys, " AND ")
	if set := m.assignments("new"); set != "" {
		changed := "(SELECT " + m.storedValues() + m.fromLastRows(hasNull+" AND NOT "+m.isDelete()) + ")"
		statements = []string{"UPDATE " + old + " SET " + set + " FROM " + changed + matches}
	}
	return statements, "NOT (" + hasNull + " AND EXISTS (SELECT FROM " + old + ", (SELECT " + m.keyValues() + ")" + matches + "))"
}
