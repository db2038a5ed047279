package engine

import (
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/vector"
)

// measureFunc returns the contribution of a batch to a quality rule's measurement (quality.Count).
type measureFunc func(rows *vector.Batch) int64

// newMeasure returns one worker's measureFunc for a rule of the block, or nil if the rule does not read rows.
func (in *blockInstance) newMeasure(rule int) measureFunc {
	b := in.b
	if b.QualityConditions[rule] != nil { // count the rows for which the condition is false or cannot be evaluated
		holds := in.compiler().Test(b.QualityConditions[rule])
		unnamed := maxBrokenRows // The worker's later rows cannot be among the first.
		return func(rows *vector.Batch) int64 {
			valid := in.scope.ValidRows(holds(&in.scope, in.scope.Begin(rows)))
			if unnamed > 0 && len(valid) < rows.Len {
				for _, row := range vector.Without(nil, vector.Rows(rows.Len), valid) {
					in.nameRow(rule, positionOf(rows.From, rows.Origin(int(row)).Offset))
				}
				unnamed -= rows.Len - len(valid)
			}
			return int64(rows.Len - len(valid))
		}
	}
	if b.Quality[rule].Metric == plan.MetricDuplicate && in.w.r.stream == nil {
		var columns []int
		for _, name := range b.Quality[rule].Columns {
			columns = append(columns, plan.FieldIndex(b.Fields, name))
		}
		return func(rows *vector.Batch) int64 {
			in.nameDuplicates(rule, columns, rows)
			return 0 // Another step counts them.
		}
	}
	if b.Quality[rule].Metric == plan.MetricValue {
		return func(rows *vector.Batch) int64 {
			if rows.Len == 0 || rows.Cols[0].IsNull(0) {
				return 0
			}
			return quality.NumberMeasure(rows.Cols[0].Float(0))
		}
	}
	if b.Quality[rule].Metric != plan.MetricFreshness {
		return nil
	}
	column := plan.FieldIndex(b.Fields, b.Quality[rule].Columns[0])
	return func(rows *vector.Batch) int64 {
		v, newest := rows.Cols[column], -1
		for i, sec := range v.N {
			if !v.IsNull(i) && !types.AreInfinite(sec) && (newest < 0 || sec > v.N[newest] || sec == v.N[newest] && v.High(i) > v.High(newest)) {
				newest = i
			}
		}
		if newest < 0 {
			return 0
		}
		return max(quality.TimestampMeasure(v.Time(newest)), 0)
	}
}

// measure updates the measurements of the block's quality rules with a batch of its output.
func (in *blockInstance) measure(rows *vector.Batch) {
	b, d := in.b, in.w.delta(in.b)
	if d.measures == nil {
		d.measures = make([]int64, len(b.Quality))
	}
	for len(in.measures) < len(b.Quality) {
		in.measures = append(in.measures, in.newMeasure(len(in.measures)))
	}
	for i, m := range in.measures {
		if m != nil {
			d.measures[i] = quality.Add(&b.Quality[i], d.measures[i], m(rows))
		}
	}
}
