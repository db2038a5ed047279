package aggregate

import (
	"errors"

	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// argEvaluator evaluates the arguments of the aggregate calls for each row. Each worker has its own.
type argEvaluator struct {
	g                   *Grouping
	scope               eval.Scope
	values              []eval.Value
	evaluated, filtered vector.Batch
	args                []*vector.Vector
	keys                []int // indexes of the key columns, which come first
}

func (g *Grouping) newArgEvaluator() *argEvaluator {
	a := &argEvaluator{g: g, keys: g.keyColumns()}
	for _, x := range g.args {
		a.values = append(a.values, x.value())
	}
	return a
}

// evaluateOrReject evaluates the arguments and rejects the rows that fail. It returns the remaining rows as key
// columns followed by argument columns, and their indexes in the input batch.
func (a *argEvaluator) evaluateOrReject(in *vector.Batch, out operator.Output) (*vector.Batch, []int32, error) {
	b, rows, err := a.evaluate(in)
	if err != nil {
		return nil, nil, err
	}
	return b, rows, operator.RejectEach(out, in, a.scope.Errors())
}

// inPieces is like evaluateOrReject, but divides a batch with long values. It passes each part that has rows left to use.
func (a *argEvaluator) inPieces(in *vector.Batch, out operator.Output, use func(*vector.Batch) error) error {
	var (
		evaluated *vector.Batch
		err       error
	)
	evaluate := func(in *vector.Batch) { evaluated, _, err = a.evaluate(in) }
	return in.InPieces(evaluate, func(in *vector.Batch) error {
		if err != nil {
			return err
		}
		if err := operator.RejectEach(out, in, a.scope.Errors()); err != nil || evaluated.Len == 0 {
			return err
		}
		return use(evaluated)
	})
}

// evaluate is like evaluateOrReject, but leaves row errors in the scope instead of rejecting the rows.
func (a *argEvaluator) evaluate(in *vector.Batch) (*vector.Batch, []int32, error) {
	rows := a.scope.Begin(in)
	a.evaluated.ResetFrom(in, 0)
	a.evaluated.Cols = in.Columns(a.evaluated.Cols, a.g.keys)
	for i, value := range a.values {
		a.evaluated.Cols = append(a.evaluated.Cols, value(&a.scope, rows))
		if a.scope.Errors() == nil {
			continue
		}
		for _, row := range rows {
			if sum := a.g.args[i].sumColumn; sum != "" && errors.Is(a.scope.Errors()[row], ops.ErrOverflow) {
				return nil, nil, sumTooLarge(sum)
			}
		}
		rows = a.scope.ValidRows(vector.Rows(in.Len))
	}
	return a.filtered.Keep(&a.evaluated, rows, nil), rows, nil
}

// add adds evaluated rows to their groups. newGroupRows lists the rows that started a new group, and position is the
// stream position of the first row.
func (a *argEvaluator) add(t *groupTable, b *vector.Batch, groups, newGroupRows []int32, position int64) {
	t.resize()
	for _, row := range newGroupRows {
		t.firstPositions.N[groups[row]] = position + int64(row)
	}
	for i, s := range t.states {
		s.add(groups, a.of(b, i), position)
	}
}

// of returns the arguments of a state among evaluated rows.
func (a *argEvaluator) of(b *vector.Batch, state int) []*vector.Vector {
	a.args = a.args[:0]
	for _, x := range a.g.states[state].args {
		a.args = append(a.args, b.Cols[len(a.g.keys)+x])
	}
	return a.args
}
