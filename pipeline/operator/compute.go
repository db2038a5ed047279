package operator

import (
	"slices"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/vector"
)

// Computed is an output column that a step calculates.
type Computed struct {
	Column int
	Reads  []int      // the input columns it reads
	Expr   *expr.Node // nil if the calculation is not an expression
	// CanFail forces the column to be calculated even if no block reads it, because the calculation determines which
	// rows are rejected.
	CanFail bool
	// Value compiles the calculation for one worker.
	Value func() eval.Value
}

// Compute is an Operator that calculates some output columns and passes the remaining columns through by name. A row
// is rejected if a calculation fails for it.
type Compute struct {
	*Projection
	Columns []Computed // if several calculations fail for a row, the first in this list supplies the error
}

// Use implements Operator.
func (c *Compute) Use(out []bool) [][]bool {
	passThrough, needed := WithColumns(out), c.Columns[:0]
	for _, column := range c.Columns {
		passThrough[column.Column] = false
		if out[column.Column] || column.CanFail {
			needed = append(needed, column)
		}
	}
	c.Columns = needed
	in := c.Reads(passThrough)
	for _, column := range needed {
		in = WithColumns(in, column.Reads...)
	}
	return [][]bool{in}
}

// Copied returns the input column that each used output column is a copy of, or -1.
func (c *Compute) Copied() []int {
	from := slices.Clone(c.From)
	for _, computed := range c.Columns {
		from[computed.Column] = -1
	}
	return from
}

// Worker implements Operator.
func (c *Compute) Worker(int, int) Push {
	var (
		scope            eval.Scope
		result, filtered vector.Batch
		values           []eval.Value
		rows             []int32
	)
	for _, column := range c.Columns {
		values = append(values, column.Value())
	}
	evaluate := func(in *vector.Batch) {
		rows = scope.Begin(in)
		c.Apply(&result, in)
		for i, value := range values {
			result.Cols[c.Columns[i].Column] = value(&scope, rows)
		}
	}
	return func(in *vector.Batch, out Output) error {
		return in.InPieces(evaluate, func(in *vector.Batch) error {
			if err := RejectEach(out, in, scope.Errors()); err != nil {
				return err
			}
			return out.Emit(filtered.Keep(&result, scope.ValidRows(rows), nil))
		})
	}
}
