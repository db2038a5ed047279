package infer

import (
	"bytes"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// Sinks write durations and intervals as text where a format has no such type. That text does not have the order of its
// values. Only the exact text of a sink is recognized, so that codes such as P1D and 5m stay text.

func isIntervalText(b []byte) bool {
	if !bytes.HasPrefix(b, []byte("P")) || !bytes.HasSuffix(b, []byte("S")) {
		return false
	}
	v, err := types.Interval.Parse(string(b))
	return err == nil && v.(types.Span).ISO() == string(b)
}

// addDuration counts a value such as 1h30m0s.
func (s *notation) addDuration(b []byte) {
	if d, err := time.ParseDuration(string(b)); err != nil || d.String() != string(b) {
		return
	}
	s.durations++
	s.hasNonDecade = s.hasNonDecade || len(b) != len("20s") || b[1] != '0'
}

// asSpans returns the alternative for a text column that holds durations or intervals.
func (t *Table) asSpans(f plan.Field) (a Alternative, ok bool) {
	if f.Type != "string" || f.Stored != "" || t.declared[f.Name] || t.partitions[f.Name] || t.ReadOptions.Types[f.Name] != "" {
		return a, false
	}
	a = Alternative{Kind: SpanText, Field: f}
	switch s, shape := t.notations[f.Name], t.fileShapes[f.Name]; {
	case shape.Type == "duration" && !shape.Storage().IsClock():
		a.Field.Type, a.Field.Stored = shape.Type, shape.Stored
	case s != nil && s.durations == s.values && s.hasNonDecade:
		a.Field.Type = "duration"
	case s != nil && s.intervals == s.values && s.values > 0:
		a.Field.Stored = plan.Interval
		a.Field.Nullable = f.Nullable || t.hasEmpty[f.Name]
	default:
		return a, false
	}
	return a, true
}

// canReadSpans reports whether a column may take the alternative of asSpans.
func (t *Table) canReadSpans(column string) bool {
	s := t.notations[column]
	return !t.keepsSpansAsText && len(t.markers[column]) == 0 && (s == nil || len(s.blanks) == 0)
}

// KeepSpansAsText is for a stream of language 0.4, whose state depends on the types of its columns.
func (t *Table) KeepSpansAsText() { t.keepsSpansAsText = true }
