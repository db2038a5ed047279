package jsonl

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/spell"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk"
)

// Table holds the properties of a file that Open detected.
type Table struct {
	format.Source
	text format.Text

	required  []uint64
	textNulls [][]byte // null markers for text columns

	nullWords        [][]byte          // null markers for all other columns
	byFoldedName     map[string]string // column names by plan.FoldName, to match keys with other spellings
	byNormalisedName map[string]string // column names by plan.NormalizeName, for columns that have no closer match in the file

	concatenated bool // objects follow each other without newlines

	partitionKeys []partitionKey
}

// Text describes how to read the file.
func (t *Table) Text() *format.Text { return &t.text }

// sampleRecords is the number of records that Open inspects.
const sampleRecords = 200

// Open inspects the keys of a file's first records. If a column's name appears only in a different spelling, that
// key is mapped to the column.
func Open(src *format.Source, head format.Head) (*Table, error) {
	t := &Table{Source: *src, required: src.RequiredMask(), byFoldedName: map[string]string{}, byNormalisedName: map[string]string{}}
	t.textNulls, t.nullWords = src.Nulls()
	t.text.Next, t.text.Lines = nextLineEnd, true
	if n := objectEnd(head.Data); n > 0 && bytes.HasPrefix(bytes.TrimLeft(head.Data[n:], " \t"), []byte("{")) {
		t.concatenated, t.text.Next, t.text.Lines = true, nextConcatenated, false
		t.text.Notes = append(t.text.Notes, "the objects are not separated by newlines")
	}
	keys, records := newKeySet(), 0
	s := NewScanner(&Table{concatenated: t.concatenated})
	s.Reset(head.Data, 0, &sdk.Slab{})
	for records < sampleRecords && s.NextLine() {
		var record []string
		for s.NextKey() {
			record = append(record, string(s.Key()))
			s.Skip()
		}
		keys.add(record)
		if _, err := s.EndLine(); err == nil {
			records++
		}
	}
	if start := bytes.TrimSpace(head.Data); records == 0 && len(start) > 0 && start[0] != '{' && start[0] != '[' {
		t.text.Notes = append(t.text.Notes, "the file does not start with a JSON object; if it is CSV, set format=csv on @source")
	}
	for _, key := range keys.names {
		t.text.LateNotes.Add(t.UnsampledNote(key))
	}
	nameCounts := map[string]int{}
	for _, c := range t.Columns {
		nameCounts[plan.NormalizeName(c.Name)]++
	}
	for _, c := range t.Columns {
		if c.PartitionValue != nil {
			if keys.seen[1][plan.NormalizeName(c.Name)] {
				t.text.Notes = append(t.text.Notes, c.ShadowedNote())
			}
			partitionValue := *c.PartitionValue
			if n, err := strconv.ParseInt(partitionValue, 10, 64); err == nil && plan.IsInteger(c.Field.Type) {
				partitionValue = strconv.FormatInt(n, 10) // JSON does not allow leading zeros, as in 09
			}
			value, err := json.Marshal(partitionValue)
			if err != nil {
				return nil, err
			}
			t.partitionKeys = append(t.partitionKeys, partitionKey{[]byte(c.Name), value})
			continue
		}
		folded, normalised := plan.FoldName(c.Name), plan.NormalizeName(c.Name)
		matched := keys.seen[0][folded]
		if !matched && nameCounts[normalised] == 1 && !keys.ambiguous[1][normalised] {
			t.byNormalisedName[normalised] = c.Name
			matched = keys.seen[1][normalised]
		}
		if _, exact := keys.normalised[c.Name]; !exact && keys.ambiguous[0][folded] {
			matched = false
		}
		if !matched && records > 0 && c.MissingRule == "" && !c.NullPartition && t.Sampled == nil { // An inferred name is not a typo.
			note := fmt.Sprintf("key %q not found in the first records", c.Name)
			if nearest := spell.Nearest(c.Name, keys.names); nearest != "" {
				note += fmt.Sprintf("; did you mean %q?", nearest)
			}
			t.text.Notes = append(t.text.Notes, note)
		}
		if !keys.ambiguous[0][folded] { // if one record has two spellings of the name, they are different keys, so neither is used as an alias
			t.byFoldedName[folded] = c.Name
		}
	}
	return t, nil
}

// nextLineEnd implements format.Text.Next for files with one record per line.
func nextLineEnd(data []byte, minEnd int, atEOF bool) int {
	if minEnd < len(data) {
		if i := bytes.IndexByte(data[max(minEnd, 0):], '\n'); i >= 0 {
			return max(minEnd, 0) + i + 1
		}
	}
	if atEOF {
		return len(data)
	}
	return -1
}

// isNull reports whether a string means a missing value in a non-text column. That includes the empty string, which
// web forms send for fields that were left blank.
func (t *Table) isNull(b []byte) bool {
	return len(bytes.TrimSpace(b)) == 0 || contains(t.nullWords, b)
}

func contains(nulls [][]byte, b []byte) bool {
	return slices.ContainsFunc(nulls, func(n []byte) bool { return bytes.Equal(n, b) })
}

// unmatchedKey is a key that is not an exact column name. If the key is an alias, column is the aliased column.
// Otherwise column is "".
type unmatchedKey struct{ key, column string }

// maxCachedKeys limits the size of the caches of keys found in the file.
const maxCachedKeys = 10_000

// Alias reports whether the current key, which is not an exact column name, is another spelling of a column name. If
// so, Key returns the column's name from then on. Most lines have the same keys in the same order, so this usually
// costs one comparison per key.
func (s *Scanner) Alias() bool {
	if len(s.t.byFoldedName)+len(s.t.byNormalisedName)+len(s.t.Sampled) == 0 {
		return false
	}
	if s.nextUnmatched < len(s.unmatched) && s.unmatched[s.nextUnmatched].key == string(s.key) {
		s.nextUnmatched++
		return s.useAlias(s.unmatched[s.nextUnmatched-1].column)
	}
	index, known := s.unmatchedIndex[string(s.key)]
	if known {
		s.nextUnmatched = index + 1
		return s.useAlias(s.unmatched[index].column)
	}
	column := s.t.byFoldedName[plan.FoldName(string(s.key))]
	if column == "" {
		column = s.t.byNormalisedName[plan.NormalizeName(string(s.key))]
	}
	if column == string(s.key) {
		column = "" // the caller has already tried the exact name
	}
	if column == "" {
		s.t.text.LateNotes.Add(s.t.IgnoredColumnNote(string(s.key)))
	}
	if len(s.unmatched) < maxCachedKeys {
		mapsx.Set(&s.unmatchedIndex, string(s.key), len(s.unmatched))
		s.unmatched = append(s.unmatched, unmatchedKey{string(s.key), column})
		s.nextUnmatched = len(s.unmatched)
	}
	return s.useAlias(column)
}

func (s *Scanner) useAlias(column string) bool {
	if column == "" {
		return false
	}
	s.keyBuf = append(s.keyBuf[:0], column...)
	s.key = s.keyBuf
	return true
}
