// Package sort implements the sort step.
package sort

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

type sortStep struct{ operator.Ordering }

func bind(s *operator.Setup) (operator.Operator, error) {
	keys, err := operator.SortKeys(s.In(0), s.Block.Step.By)
	presorted := slices.ContainsFunc(s.Plan.Edges, func(e plan.Edge) bool { return e.Partial && e.To == s.Block.Name })
	return &sortStep{operator.Ordering{Fields: s.In(0), Keys: keys, Presorted: presorted}}, err
}

// Limit implements operator.Limitable.
func (s *sortStep) Limit(n int64) { s.MaxRows = n }

// UsesOrder implements operator.OrderUser. The order of the input decides only among ties.
func (s *sortStep) UsesOrder(_ int, isUnique func([]int) bool) operator.OrderUse {
	var columns []int
	for _, k := range s.Keys {
		columns = append(columns, k.Column)
	}
	switch {
	case s.Presorted:
		return operator.OrderChangesValues
	case isUnique(columns):
		return operator.OrderChangesNothing
	case s.MaxRows > 0:
		return operator.OrderChangesValues
	}
	return operator.OrderChangesOrder
}

// Defers implements operator.Deferrer.
func (s *sortStep) Defers(int) bool { return s.MaxRows > 0 }

// Trace implements operator.Tracer.
func (s *sortStep) Trace(_, column int) operator.Trace { return s.TraceOrdering(column) }
