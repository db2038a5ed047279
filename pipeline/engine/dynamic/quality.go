package dynamic

import (
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/keycount"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/sdk"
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

// keyHasher hashes some columns of rows.
func (s *schema) keyHasher(names []string) engine.KeyHasher {
	type column struct {
		at         int
		text, time bool
	}
	var key []column
	for _, name := range names {
		at := s.find(name)
		key = append(key, column{at, s.fields[at].text, s.fields[at].kind == expr.Time})
	}
	return func(dst []keycount.Hash, columns []keycount.Column, b engine.Batch, from, to int) []keycount.Hash {
		columns = columns[:len(key)]
	rows:
		for _, r := range b.(*sdk.Batch[Row]).Rows[from:to] {
			var h keycount.Hash
			for i, k := range key {
				switch v := &r[k.at]; {
				case v.Null:
					continue rows
				case k.text:
					h = h.Text(&columns[i], v.S)
				case k.time:
					h = h.Time(&columns[i], v.time())
				default:
					h = h.Int(&columns[i], v.N)
				}
			}
			dst = append(dst, h)
		}
		return dst
	}
}
