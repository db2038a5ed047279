// Package aggregate implements the aggregate step, and provides hash grouping for other steps.
package aggregate

import (
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

func bind(s *operator.Setup) (operator.Operator, error) {
	keys, err := operator.Columns(s.In(0), s.Block.Step.Key...)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(s.Block.Step.Subtotals, func(level string) bool { return len(level) != len(keys) }) {
		return nil, errs.E(errs.Invalid, "read subtotals", "a level does not have one digit for each key")
	}
	var calls []expr.Aggregate
	for _, e := range s.Block.Step.Exprs {
		call, err := expr.ParseAggregate(e.Expr, s.In(0), s.Plan.Params)
		if err != nil {
			return nil, errs.E(errs.Invalid, "read "+e.Name, "%w", err)
		}
		calls = append(calls, call)
	}
	g := NewGrouping(s, keys)
	if where := s.Block.Step.Where; where != "" {
		if g.unpivoted, err = s.Condition("where", where, s.In(0)); err != nil {
			return nil, err
		}
		operator.MarkReads(g.usedColumns, s.In(0), g.unpivoted)
	}
	if len(s.Block.Step.Formulas) > 0 {
		if err := g.bindFormulas(); err != nil {
			return nil, err
		}
	}
	if s.Block.IsIncremental() {
		return newIncremental(g, calls)
	}
	if g.order, err = operator.SortKeys(g.fields, s.Block.Step.RankBy); err != nil {
		return nil, err
	}
	g.rankNaNFirst()
	var op operator.Operator = g
	if s.Block.Step.Timed != nil {
		if op, err = newTimedAggregate(g, calls); err != nil {
			return nil, err
		}
		calls = nil
	}
	g.callsIgnoreOrder = s.Block.Step.Timed == nil
	for _, call := range calls {
		g.Call(call)
		g.callsIgnoreOrder = g.callsIgnoreOrder && ignoresOrder(call)
	}
	if len(g.outputs) != len(g.fields) {
		return nil, errs.E(errs.Invalid, "read results", "the output schema has %d fields, but the step produces %d", len(g.fields), len(g.outputs))
	}
	if len(s.Block.Step.Subtotals) > 0 {
		op = newSubtotals(g)
	}
	if s.Block.Step.RowIfEmpty {
		g.emptyInputRow = g.emptyInputResults(calls)
	}
	return op, nil
}

func oneInt(x int64) *vector.Vector { return &vector.Vector{Kind: vector.Int, N: []int64{x}} }

// emptyInputResults returns the grand totals of an empty input, with the columns of rowsOf.
func (g *Grouping) emptyInputResults(calls []expr.Aggregate) *vector.Batch {
	rows, st := &vector.Batch{}, g.Block.Step
	for level := range max(len(st.Subtotals), 1) {
		if g.hasLevels && !isGrandTotal(st.Subtotals[level]) {
			continue
		}
		row := &vector.Batch{Len: 1}
		for i := range g.fields {
			row.Cols = append(row.Cols, vector.Zero(&g.fields[i]))
		}
		for i, call := range calls {
			switch v := row.Cols[len(st.Key)+i]; {
			case call.Func == "grouping":
				*v = *oneInt(groupingBits(st, call)[level])
			case call.IsCount():
				*v = *oneInt(0)
			case call.NeverNull():
				v.Reset(vector.Text, 1)
				v.SetString(0, "[]")
			}
		}
		for len(row.Cols) <= len(g.outputs) { // the level and the position
			row.Cols = append(row.Cols, oneInt(int64(level)))
		}
		rows.Append(row, nil)
	}
	return rows
}

// NewGrouping returns a Grouping whose leading output columns are the given key columns of the input.
func NewGrouping(s *operator.Setup, keys []int) *Grouping {
	g := &Grouping{Setup: s, fields: s.Out(), keys: keys, usedColumns: operator.WithColumns(make([]bool, len(s.In(0))), keys...)}
	for i := range keys {
		g.outputs = append(g.outputs, keyOutput(i))
	}
	return g
}

func keyOutput(i int) output {
	return func(t *groupTable, _ *vector.Vector) (*vector.Vector, error) { return t.keys.Keys.Cols[i], nil }
}

// firstRows keeps the first row of each key.
type firstRows struct{ *Grouping }

// FirstRows returns an operator that keeps the first row of each key.
func FirstRows(s *operator.Setup, keys []int) operator.Holder {
	return firstRows{&Grouping{Setup: s, fields: s.Out(), keys: keys}}
}

// UniqueKey implements operator.Unorderer.
func (f firstRows) UniqueKey() []int { return f.keys }

// Use implements operator.Operator.
func (f firstRows) Use(out []bool) [][]bool {
	f.outputs = make([]output, len(out))
	for column, used := range out {
		kind := vector.TypeOf(f.In(0)[column].Type).Kind
		// Keys do not distinguish 0 from -0. To preserve the sign, the value of a float key column is taken from the
		// first row instead of from the key.
		switch keyIndex := slices.Index(f.keys, column); {
		case !used:
		case keyIndex >= 0 && kind != vector.Float:
			f.outputs[column] = keyOutput(keyIndex)
		default:
			f.args = append(f.args, argument{value: func() eval.Value { return eval.Column(column) }})
			f.outputs[column] = stateOutput(f.state("", func() aggState { return &firstLast{kind: kind, keepNulls: true} }, len(f.args)-1))
		}
	}
	return [][]bool{operator.WithColumns(out, f.keys...)}
}
