package aggregate

import (
	"cmp"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/state"
)

// describeCells describes the cells that a checkpoint stores for the most recently added call. The cells of sums and
// counts contain no values from individual rows, so each is described by the zero Column.
func (g *Grouping) describeCells(call expr.Aggregate) []state.Column {
	specs := g.states[g.firstShareable:]
	cells := make([]state.Column, len(emptyColumns(specs)))
	c, result := &cells[0], g.fields[min(len(g.outputs), len(g.fields))-1]
	switch s := specs[0].make().(type) {
	case *minMax, *firstLast:
		*c = state.ColumnOf(result)
	case *bestRow:
		*c = state.ColumnOf(result)
		for i, by := range call.By {
			cells[1+i] = state.Column{Type: by.Value.PlanType(), Nullable: true}
			g.describeOrigin(&cells[1+i], by.Written)
		}
	case *bag:
		c.Type, c.Bag, c.Ordered = call.Arg.PlanType(), true, s.mode == orderedValues
		if call.Distinct && call.Func == "mean" { // It stores the exact values.
			c.Type = call.Value().PlanType()
		}
		if c.Ordered {
			c.Names = []string{result.Name}
		}
	default:
		return cells
	}
	if call.Extended {
		g.describeOrigin(c, call.Written)
	} else {
		g.describeOrigin(c, call.Value())
	}
	return cells
}

// describeOrigin records the input columns from which a cell's value is computed.
func (g *Grouping) describeOrigin(c *state.Column, value *expr.Node) {
	for _, name := range value.Fields() {
		f := g.In(0)[plan.FieldIndex(g.In(0), name)]
		// Only a plain column or a derived string is recorded under the input column's name. A derived string such
		// as lower(email) still identifies the same person, whereas a derived number such as id + 1 would identify
		// someone else.
		c.PII = cmp.Or(c.PII, f.PII)
		if value.Op == expr.OpField || c.Type == "string" {
			c.Names, c.Layout = append(c.Names, name), f.TextLayout()
		}
	}
}
