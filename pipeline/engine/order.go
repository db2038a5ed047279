package engine

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/all"
)

// isOrderVisible reports whether an output of the run may depend on the order in which a block emits its rows.
func isOrderVisible(b *block) bool {
	return slices.ContainsFunc(slices.Concat(b.out, b.rejected, b.unmatched, b.late), seesOrder)
}

// seesOrder reports whether an output of the run may depend on the order of an edge's rows.
func seesOrder(e *edge) bool {
	b := e.to
	switch {
	case b == nil: // It is in another slice.
		return true
	case b.Kind == plan.KindDiscard || b.Kind == plan.KindDLQ || b.CountsKeys():
		return false
	case b.Kind == plan.KindSink:
		return !b.IsOnlyStaged() || !b.Connector.Staging.IgnoresOrder
	case b.Kind != plan.KindStep:
		return true
	}
	join, isJoin := b.Op.(operator.Matcher)
	switch {
	case isJoin && e.Input == 1:
		return !join.IgnoresRightOrder()
	case isJoin || treatsRowsSeparately(b.Step):
		return isOrderVisible(b)
	}
	return true
}

func treatsRowsSeparately(st *plan.Step) bool {
	def := all.Find(string(st.Kind))
	if def == nil || def.Properties == nil {
		return false
	}
	p := def.Properties(st)
	return (p.CopiesUnread || p.Exprs == operator.ExprsCast) && p.OrderDependence == "" && len(p.OrderedCalls) == 0
}
