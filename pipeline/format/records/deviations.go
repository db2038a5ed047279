package records

import (
	"fmt"

	"github.com/runink/runink/pipeline/format"
)

// deviationTracker adds a note when a valid record has something that was not seen when the source was sampled: a
// missing value or a duplicate key. With plan.Guesses such a record is not valid, so only the sources without them get
// these notes. It is not safe for concurrent use.
type deviationTracker struct {
	lateNotes *format.LateNotes // nil for a source with a contract
	reported  []uint8           // by field: the kinds that have already been reported
	pending   []deviation       // deviations in the current record
}

type deviation struct {
	field int
	kind  uint8
}

// Kinds of deviation, as bit flags.
const (
	missingValue uint8 = 1 << iota
	duplicateKey
)

var deviationNotes = map[uint8]string{
	missingValue: "column %q has missing values that were not seen when the pipeline was compiled, so they are read as empty strings; give the source a contract in which the column is nullable",
	duplicateKey: "a record has two keys for column %q, so one is ignored; if they are spelt differently, declare both in a contract",
}

func (s *Schema) newDeviationTracker(src *format.Source, text *format.Text) deviationTracker {
	if src.Sampled == nil {
		return deviationTracker{}
	}
	return deviationTracker{lateNotes: &text.LateNotes, reported: make([]uint8, len(s.fields))}
}

// shouldReportMissing reports whether a missing value in field i would be a deviation that has not been reported
// yet.
func (s *deviationTracker) shouldReportMissing(i int, f *field) bool {
	return s.lateNotes != nil && f.class == plainString && !f.Nullable && s.reported[i]&missingValue == 0
}

// noteMissing records that field i has no value in the current record.
func (s *deviationTracker) noteMissing(i int, f *field) {
	if s.shouldReportMissing(i, f) {
		s.pending = append(s.pending, deviation{i, missingValue})
	}
}

// noteDuplicate records a second value for field i in the current record. It returns false for a source with a
// contract.
func (s *deviationTracker) noteDuplicate(i int) bool {
	if s.lateNotes != nil && s.reported[i]&duplicateKey == 0 {
		s.pending = append(s.pending, deviation{i, duplicateKey})
	}
	return s.lateNotes != nil
}

// flush completes a record. It reports the pending deviations if the record is valid, and discards them otherwise.
func (s *deviationTracker) flush(fields []field, valid bool) {
	for _, p := range s.pending {
		if valid {
			s.reported[p.field] |= p.kind
			s.lateNotes.Add(fmt.Sprintf(deviationNotes[p.kind], fields[p.field].Name))
		}
	}
	s.pending = s.pending[:0]
}
