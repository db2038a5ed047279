package aggregate

import (
	"cmp"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	kept "github.com/runink/runink/pipeline/state"
)

// cellsOf describes what a checkpoint has of the call that was added last. Sums and counts have no value of a row.
func (g *Grouping) cellsOf(call expr.Aggregate) []kept.Column {
	specs := g.states[g.shared:]
	cells := make([]kept.Column, len(empty(specs)))
	c, result := &cells[0], g.Out()[min(len(g.outputs), len(g.Out()))-1]
	switch s := specs[0].make().(type) {
	case *extreme, *pick:
		*c = kept.ColumnOf(result)
	case *bag:
		if c.Type, c.Bag, c.Ordered = call.Arg.PlanType(), true, s.keeps == orderedValues; c.Ordered {
			c.Names = []string{result.Name}
		}
	default:
		return cells
	}
	for _, name := range call.Arg.Fields() {
		f := g.In(0)[plan.FieldIndex(g.In(0), name)]
		// lower(email) still names the person, and id + 1 names another one.
		if c.PII = cmp.Or(c.PII, f.PII); call.Value().Op == expr.OpField || c.Type == "string" {
			c.Names, c.Layout = append(c.Names, name), f.TextLayout()
		}
	}
	return cells
}
