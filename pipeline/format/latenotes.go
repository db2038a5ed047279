package format

import (
	"slices"
	"strings"
	"sync"
)

// maxLateNotes limits the number of notes per file. Some files use data values as keys, and each unknown key would
// otherwise add a note.
const maxLateNotes = 20

// LateNotes collects the notes that arise while the records of a file are read. It is safe for concurrent use by all
// workers.
type LateNotes struct {
	mu    sync.Mutex
	notes []Note
	// doubts is not subject to maxLateNotes, because any of them can fail the run.
	doubts []Note
}

// Add adds a note. It ignores an empty string.
func (l *LateNotes) Add(text string) { l.add(Note{Text: text}) }

// Warn is like Add, but marks the note as a warning.
func (l *LateNotes) Warn(text string) { l.add(Note{Text: text, Warning: true}) }

// AddAbout is like Add, for a note with a topic.
func (l *LateNotes) AddAbout(topic Topic, column, text string) {
	l.add(Note{Text: text}.About(topic, column))
}

// AddDoubt adds a result of Doubt, unless there is one with the same topic and column. It ignores the zero Note.
func (l *LateNotes) AddDoubt(doubt Note) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if doubt.Text != "" && !slices.ContainsFunc(l.doubts, func(n Note) bool { return n.Topic == doubt.Topic && n.Column == doubt.Column }) {
		l.doubts = append(l.doubts, doubt)
	}
}

// Doubts returns the doubts in the order in which they arose.
func (l *LateNotes) Doubts() []Note {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.doubts)
}

func (l *LateNotes) add(note Note) {
	if note.Text == "" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.notes) < maxLateNotes && !slices.Contains(l.notes, note) {
		l.notes = append(l.notes, note)
	}
}

// All returns the notes and the first doubts, sorted so that their order does not depend on worker timing.
func (l *LateNotes) All() []Note {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(slices.Values(slices.Concat(l.notes, l.doubts[:min(len(l.doubts), maxLateNotes)])), func(a, b Note) int { return strings.Compare(a.Text, b.Text) })
}
