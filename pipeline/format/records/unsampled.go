package records

import (
	"fmt"

	"github.com/runink/runink/pipeline/format"
)

// surprises tells what the good records of a file have and the sample of its source had not. One worker uses it.
type surprises struct {
	later   *format.Later // nil for a source with a contract
	told    []uint8       // by field: the kinds
	pending []surprise    // of the current record
}

type surprise struct {
	field int
	kind  uint8
}

// The kinds of surprises, as bits.
const (
	gap uint8 = 1 << iota
	secondKey
)

var surpriseNotes = map[uint8]string{
	gap:       "column %q has missing values that were not seen when the pipeline was compiled, so they are read as empty texts; with @nulls(sql) or a contract they can be null",
	secondKey: "a record has two keys for column %q, and one of them is left out; if they are spelt differently, a contract can name both",
}

func (s *Schema) surprisesOf(src *format.Source, text *format.Text) surprises {
	if src.Sampled == nil {
		return surprises{}
	}
	return surprises{later: &text.Later, told: make([]uint8, len(s.fields))}
}

// awaitsGap reports whether a missing value of a field is still to be told.
func (s *surprises) awaitsGap(i int, f *field) bool {
	return s.later != nil && f.class == plain && !f.Nullable && s.told[i]&gap == 0
}

// missing is called for a field without a value.
func (s *surprises) missing(i int, f *field) {
	if s.awaitsGap(i, f) {
		s.pending = append(s.pending, surprise{i, gap})
	}
}

// twice is called for a field that has a value already. It returns false for a source with a contract.
func (s *surprises) twice(i int) bool {
	if s.later != nil && s.told[i]&secondKey == 0 {
		s.pending = append(s.pending, surprise{i, secondKey})
	}
	return s.later != nil
}

// tell ends a record.
func (s *surprises) tell(fields []field, good bool) {
	for _, p := range s.pending {
		if good {
			s.told[p.field] |= p.kind
			s.later.Add(fmt.Sprintf(surpriseNotes[p.kind], fields[p.field].Name))
		}
	}
	s.pending = s.pending[:0]
}
