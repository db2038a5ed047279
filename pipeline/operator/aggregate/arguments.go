package aggregate

import (
	"errors"

	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// arguments evaluates what the states take of each row. One worker uses it.
type arguments struct {
	g         *Grouping
	scope     eval.Scope
	values    []eval.Value
	all, kept vector.Batch
	args      []*vector.Vector
	keys      []int // the numbers of the first columns
}

func (g *Grouping) newArguments() *arguments {
	a := &arguments{g: g, keys: g.keyColumns()}
	for _, x := range g.args {
		a.values = append(a.values, x.value())
	}
	return a
}

// of returns the keys and then the arguments of the rows that it has not rejected, and which rows those are.
func (a *arguments) of(in *vector.Batch, out operator.Output) (*vector.Batch, []int32, error) {
	b, rows, err := a.evaluate(in)
	if err != nil {
		return nil, nil, err
	}
	return b, rows, operator.RejectEach(out, in, a.scope.Errors())
}

// evaluate is like of, but leaves the errors of rows in the scope.
func (a *arguments) evaluate(in *vector.Batch) (*vector.Batch, []int32, error) {
	rows := a.scope.Begin(in)
	a.all.Like(in, 0)
	a.all.Cols = in.Columns(a.all.Cols, a.g.keys)
	for i, value := range a.values {
		a.all.Cols = append(a.all.Cols, value(&a.scope, rows))
		if a.scope.Errors() == nil {
			continue
		}
		for _, row := range rows {
			if sum := a.g.args[i].sum; sum != "" && errors.Is(a.scope.Errors()[row], ops.ErrOverflow) {
				return nil, nil, sumTooLarge(sum)
			}
		}
		rows = a.scope.Good(vector.Rows(in.Len))
	}
	return a.kept.Keep(&a.all, rows, nil), rows, nil
}

// add gives such rows to their groups. The first one has a position in the stream.
func (a *arguments) add(t *table, b *vector.Batch, groups, fresh []int32, position int64) {
	t.resize()
	for _, row := range fresh {
		t.first.N[groups[row]] = position + int64(row)
	}
	for i, s := range t.states {
		a.args = a.args[:0]
		for _, x := range a.g.states[i].args {
			a.args = append(a.args, b.Cols[len(a.g.keys)+x])
		}
		s.add(groups, a.args, position)
	}
}
