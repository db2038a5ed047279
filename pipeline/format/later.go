package format

import (
	"slices"
	"sync"
)

// maxLater bounds the notes about one file: some files have values as keys.
const maxLater = 20

// Later has the notes about what the records of a file have shown so far. All workers add to it.
type Later struct {
	mu    sync.Mutex
	notes []string
}

// Add takes a note, "" for none.
func (l *Later) Add(note string) {
	if note == "" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.notes) < maxLater && !slices.Contains(l.notes, note) {
		l.notes = append(l.notes, note)
	}
}

// All returns the notes in an order that does not depend on the workers.
func (l *Later) All() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(slices.Values(l.notes))
}
