package operator

import (
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/vector"
)

// Computed is a column of the output that a step calculates.
type Computed struct {
	Column int
	Reads  []int // columns of the input
	// CanFail makes the step calculate the column even if nobody reads it, because it decides which rows are rejected.
	CanFail bool
	// Value compiles the calculation for one worker.
	Value func() eval.Value
}

// Compute is an Operator that passes on the columns of equal name and calculates others. An error rejects the row.
type Compute struct {
	*Projection
	Columns []Computed // in the order in which their errors count
}

// Use implements Operator.
func (c *Compute) Use(out []bool) [][]bool {
	passed, needed := With(out), c.Columns[:0]
	for _, column := range c.Columns {
		passed[column.Column] = false
		if out[column.Column] || column.CanFail {
			needed = append(needed, column)
		}
	}
	c.Columns = needed
	in := c.Reads(passed)
	for _, column := range needed {
		in = With(in, column.Reads...)
	}
	return [][]bool{in}
}

// Worker implements Operator.
func (c *Compute) Worker(int, int) Push {
	var (
		scope      eval.Scope
		made, kept vector.Batch
		values     []eval.Value
	)
	for _, column := range c.Columns {
		values = append(values, column.Value())
	}
	return func(in *vector.Batch, out Output) error {
		rows := scope.Begin(in)
		c.Apply(&made, in)
		for i, value := range values {
			made.Cols[c.Columns[i].Column] = value(&scope, rows)
		}
		if err := RejectEach(out, in, scope.Errors()); err != nil {
			return err
		}
		return out.Emit(kept.Keep(&made, scope.Good(rows), nil))
	}
}
