package format

import (
	"fmt"
	"strings"
)

// Note describes something unusual that was found in a file. Text is only for display. Code that needs to tell notes
// apart must use the other fields.
type Note struct {
	Text string
	// Warning is true if values may be lost or misread. The compiler reports only warnings.
	Warning bool
	// Topic and Column identify a note that inference may replace or remove later.
	Topic  Topic
	Column string
	// Remedy is set for a doubt. Text ends with it.
	Remedy string
}

// Doubt returns the note for a file that can be read in two ways with different results. A run fails if its results
// depend on the column, which is "" for all columns.
func Doubt(topic Topic, column, cause, remedy string) Note {
	return Note{Text: cause + "; " + remedy, Warning: true, Topic: topic, Column: column, Remedy: remedy}
}

// Cause returns the text of a doubt without its remedy.
func (n Note) Cause() string { return strings.TrimSuffix(n.Text, "; "+n.Remedy) }

// Topic classifies what a Note reports about its column.
type Topic uint8

// Values of Topic.
const (
	OtherTopic Topic = iota
	ReadAsText       // explains why the column is text
	Unreadable       // the file has the column, but no source can read it
	// ChosenReading means that the file can also be read in another way, whose option the text names. Column may be the
	// path of an XML element, and is empty if all columns are affected.
	ChosenReading
	// GuessedHeader is the doubt about which row is the header, or where its names end. Runs use the names in their
	// plan, so only inference has it.
	GuessedHeader
	// Totals is the doubt about a row that may be the sum of other rows. It matters only with plan.Guesses.NoTotals.
	Totals
)

// Warningf formats a note and marks it as a warning.
func Warningf(format string, args ...any) Note {
	return Note{Text: fmt.Sprintf(format, args...), Warning: true}
}

// About returns a copy of the note with the given topic and column.
func (n Note) About(topic Topic, column string) Note {
	n.Topic, n.Column = topic, column
	return n
}

// NoteTexts returns the text of each note.
func NoteTexts(notes []Note) (texts []string) {
	for _, n := range notes {
		texts = append(texts, n.Text)
	}
	return texts
}
