package rewriter

import (
	"encoding/json"
	"slices"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/state/rowstore"
)

// sourceRowHasSubject reports whether a row in a source's row store belongs to a subject. The row has not been
// decoded, so it may be malformed. It is then searched by words, like a dead letter.
func (f *schemaSearch) sourceRowHasSubject(row []byte) (found bool) {
	isObject := json.Valid(row) && rawjson.Members(row, func(name, value []byte) bool {
		text, _, err := textOf(value)
		found = err == nil && string(value) != "null" && f.c.find("json", text) == pii.AsWord &&
			slices.ContainsFunc(f.columns, func(s *columnSearch) bool { return s != nil && rowstore.NameMatches(name, s.Names) })
		return !found
	})
	return found || !isObject && f.c.Subjects.Find(string(row)) != pii.NoMatch
}
