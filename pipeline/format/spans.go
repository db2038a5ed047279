package format

import (
	"bytes"
	"regexp"
	"sync"
	"time"

	"github.com/runink/runink/internal/types"
)

// SpanTexts recognizes the durations and intervals that a sink has written as text, which does not have the order of their
// values. It accepts only the exact text of a sink, so that codes such as P01D and 5m stay text.
type SpanTexts struct {
	values, durations, intervals, fullIntervals int
	hasNonDecade                                bool // some duration cannot be an age group such as 20s
}

// Add examines a value.
func (s *SpanTexts) Add(b []byte) {
	if s.durations == s.values && isDurationText(string(b)) {
		s.durations++
		s.hasNonDecade = s.hasNonDecade || len(b) != len("20s") || b[1] != '0'
	}
	if s.intervals == s.values && isAnyIntervalText(b) {
		s.intervals++
		if IsIntervalText(b) {
			s.fullIntervals++
		}
	}
	s.values++
}

// Merge adds the values of o.
func (s *SpanTexts) Merge(o SpanTexts) {
	s.values += o.values
	s.durations += o.durations
	s.intervals += o.intervals
	s.hasNonDecade = s.hasNonDecade || o.hasNonDecade
	s.fullIntervals += o.fullIntervals
}

// AreDurations reports whether all values are like 1h30m0s.
func (s *SpanTexts) AreDurations() bool { return s.durations == s.values && s.hasNonDecade }

// AreIntervals reports whether all values are like P0M2DT0S or P2D.
func (s *SpanTexts) AreIntervals() bool { return s.intervals == s.values && s.values > 0 }

// HasFullInterval reports whether some value is like P0M2DT0S. Values like P2D may also be codes.
func (s *SpanTexts) HasFullInterval() bool { return s.fullIntervals > 0 }

// AreFullIntervals reports whether all values are like P0M2DT0S.
func (s *SpanTexts) AreFullIntervals() bool { return s.fullIntervals == s.values }

// IsSpanText reports whether b is the text that a sink writes for a duration or an interval.
func IsSpanText(b []byte) bool { return isDurationText(string(b)) || isAnyIntervalText(b) }

// shortInterval matches PostgreSQL's ISO 8601 style, which omits the parts that are zero. Older copies of a database have it.
var shortInterval = sync.OnceValue(func() *regexp.Regexp {
	const n = `-?[1-9][0-9]*`
	return regexp.MustCompile(`^P(` + n + `Y)?(` + n + `M)?(` + n + `D)?(T(` + n + `H)?(` + n + `M)?(-?[0-9]+(\.[0-9]{1,6})?S)?)?$`)
})

func isAnyIntervalText(b []byte) bool {
	isShort := len(b) > len("PT") && b[0] == 'P' && b[len(b)-1] != 'T' && shortInterval().Match(b)
	return isShort || IsIntervalText(b)
}

func isDurationText(text string) bool {
	d, err := time.ParseDuration(text)
	return err == nil && d.String() == text
}

// IsIntervalText reports whether b is an interval with all three parts, as a sink writes it.
func IsIntervalText(b []byte) bool {
	if !bytes.HasPrefix(b, []byte("P")) || !bytes.HasSuffix(b, []byte("S")) {
		return false
	}
	v, err := types.Interval.Parse(string(b))
	return err == nil && v.(types.Span).ISO() == string(b)
}
