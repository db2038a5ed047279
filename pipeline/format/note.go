package format

import "fmt"

// Note describes something unusual that was found in a file. Text is only for display. Code that needs to tell notes
// apart must use the other fields.
type Note struct {
	Text string
	// Warning is true if values may be lost or misread. The compiler reports only warnings.
	Warning bool
	// Topic and Column identify a note that inference may replace or remove later.
	Topic  Topic
	Column string
}

// Topic classifies what a Note reports about its column.
type Topic uint8

// Values of Topic.
const (
	OtherTopic       Topic = iota
	ReadAsText             // explains why the column is text
	OnlyInLaterFiles       // the column is ignored because only later files have it
	// ChosenReading means that the file can also be read in another way, whose option the text names. Column may be the
	// path of an XML element, and is empty if all columns are affected.
	ChosenReading
	// GuessedHeader means that the rows above the header are skipped, although they may be data.
	GuessedHeader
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
