package jsonl

import (
	"slices"
	"sync"
)

// maxLeftOut bounds the notes about keys that are left out: some files have values as keys.
const maxLeftOut = 20

// leftOut has the notes about the keys of a file that are no columns. The scanners of all workers add to it.
type leftOut struct {
	mu    sync.Mutex
	notes []string
}

// add takes a note, "" for none.
func (l *leftOut) add(note string) {
	if note == "" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.notes) < maxLeftOut && !slices.Contains(l.notes, note) {
		l.notes = append(l.notes, note)
	}
}

func (l *leftOut) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(slices.Values(l.notes))
}
