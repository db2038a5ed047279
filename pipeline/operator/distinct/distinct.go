// Package distinct implements the distinct step.
package distinct

import (
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/aggregate"
	"github.com/runink/runink/pipeline/operator/changelog"
	"github.com/runink/runink/pipeline/vector"
)

func bind(s *operator.Setup) (operator.Operator, error) {
	names := s.Block.Step.Key
	if len(names) == 0 {
		for _, f := range s.In(0) {
			names = append(names, f.Name)
		}
	}
	keys, err := operator.Columns(s.In(0), names...)
	if err == nil && s.Block.IsIncremental() {
		ranking := changelog.Ranking{Keys: len(keys), Limit: 1}
		for _, column := range keys {
			ranking.Order = append(ranking.Order, vector.SortKey{Column: column})
		}
		return changelog.NewRanked(s, ranking)
	}
	if err == nil && s.Block.Step.Timed != nil {
		return newDistinctWithin(s, keys)
	}
	return aggregate.FirstRows(s, keys), err
}
