package dynamic

import (
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
)

// measures makes what the quality rules of a block measure.
func (b *tableBuilder) measures(blk *plan.Block) error {
	s := b.schemas[blk.Out]
	for i, q := range blk.Quality {
		rule := engine.RuleOf{Block: blk.Name, Index: i}
		switch {
		case q.Metric == plan.MetricFreshness:
			at := s.find(q.Columns[0])
			b.t.Measures[rule] = engine.Newest(func(r *Row) (time.Time, bool) { return (*r)[at].time(), !(*r)[at].Null })
		case q.Holds != "":
			n, err := expr.Parse(q.Holds, s.Fields, b.p.Params)
			if err != nil {
				return errs.E(errs.Invalid, "read rule "+q.Name, "%w", err)
			}
			if n.Kind != expr.Bool {
				return errs.E(errs.Invalid, "read rule "+q.Name, "%q is no condition", q.Holds)
			}
			if test, ok := s.columnTest(n); ok {
				b.t.Measures[rule] = func() engine.Measure { return test.violations }
			} else {
				b.t.Measures[rule] = engine.Violations(b.predicate(s, n))
			}
		}
	}
	return nil
}
