package plaintext

import "slices"

// LineMap maps the lines of a text to the lines of its file, or to the rows of its sheet. Both count from 1. It stores
// only the places where a converter has left out lines, so the zero value maps each line to itself. A copy stays valid
// for the lines that had been added.
type LineMap struct {
	added          int
	starts, shifts []int // from line starts[i] on, the file's number is greater by shifts[i]
}

// Add records the number that the next line of the text has in the file.
func (m *LineMap) Add(number int) {
	m.added++
	if m.Find(m.added) != number {
		m.starts, m.shifts = append(m.starts, m.added), append(m.shifts, number-m.added)
	}
}

// Find returns the number that a line of the text has in the file.
func (m *LineMap) Find(line int) int {
	if after, _ := slices.BinarySearch(m.starts, line+1); after > 0 {
		return line + m.shifts[after-1]
	}
	return line
}
