package format

import (
	"bytes"
	"time"

	"github.com/runink/runink/internal/types"
)

// SpanTexts recognizes the durations and intervals that a sink has written as text, which does not have the order of their
// values. It accepts only the exact text of a sink, so that codes such as P1D and 5m stay text.
type SpanTexts struct {
	values, durations, intervals int
	hasNonDecade                 bool // some duration cannot be an age group such as 20s
}

// Add examines a value.
func (s *SpanTexts) Add(b []byte) {
	if s.durations == s.values && isDurationText(string(b)) {
		s.durations++
		s.hasNonDecade = s.hasNonDecade || len(b) != len("20s") || b[1] != '0'
	}
	if s.intervals == s.values && IsIntervalText(b) {
		s.intervals++
	}
	s.values++
}

// Merge adds the values of o.
func (s *SpanTexts) Merge(o SpanTexts) {
	s.values += o.values
	s.durations += o.durations
	s.intervals += o.intervals
	s.hasNonDecade = s.hasNonDecade || o.hasNonDecade
}

// AreDurations reports whether all values are like 1h30m0s.
func (s *SpanTexts) AreDurations() bool { return s.durations == s.values && s.hasNonDecade }

// AreIntervals reports whether all values are like P0M2DT0S.
func (s *SpanTexts) AreIntervals() bool { return s.intervals == s.values && s.values > 0 }

// IsSpanText reports whether b is the text that a sink writes for a duration or an interval.
func IsSpanText(b []byte) bool { return isDurationText(string(b)) || IsIntervalText(b) }

func isDurationText(text string) bool {
	d, err := time.ParseDuration(text)
	return err == nil && d.String() == text
}

// IsIntervalText reports whether b is the text that a sink writes for an interval.
func IsIntervalText(b []byte) bool {
	if !bytes.HasPrefix(b, []byte("P")) || !bytes.HasSuffix(b, []byte("S")) {
		return false
	}
	v, err := types.Interval.Parse(string(b))
	return err == nil && v.(types.Span).ISO() == string(b)
}
