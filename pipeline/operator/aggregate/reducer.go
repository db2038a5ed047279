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
	x := r.Begin()
	x.Add(n, groups, args)
	return x.Results()
}

// Reduction is like Reduce, for rows that arrive in several batches.
type Reduction struct {
	r     *Reducer
	table *groupTable
	rows  int64
}

// Begin returns a Reduction without groups.
func (r *Reducer) Begin() *Reduction { return &Reduction{r: r, table: r.g.newTable()} }

// Add raises the number of groups to n, and adds rows to them.
func (x *Reduction) Add(n int, groups []int32, args []*vector.Vector) {
	x.table.keys.Keys.Len = n // The groups have no keys.
	x.table.resize()
	if len(groups) > 0 {
		(&argEvaluator{g: x.r.g}).add(x.table, &vector.Batch{Cols: args}, groups, nil, x.rows+1)
	}
	x.rows += int64(len(groups))
}

// Results returns the result of each group.
func (x *Reduction) Results() (*vector.Vector, error) { return x.r.result(x.table, &vector.Vector{}) }

// overDistinct returns the output of a call that has one argument, and that counts each of its values once.
func (g *Grouping) overDistinct(call expr.Aggregate, field *plan.Field) output {
	call.Distinct = false
	r := NewReducer(g.Setup, call, field)
	x := g.argument(r.Args()[0])
	g.args[x].sumColumn = cmp.Or(g.args[x].sumColumn, r.g.args[0].sumColumn)
	set := g.valueBag(x, distinctValues)
	g.readSets = append(g.readSets, set)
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
