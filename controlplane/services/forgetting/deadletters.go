package forgetting

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/deadletter"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/seal"
)

// verdict says what a line has to do with the subject.
type verdict int

const (
	other     verdict = iota
	theirs            // a column that is searched has the value
	byWords           // the row has no columns to go by, and the value is one of its words
	mentioned         // the value is a word of the row, and no column that is searched has it; the row stays
)

// letter is a line of a dead-letter file.
type letter struct {
	Step, Source, Error, Original string
	Bytes                         []byte `json:"original_base64"`
	Layout                        deadletter.Layout
}

// inDeadLetter judges a sealed line of a dead-letter file.
func (s *subject) inDeadLetter(p *plan.Plan, line []byte, opener *seal.RowOpener) (verdict, error) {
	opened, err := deadletter.Open(nil, line, opener)
	if err != nil {
		return other, err
	}
	var l letter
	if err := cmp.Or(json.Unmarshal(line, &l), json.Unmarshal(opened, &l)); err != nil { // only the sealed line has the layout
		return other, errs.E(errs.Corrupt, "read a dead letter", "%w", err)
	}
	var latin1 strings.Builder // which is the encoding of most files that are not UTF-8
	for _, b := range l.Bytes {
		latin1.WriteRune(rune(b))
	}
	l.Original += latin1.String()
	source := fieldsOf(p, l.Source)
	cells, split := l.cells(source)
	texts := []string{l.Original, string(l.Bytes), strings.ReplaceAll(l.Original, `""`, `"`)}
	if l.Original == "" || l.Step != l.Source { // A source's errors have counts and limits, and a step's may quote the row.
		texts = append(texts, l.Error)
	}
	for _, values := range cells {
		texts = append(texts, values...)
	}
	for _, f := range slices.Concat(source, fieldsOf(p, l.Step)) {
		if s.searches(f) && slices.ContainsFunc(cells[plan.NameWords(f.Name)], func(text string) bool { return s.equals(f, text) }) {
			return theirs, nil
		}
	}
	for _, column := range s.columns { // An object may have members that the contract leaves out.
		if slices.ContainsFunc(cells[plan.NameWords(column)], func(text string) bool { return s.equals(plan.Field{}, text) }) {
			return theirs, nil
		}
	}
	switch {
	case !slices.ContainsFunc(texts, func(text string) bool { return s.inText(strings.ToLower(text)) }):
		return other, nil
	case split:
		return mentioned, nil
	}
	return byWords, nil
}

func fieldsOf(p *plan.Plan, block string) []plan.Field {
	b := p.Find(block)
	if b == nil {
		return nil
	}
	schema, _ := p.SchemaOf(b)
	return schema.Fields
}

// cells returns the values of a rejected row by plan.NameWords of their column, if it is a record of CSV or an object of JSON.
func (l *letter) cells(source []plan.Field) (cells map[string][]string, ok bool) {
	cells = map[string][]string{}
	if l.Layout != "" {
		values, ok := l.Layout.Split(l.Original, len(source))
		if !ok {
			return nil, false
		}
		for i, f := range source {
			cells[plan.NameWords(f.Name)] = append(cells[plan.NameWords(f.Name)], values[i])
		}
		return cells, true
	}
	var object map[string]any
	decoder := json.NewDecoder(strings.NewReader(l.Original))
	if decoder.UseNumber(); decoder.Decode(&object) != nil || object == nil || decoder.More() {
		return nil, false
	}
	for name, value := range object {
		cells[plan.NameWords(name)] = appendTexts(cells[plan.NameWords(name)], value)
	}
	return cells, true
}

// appendTexts appends the strings and numbers in a value of JSON.
func appendTexts(texts []string, value any) []string {
	switch v := value.(type) {
	case string:
		texts = append(texts, v)
	case json.Number:
		texts = append(texts, v.String())
	case []any:
		for _, element := range v {
			texts = appendTexts(texts, element)
		}
	case map[string]any:
		for _, member := range v {
			texts = appendTexts(texts, member)
		}
	}
	return texts
}

// searches reports whether the subject is looked for in a column.
func (s *subject) searches(f plan.Field) bool {
	return slices.Contains(s.columns, f.Name) || len(s.columns) == 0 && f.PII != ""
}

// equals reports whether a cell is one of the subject's values. An integer may be written like 007.
func (s *subject) equals(f plan.Field, text string) bool {
	text = strings.ToLower(strings.TrimSpace(text))
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && strings.Contains(f.Type, "int") && slices.Contains(s.values, strconv.FormatInt(n, 10)) {
		return true
	}
	return slices.Contains(s.values, text)
}
