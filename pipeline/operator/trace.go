package operator

import (
	"slices"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// Tracer is an Operator that can tell the planner what it does with an input column.
type Tracer interface {
	Trace(input, column int) Trace
}

// Trace lists all uses that a step makes of an input column.
type Trace struct {
	// Outputs lists the output columns that hold the column's value or a part of it.
	Outputs []Copy
	// Exprs lists expressions that may read the column.
	Exprs []*expr.Node
	// Whole is true if the step uses the entire value in some other way, for example as a key.
	Whole bool
}

// Copy is an output column that holds the member of an input value at Path, or the value itself if Path is empty.
type Copy struct {
	Column int
	Path   []string
}

// RowWise is a Tracer that may process the rows of its first input independently.
type RowWise interface {
	Tracer
	// IsRowWise reports whether removing a row from the first input removes only that row's results from the output.
	IsRowWise() bool
}

// KeyFilter is a join that can tell from a file's statistics that rows of its first input have no match.
type KeyFilter interface {
	// NeedsMatch returns the key columns of the first input, or nil if rows without a match appear in the output.
	NeedsMatch() []int
	// MatchesNone reports whether no row within the bounds has a match. It returns false before Seal.
	MatchesNone(*vector.Bounds) bool
}

// IsRowWise implements RowWise.
func (p *Projection) IsRowWise() bool { return true }

// Trace implements Tracer.
func (p *Projection) Trace(_, column int) (t Trace) {
	for to, from := range p.From {
		if from == column {
			t.Outputs = append(t.Outputs, Copy{Column: to})
		}
	}
	return t
}

// Trace implements Tracer.
func (c *Compute) Trace(input, column int) Trace {
	t := c.Projection.Trace(input, column)
	for _, computed := range c.Columns {
		t.Outputs = slices.DeleteFunc(t.Outputs, func(o Copy) bool { return o.Column == computed.Column })
		switch {
		case !slices.Contains(computed.Reads, column):
		case computed.Expr == nil:
			t.Whole = true
		default:
			if field, path := computed.Expr.Selection(); len(path) > 0 && computed.Expr.Kind == field.Kind {
				t.Outputs = append(t.Outputs, Copy{computed.Column, path})
			} else {
				t.Exprs = append(t.Exprs, computed.Expr)
			}
		}
	}
	return t
}

// TraceOrdering implements Tracer for a step that embeds an Ordering and emits its rows unchanged.
func (o *Ordering) TraceOrdering(column int) Trace {
	return Trace{Outputs: []Copy{{Column: column}}, Whole: slices.ContainsFunc(o.Keys, func(k vector.SortKey) bool { return k.Column == column })}
}
