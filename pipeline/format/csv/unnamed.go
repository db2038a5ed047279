package csv

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk"
)

// UniqueNames returns a name for each field of a header. A field without a name is named by its position, such as c4,
// and a repeated name gets a suffix, as in amount_2.
func UniqueNames(header []string) []string {
	taken, seen := map[string]bool{}, map[string]bool{}
	for _, name := range header {
		taken[plan.NormalizeName(name)] = true
	}
	names := slices.Clone(header)
	for i, name := range header {
		if name != "" && !seen[name] {
			seen[name] = true
			continue
		}
		if name == "" {
			name = positionalName(i)
		}
		names[i] = name
		for n := 2; taken[plan.NormalizeName(names[i])]; n++ {
			names[i] = name + "_" + strconv.Itoa(n)
		}
		taken[plan.NormalizeName(names[i])] = true
	}
	return names
}

func positionalName(field int) string { return "c" + strconv.Itoa(field+1) }

// namesToBind returns the names by which the source's columns are found in a header. A name from UniqueNames counts only
// if the source has such a column, so that a source that asks for a repeated name does not silently get the first.
func (t *Table) namesToBind(header, unique []string) []string {
	names := slices.Clone(header)
	for i, name := range unique {
		if name != header[i] && plan.MatchesColumn(name, t.Names()) {
			names[i] = name
		}
	}
	return names
}

// spareField is a field that no column reads, and that must therefore be empty.
type spareField struct {
	index int
	name  string
}

// findSpareFields must be called after the columns have been bound. names has an entry for each field.
func (t *Table) findSpareFields(names []string) {
	if !t.Guesses.NoOtherColumns {
		return
	}
	isRead := make([]bool, len(names))
	for _, field := range t.index {
		if field >= 0 {
			isRead[field] = true
		}
	}
	for i, name := range names {
		if !isRead[i] && t.IsNewColumn(name) {
			t.spare = append(t.spare, spareField{i, name})
		}
	}
}

func (t *Table) checkSpareFields(fields [][]byte) error {
	for _, f := range t.spare {
		if f.index < len(fields) && len(bytes.TrimSpace(fields[f.index])) > 0 {
			return &sdk.RowError{Field: f.name, Err: format.ErrNewColumn}
		}
	}
	return nil
}

// mayHaveSpareValue reports whether a spare field is filled in the record whose first field has the given index in starts.
func (l *Lines) mayHaveSpareValue(first int32) bool {
	for _, f := range l.s.t.spare {
		bounds := l.starts[int(first)+f.index:]
		if field := bytes.TrimSuffix(l.s.b[bounds[0]:bounds[1]-1], []byte("\r")); len(field) > 0 && string(field) != `""` {
			return true
		}
	}
	return false
}
