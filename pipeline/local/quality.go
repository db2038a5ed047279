package local

import (
	"os"
	"time"

	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
)

// QualityError is returned by a local run that violates a blocking quality rule.
type QualityError struct {
	// Result holds the counts and the results of all rules, but no outputs.
	Result *Result
	Err    error
}

// Error returns a message that lists the violated rules.
func (e *QualityError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *QualityError) Unwrap() error { return e.Err }

// evaluateQuality evaluates the quality rules of a local run and adds their results to res.
func evaluateQuality(p *plan.Plan, outs []*engine.Outcome, res *Result) (err error) {
	counts := map[string][]quality.Count{}
	for _, o := range outs {
		for name, c := range o.Counts {
			counts[name] = append(counts[name], quality.Count{In: c.In, Out: c.Out, Measures: c.Measures, FirstRows: c.FirstRows})
		}
	}
	if res.Quality, err = quality.Evaluate(p, counts, nil, time.Now()); err != nil {
		return err
	}
	if err := quality.CheckResults(res.Quality); err != nil {
		return &QualityError{res, err}
	}
	return nil
}

// checkRejections applies quality.CheckRejections. paths is the result of Paths.
func (l *localRun) checkRejections(counts map[string]engine.Count, paths map[string]string) error {
	totals := map[string]quality.Rejections{}
	for name, c := range counts {
		totals[name] = quality.Rejections{In: c.In, Out: c.Out, ByKind: c.Rejected, Why: c.Why}
	}
	return quality.CheckRejections(l.plan, totals, func(b *plan.Block) bool {
		switch s := l.sinks[b.Name].(type) {
		case *files.FileSink:
			info, err := os.Stat(paths[b.Name])
			return err == nil && info.Mode().IsRegular() && info.Size() > 0
		case *partitionedSink:
			_, err := os.Stat(s.listPath)
			return err == nil
		}
		return true
	})
}
