package infer

import "github.com/runink/runink/internal/plan"

// asSpans returns the alternative for a text column that holds durations or intervals.
func (t *Table) asSpans(f plan.Field) (a Alternative, ok bool) {
	if f.Type != "string" || f.Stored != "" || t.declared[f.Name] || t.ReadOptions.Types[f.Name] != "" {
		return a, false
	}
	a = Alternative{Kind: SpanText, Field: f}
	switch s, shape := t.notations[f.Name], t.fileShapes[f.Name]; {
	case shape.Stored == plan.Interval: // SampledShapes already has it.
		return a, false
	case shape.Stored == plan.IntervalText:
		a.Field.Stored = plan.Interval
	case shape.Type == "duration" && !shape.Storage().IsClock():
		a.Field.Type, a.Field.Stored = shape.Type, shape.Stored
	case s != nil && s.spans.AreDurations() && !t.partitions[f.Name]:
		a.Field.Type = "duration"
	case s != nil && s.spans.AreIntervals():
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
	return len(t.markers[column]) == 0 && (s == nil || len(s.blanks) == 0)
}

// hasIntervals reports whether a text column holds intervals, however the pipeline uses it.
func (t *Table) hasIntervals(column string) bool {
	s := t.notations[column]
	isCertain := t.fileShapes[column].Stored == plan.IntervalText || s != nil && s.spans.HasFullInterval()
	return isCertain && t.canReadSpans(column)
}
