package engine

import (
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/quality"
	"github.com/runink/runink/sdk"
)

// Measure returns what the rows from..to (exclusive) of a batch add to the measure of a quality rule (quality.Count).
type Measure func(b Batch, from, to int) int64

// Violations makes the Measure that counts the rows for which a condition is false or cannot be evaluated.
func Violations[T any](make func() func(row *T) (bool, error)) func() Measure {
	return func() Measure {
		holds := make()
		return func(b Batch, from, to int) (n int64) {
			rows := b.(*sdk.Batch[T]).Rows[from:to]
			for i := range rows {
				if ok, err := holds(&rows[i]); !ok || err != nil {
					n++
				}
			}
			return n
		}
	}
}

// Newest makes the Measure of freshness. of returns false for a row without a time.
func Newest[T any](of func(row *T) (time.Time, bool)) func() Measure {
	return func() Measure {
		return func(b Batch, from, to int) (newest int64) {
			rows := b.(*sdk.Batch[T]).Rows[from:to]
			for i := range rows {
				if t, ok := of(&rows[i]); ok {
					newest = max(newest, quality.Moment(t))
				}
			}
			return newest
		}
	}
}

// RuleOf names a quality rule in a Table: by its block, and its index there.
type RuleOf struct {
	Block string
	Index int
}

// checkMeasures keeps a rule from passing because nothing measures it.
func (r *Run) checkMeasures(b *block) error {
	for i, q := range b.Quality {
		if q.ReadsRows() && r.table.Measures[RuleOf{b.Name, i}] == nil {
			return errs.E(errs.Internal, "prepare slice", "no measure for rule %q in this binary", q.Name).WithHint("build the bundle again")
		}
	}
	return nil
}

// measuredRows is how many rows all rules look at in turn. So few stay in the first cache of a processor.
const measuredRows = 128

// measure has the quality rules of a block look at its output.
func (w *worker) measure(b *block, in *inst, out Batch) {
	d := w.delta(b)
	if d.measures == nil {
		d.measures = make([]int64, len(b.Quality))
	}
	if in.measures == nil {
		in.measures = make([]Measure, len(b.Quality))
		for i, q := range b.Quality {
			if q.ReadsRows() {
				in.measures[i] = w.r.table.Measures[RuleOf{b.Name, i}]()
			}
		}
	}
	for from, rows := 0, out.Len(); from < rows; from += measuredRows {
		for i, m := range in.measures {
			if m != nil {
				d.measures[i] = quality.Add(&b.Quality[i], d.measures[i], m(out, from, min(from+measuredRows, rows)))
			}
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
