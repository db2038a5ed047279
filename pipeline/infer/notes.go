package infer

import (
	"slices"

	"github.com/runink/runink/pipeline/format"
)

func (t *Table) note(texts ...string) {
	for _, text := range texts {
		t.Notes = append(t.Notes, format.Note{Text: text})
	}
}

func (t *Table) warn(message string, args ...any) {
	t.Notes = append(t.Notes, format.Warningf(message, args...))
}

// warnReadAsText adds a warning that explains why a column is text.
func (t *Table) warnReadAsText(column, message string, args ...any) {
	t.Notes = append(t.Notes, format.Warningf(message, args...).About(format.ReadAsText, column))
}

// warnOnce adds a warning unless the column already has one on that topic.
func (t *Table) warnOnce(topic format.Topic, column, message string, args ...any) {
	if !slices.ContainsFunc(t.Notes, isAbout(topic, column)) {
		t.Notes = append(t.Notes, format.Warningf(message, args...).About(topic, column))
	}
}

// dropTextWarnings removes the warnings that explain why a column is text.
func (t *Table) dropTextWarnings(column string) {
	t.Notes = slices.DeleteFunc(t.Notes, isAbout(format.ReadAsText, column))
}

func isAbout(topic format.Topic, column string) func(format.Note) bool {
	return func(n format.Note) bool { return n.Topic == topic && n.Column == column }
}

// noteChosenReading adds a note with the topic format.ChosenReading.
func (t *Table) noteChosenReading(column, text string) {
	t.Notes = append(t.Notes, format.Note{Text: text}.About(format.ChosenReading, column))
}

// FallbackColumns returns the columns that are text only because their values fit no type exactly, or fit several.
// Durations and intervals that are still text are among them.
func (t *Table) FallbackColumns() (names []string) {
	for _, f := range t.Fields {
		if _, ok := t.asSpans(f); ok {
			names = append(names, f.Name)
		} else if f.Type == "string" && !t.declared[f.Name] && slices.ContainsFunc(t.Notes, isAbout(format.ReadAsText, f.Name)) {
			names = append(names, f.Name)
		}
	}
	return names
}

// NoRowsWarning is the text of the note for a sample that has only a header.
const NoRowsWarning = "column types are unknown because the file has no rows; declare them in a contract"
