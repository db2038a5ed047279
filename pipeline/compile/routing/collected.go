package routing

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// A condition also excludes rows if it holds where a list of another stream's values lacks the row's value, as
// NOT list_contains(blocked, id) does. The empty list lacks every value, so this file evaluates the condition with it.

// collected returns the sides whose rows a column of b collects in a list, or nil.
func (a absences) collected(b *graph.Block, f plan.Field, in absentRow) (sides []side) {
	i := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == f.Name })
	switch original, isCopy := graph.CopiedColumn(b, f.Name); {
	case isCopy:
		return in.lists[original]
	case i < 0:
	case b.Right != nil:
		return a.lists[graph.Ref{Block: b.Right.Block.Name, Field: b.Step.Exprs[i].Expr}]
	case b.Step.Kind == plan.StepAggregate:
		if call, ok := expr.SplitCall(b.Step.Exprs[i].Expr); ok && call.Name == "list" {
			for _, st := range b.Inputs {
				sides = append(sides, side{b, st.Block})
			}
		}
	case b.Step.Kind == plan.StepDerive && f.Type != "bool":
		if n := a.parse(b.Step.Exprs[i].Expr, in); n != nil && n.Kind == expr.JSON {
			for _, name := range n.Fields() {
				sides = withSides(sides, in.lists[name])
			}
		}
	}
	return sides
}

// sidesThatLackValue returns the sides whose empty list gives a condition, or an operand of its AND or OR, the wanted
// value. Only a condition that also reads another column searches the list.
func (row absentRow) sidesThatLackValue(n *expr.Node, want bool) []side {
	switch {
	case len(row.lists) == 0:
		return nil
	case n.Op == expr.OpNot:
		return row.sidesThatLackValue(n.Args[0], !want)
	case n.Op == expr.OpAnd || n.Op == expr.OpOr:
		return slices.Concat(row.sidesThatLackValue(n.Args[0], want), row.sidesThatLackValue(n.Args[1], want))
	}
	probe, searches := absentRow{fields: row.fields, values: map[string]absentValue{}}, false
	for _, name := range n.Fields() {
		f := row.fields[plan.FieldIndex(row.fields, name)]
		f.Nullable = false
		v := absentValue{vector.Zero(&f), row.lists[name]}
		if v.sides != nil {
			v.value.SetValue(0, "[]")
		}
		searches = searches || v.sides == nil
		probe.values[name] = v
	}
	if v := probe.evaluate(n); searches && v.value != nil && !v.value.IsNull(0) && (v.value.N[0] != 0) == want {
		return v.sides
	}
	return nil
}
