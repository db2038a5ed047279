package rules

import (
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// FilterSharedResults keeps a WITH query that is read several times from computing the rows that no reader wants.
//
//	WITH w AS (SELECT day, sum(x) FROM t GROUP BY day) … w a JOIN w b … WHERE a.day = 1 AND b.day = 2
//	→ WITH w AS (SELECT day, sum(x) FROM t WHERE day = 1 OR day = 2 GROUP BY day) …
const FilterSharedResults Rule = "filter shared results"

// readerConditions holds the conditions of each reader of a shared result, in terms of the result's own columns.
type readerConditions map[*logical.SharedResult][][]*logical.Expr

// findReaders pushes the filters of a plan down, only to see which of them reach its shared results. A result must be
// optimized at its first reader, because the joins there need its size.
func (o *Optimizer) findReaders(root logical.Relation) readerConditions {
	hasReaders := false
	logical.Walk(root, func(r logical.Relation) {
		_, isReader := r.(*logical.Reuse)
		hasReaders = hasReaders || isReader
	})
	if !hasReaders || !o.applies(FilterSharedResults) || o.isStream {
		return nil
	}
	trial := New(o.expand, slices.Concat(o.disabled, []Rule{OrderJoins, Preaggregate})) // These would read statistics.
	trial.readers, trial.findsReaders = readerConditions{}, true
	trial.findShared(root)
	trial.pushDown(root, nil)
	return trial.readers
}

// visitShared optimizes the result that r reads, unless another reader has done so.
func (o *Optimizer) visitShared(r *logical.Reuse, conditions []*logical.Expr) {
	s := r.Of
	switch {
	case s.Optimized:
	case o.findsReaders:
		o.readers[s] = append(o.readers[s], logical.RewriteAll(conditions, logical.Replacing(r.Columns, s.Columns)))
		if len(o.readers[s]) == 1 {
			o.findShared(s.Rel)
			o.pushInto(s.Rel, nil)
		}
	default:
		o.findShared(s.Rel)
		s.Optimized, s.Rel = true, o.pushInto(s.Rel, o.readers.wanted(s))
	}
}

// wanted returns conditions that the rows of all readers satisfy. Each reads one column, so that it can move on its own.
func (readers readerConditions) wanted(s *logical.SharedResult) (conditions []*logical.Expr) {
	for _, column := range s.Columns {
		var alternatives []*logical.Expr
		for _, reader := range readers[s] {
			own := conditionsOn(column, reader)
			if len(own) == 0 {
				alternatives = nil
				break
			}
			if all := logical.And(own...); !slices.ContainsFunc(alternatives, all.Equal) {
				alternatives = append(alternatives, all)
			}
		}
		if len(alternatives) > 0 {
			conditions = append(conditions, logical.Or(alternatives...))
		}
	}
	return conditions
}
