package forgetting

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/trust/seal"
)

// matchKind describes how a line matches the subject.
type matchKind int

const (
	noMatch     matchKind = iota
	columnMatch           // one of the searched columns contains the value
	wordMatch             // the row cannot be split into columns, and the value occurs in it as a word
	mentionOnly           // the value occurs as a word, but not in a searched column; the row is kept
)

// deadLetter is one line of a dead-letter file.
type deadLetter struct {
	Step, Source, Error, Original string
	Bytes                         []byte `json:"original_base64"`
	Layout                        deadletter.Layout
}

// matchDeadLetter unseals a line of a dead-letter file and matches it against the subject.
func (s *subject) matchDeadLetter(p *plan.Plan, line []byte, opener *seal.RowOpener) (matchKind, error) {
	opened, err := deadletter.Open(nil, line, opener)
	if err != nil {
		return noMatch, err
	}
	var l deadLetter
	if err := cmp.Or(json.Unmarshal(line, &l), json.Unmarshal(opened, &l)); err != nil { // only the sealed line contains the layout
		return noMatch, errs.E(errs.Corrupt, "read a dead letter", "%w", err)
	}
	var latin1 strings.Builder // most files that are not UTF-8 are Latin-1
	for _, b := range l.Bytes {
		latin1.WriteRune(rune(b))
	}
	l.Original += latin1.String()
	source := fieldsOf(p, l.Source)
	cells, hasColumns := l.cells(source)
	texts := []string{l.Original, string(l.Bytes), strings.ReplaceAll(l.Original, `""`, `"`)}
	if l.Original == "" || l.Step != l.Source { // A step's error may quote the row. A source's error is skipped, because it contains only counts and limits.
		texts = append(texts, l.Error)
	}
	for _, values := range cells {
		texts = append(texts, values...)
	}
	for _, f := range slices.Concat(source, fieldsOf(p, l.Step)) {
		if s.searchesField(f) && slices.ContainsFunc(cells[plan.NormalizeName(f.Name)], func(text string) bool { return s.matchesCell(f, text) }) {
			return columnMatch, nil
		}
	}
	for _, column := range s.columns { // A JSON object may have members that are not in the contract.
		if slices.ContainsFunc(cells[plan.NormalizeName(column)], func(text string) bool { return s.matchesCell(plan.Field{}, text) }) {
			return columnMatch, nil
		}
	}
	switch {
	case !slices.ContainsFunc(texts, s.inText):
		return noMatch, nil
	case hasColumns:
		return mentionOnly, nil
	}
	return wordMatch, nil
}

func fieldsOf(p *plan.Plan, block string) []plan.Field {
	b := p.Find(block)
	if b == nil {
		return nil
	}
	schema, _ := p.SchemaOf(b)
	return schema.Fields
}

// cells splits a rejected row into values, keyed by plan.NormalizeName of the column name. ok is false unless the row is
// a CSV record or a JSON object.
func (l *deadLetter) cells(source []plan.Field) (cells map[string][]string, ok bool) {
	cells = map[string][]string{}
	if l.Layout != "" {
		values, ok := l.Layout.Split(l.Original, len(source))
		if !ok {
			return nil, false
		}
		for i, f := range source {
			cells[plan.NormalizeName(f.Name)] = append(cells[plan.NormalizeName(f.Name)], values[i])
		}
		return cells, true
	}
	var object map[string]any
	decoder := json.NewDecoder(strings.NewReader(l.Original))
	decoder.UseNumber()
	if decoder.Decode(&object) != nil || object == nil || decoder.More() {
		return nil, false
	}
	for name, value := range object {
		cells[plan.NormalizeName(name)] = appendScalars(cells[plan.NormalizeName(name)], value)
	}
	return cells, true
}

// appendScalars appends all strings and numbers contained in a JSON value.
func appendScalars(texts []string, value any) []string {
	switch v := value.(type) {
	case string:
		texts = append(texts, v)
	case json.Number:
		texts = append(texts, v.String())
	case []any:
		for _, element := range v {
			texts = appendScalars(texts, element)
		}
	case map[string]any:
		for _, member := range v {
			texts = appendScalars(texts, member)
		}
	}
	return texts
}

// searchesField reports whether a column is searched for the subject.
func (s *subject) searchesField(f plan.Field) bool {
	return slices.Contains(s.columns, f.Name) || len(s.columns) == 0 && f.PII != ""
}

// matchesCell reports whether a cell has one of the subject's values as a word. Integers match regardless of leading
// zeros, as in 007.
func (s *subject) matchesCell(f plan.Field, text string) bool {
	if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil {
		return s.values.Has(text) || strings.Contains(f.Type, "int") && s.values.Has(strconv.FormatInt(n, 10))
	}
	return s.values.Find(text) == pii.AsWord
}
