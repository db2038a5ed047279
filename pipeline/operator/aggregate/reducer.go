package aggregate

import (
	"cmp"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// Reducer computes one call over rows that its user has assigned to groups. It is safe for concurrent use.
type Reducer struct {
	g      *Grouping
	result output
}

// NewReducer returns a Reducer for a call over the step's input. field describes the result.
func NewReducer(s *operator.Setup, call expr.Aggregate, field *plan.Field) *Reducer {
	g := NewGrouping(s, nil)
	return &Reducer{g, g.output(call, field)}
}

// Args returns the expressions whose values Reduce needs.
func (r *Reducer) Args() (nodes []*expr.Node) {
	for _, a := range r.g.args {
		nodes = append(nodes, a.node)
	}
	return nodes
}

// Reduce returns the results of n groups. Row i of args belongs to groups[i].
func (r *Reducer) Reduce(n int, groups []int32, args []*vector.Vector) (*vector.Vector, error) {
	t := r.g.newTable()
	t.keys.Keys.Len = n // The groups have no keys.
	t.resize()
	if len(groups) > 0 {
		(&argEvaluator{g: r.g}).add(t, &vector.Batch{Cols: args}, groups, nil, 1)
	}
	return r.result(t, &vector.Vector{})
}

// overDistinct returns the output of a call that has one argument, and that counts each of its values once.
func (g *Grouping) overDistinct(call expr.Aggregate, field *plan.Field) output {
	call.Distinct = false
	r := NewReducer(g.Setup, call, field)
	x := g.argument(r.Args()[0])
	g.args[x].sumColumn = cmp.Or(g.args[x].sumColumn, r.g.args[0].sumColumn)
	set := g.valueBag(x, distinctValues)
	return func(t *groupTable, _ *vector.Vector) (*vector.Vector, error) {
		pairs := &bagOf(t.states[set]).set.Keys
		if pairs.Len == 0 {
			return r.Reduce(t.keys.Len(), nil, nil)
		}
		groups := make([]int32, pairs.Len)
		for i, group := range pairs.Cols[groupColumn].N {
			groups[i] = int32(group)
		}
		return r.Reduce(t.keys.Len(), groups, pairs.Cols[valueColumn:])
	}
}
