// Package sort is the step sort.
package sort

import "github.com/runink/runink/pipeline/operator"

type sorting struct{ operator.Ordering }

func bind(s *operator.Setup) (operator.Operator, error) {
	keys, err := operator.SortKeys(s.In(0), s.Block.Step.By)
	return &sorting{operator.Ordering{Fields: s.In(0), Keys: keys}}, err
}

// Limit implements operator.Limitable.
func (s *sorting) Limit(n int64) { s.Most = n }
