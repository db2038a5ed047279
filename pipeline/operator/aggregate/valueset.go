package aggregate

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator/changelog"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// valueSet stores the arguments of a call whose state cannot retract rows. Its rows have the key columns, followed by
// the arguments of the reducer. They are sorted so that an extreme needs only a group's first row.
type valueSet struct {
	*changelog.Rows
	of        *incremental
	call      expr.Aggregate
	reducer   *Reducer
	columns   []int // in the result of argEvaluator.evaluate
	condition int   // the argument that says whether a row counts
	counter   int   // the distinctCount of count_distinct, or -1

	selected vector.Batch
	rows     []int32
}

func isExtreme(call expr.Aggregate) bool {
	return call.Func == "min" || call.Func == "max" || call.PicksRow()
}

// needsValues reports whether a call needs a valueSet.
func needsValues(call expr.Aggregate, appendOnly bool) bool {
	isSum := !call.Distinct && (call.Func == "count" || call.Func == "sum" || call.Func == "mean" || call.IsMoment())
	return !isSum && (!appendOnly || !isExtreme(call))
}

// newValueSet adds a set for a call, and the call's output column.
func (a *incremental) newValueSet(call expr.Aggregate) *valueSet {
	g, keys := a.g, a.groups.Layout
	v := &valueSet{of: a, call: call, reducer: NewReducer(g.Setup, call, &g.fields[len(g.outputs)]), columns: slices.Clone(keys.Key), counter: -1}
	layout := changelog.Layout{Fields: slices.Clone(keys.Fields), Columns: state.ColumnsOf(keys.Fields), Key: keys.Key}
	args := v.reducer.Args()
	for _, n := range args {
		column := state.Column{Type: n.PlanType(), Nullable: true}
		g.describeOrigin(&column, storedValue(n))
		layout.Fields, layout.Columns = append(layout.Fields, plan.Field{Type: column.Type}), append(layout.Columns, column)
		v.columns = append(v.columns, len(keys.Key)+g.argument(n))
	}
	columnOf := func(n *expr.Node) int { return len(keys.Key) + slices.IndexFunc(args, n.Equal) }
	v.condition = columnOf(cmp.Or(call.Rows, args[0]))
	direction := state.Reversed * state.Order(vector.Bit(call.Func == "max" || call.Func == "max_by" || call.Func == "last"))
	for _, by := range call.By {
		layout.By = append(layout.By, changelog.Order{Column: columnOf(by.Value), Order: direction | state.Descending*state.Order(vector.Bit(by.Descending))})
	}
	result := v.results
	switch call.Func {
	case "max":
		layout.By = []changelog.Order{{Column: columnOf(call.Arg), Order: direction}}
	case "count_distinct":
		for _, n := range args {
			layout.By = append(layout.By, changelog.Order{Column: columnOf(n)})
		}
		layout.KeyOnly, v.counter = true, g.state("distinct", func() aggState { return &distinctCount{} })
		result = stateOutput(v.counter)
	}
	layout.Numbered = a.Timed.AppendOnly && slices.Contains(expr.OrderedAggregates, call.Func)
	v.Rows, g.outputs = a.NewRows(layout), append(g.outputs, result)
	return v
}

// storedValue returns an argument without its conversion to float and the condition of where=.
func storedValue(n *expr.Node) *expr.Node {
	switch {
	case n.Op == expr.OpFloat:
		return storedValue(n.Args[0])
	case n.Op == expr.OpIf && n.Args[2].Op == expr.OpNull:
		return storedValue(n.Args[1])
	}
	return n
}

func (v *valueSet) add(evaluated *vector.Batch) {
	v.selected.ResetFrom(evaluated, 0)
	v.selected.Cols, v.rows = evaluated.Columns(v.selected.Cols, v.columns), v.rows[:0]
	condition := v.selected.Cols[v.condition]
	for row := range evaluated.Len {
		if !condition.IsNull(row) && (v.call.Rows == nil || condition.N[row] != 0) {
			v.rows = append(v.rows, int32(row))
		}
	}
	v.Add(&v.selected, v.rows)
}

// results is the output of the call for the groups that are being flushed.
func (v *valueSet) results(_ *groupTable, out *vector.Vector) (*vector.Vector, error) {
	done := 0
	v.rows = v.rows[:0]
	for i, group := range v.of.changed {
		if err := v.load(group.Key, int32(i-done)); err != nil {
			return nil, err
		}
		if !changelog.IsFull(&v.Batch) && i+1 < len(v.of.changed) {
			continue
		}
		results, err := v.reducer.Reduce(i+1-done, v.rows, v.Batch.Cols[len(v.Key):])
		if err != nil {
			return nil, err
		}
		if done == 0 {
			out.Reset(results.Kind, 0)
		}
		out.Append(results, nil)
		v.Unload()
		done, v.rows = i+1, v.rows[:0]
	}
	return out, nil
}

// load loads the rows that determine the result of a group, and appends the group's number to v.rows for each.
func (v *valueSet) load(group []byte, number int32) error {
	for e := range v.of.Tree.Scan(v.KeyOf(group)) {
		for range changelog.Count(e.Value) {
			v.Load(e.Key)
			if v.rows = append(v.rows, number); isExtreme(v.call) {
				return nil
			}
			if err := v.of.CheckFits(&v.Batch); err != nil {
				return err
			}
			if v.call.Distinct {
				break
			}
		}
	}
	return nil
}
