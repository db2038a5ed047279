package engine

import (
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/quality"
	"github.com/runink/runink/pipeline/vector"
)

// measure returns what some rows add to the measure of a quality rule (quality.Count).
type measure func(rows *vector.Batch) int64

// newMeasure returns the measure of a block's rule for one worker, or nil for a rule that reads no rows.
func (in *inst) newMeasure(rule int) measure {
	b := in.b
	if b.Holds[rule] != nil { // it counts the rows for which the condition is false or cannot be evaluated
		holds := in.compiler().Test(b.Holds[rule])
		return func(rows *vector.Batch) int64 {
			return int64(rows.Len - len(in.scope.Good(holds(&in.scope, in.scope.Begin(rows)))))
		}
	}
	if b.Quality[rule].Metric != plan.MetricFreshness {
		return nil
	}
	column := plan.FieldIndex(b.Fields, b.Quality[rule].Columns[0])
	return func(rows *vector.Batch) int64 {
		v, newest := rows.Cols[column], -1
		for i, sec := range v.N {
			if !v.IsNull(i) && (newest < 0 || sec > v.N[newest] || sec == v.N[newest] && v.High(i) > v.High(newest)) {
				newest = i
			}
		}
		if newest < 0 {
			return 0
		}
		return max(quality.Moment(v.Time(newest)), 0)
	}
}

// measure has the quality rules of a block look at its output.
func (in *inst) measure(rows *vector.Batch) {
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

// QualityError is the error of a local run that breaks a blocking rule.
type QualityError struct {
	// Result has the counts and the results of all rules, and no outputs.
	Result *LocalResult
	Err    error
}

// Error names the rules.
func (e *QualityError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *QualityError) Unwrap() error { return e.Err }

// judgeQuality adds the results of a local run's rules to res.
func judgeQuality(p *plan.Plan, outs []*Outcome, res *LocalResult) (err error) {
	counts := map[string][]quality.Count{}
	for _, o := range outs {
		for name, c := range o.Counts {
			counts[name] = append(counts[name], quality.Count{In: c.In, Out: c.Out, Measures: c.Measures})
		}
	}
	if res.Quality, err = quality.Judge(p, counts, nil, time.Now()); err != nil {
		return err
	}
	if err := quality.Verdict(res.Quality); err != nil {
		return &QualityError{res, err}
	}
	return nil
}
