package eval

import (
	"cmp"
	"errors"
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/vector"
)

// lambdaBatch is the number of elements that a lambda computes between two checks of the size of its results.
const lambdaBatch = 256

var errLargeResults = errors.New("the results are too large for one batch of rows")

// lambda evaluates its body on a batch of its own, which has a row for each element and a column for each variable.
type lambda struct {
	body     Value
	result   types.Type
	params   []types.Type
	captures []Value

	captured []*vector.Vector // for the batch of the caller
	batch    vector.Batch
	scope    Scope
}

func isVariable(n *expr.Node) bool { return n.Kernel != nil && n.Kernel.Name == registry.Variable }

func (c *Compiler) defines(variable *expr.Node) bool {
	i := variable.Args[0].Int
	return i >= 0 && i < int64(len(c.variables)) && c.variables[i] == kindOf(variable)
}

func (c *Compiler) lambdaCall(n *expr.Node) Value {
	kernel := n.Kernel
	l := &lambda{result: kernel.Params[0], params: kernel.LambdaParams()}
	inner := &Compiler{Param: c.Param}
	for _, arg := range n.Args[2:] {
		l.captures = append(l.captures, c.Value(arg, true))
		inner.variables = append(inner.variables, kindOf(arg))
	}
	for _, t := range l.params {
		inner.variables = append(inner.variables, kindOf(&expr.Node{Kind: expr.KindFor(t)}))
	}
	for _, kind := range inner.variables {
		l.batch.Cols = append(l.batch.Cols, &vector.Vector{Kind: kind})
	}
	l.body = inner.Value(n.Args[0], true)
	list := &typedArg{value: c.Value(n.Args[1], true), typ: kernel.Args[1], convert: types.Cast(kernel.Args[1], kernel.Params[1])}
	call := &typedCall{
		args: []*typedArg{{value: l.capture, lambda: l}, list},
		row:  registry.Args{Overload: &kernel.Overload, Values: make([]types.Value, 2)},
		kind: kindOf(n),
	}
	return call.value
}

func (l *lambda) capture(s *Scope, rows []int32) *vector.Vector {
	l.captured = l.captured[:0]
	for _, value := range l.captures {
		l.captured = append(l.captured, value(s, rows))
	}
	return nil
}

// closure returns the lambda with the captured values of a row.
func (l *lambda) closure(row int) registry.Closure {
	return func(params ...[]types.Value) (_ []types.Value, err error) {
		var all vector.Vector // It is not reused, because the results refer to its texts.
		results := make([]types.Value, len(params[0]))
		for from := 0; from < len(results); from += lambdaBatch {
			if err := l.load(row, params, from); err != nil {
				return nil, err
			}
			rows := l.scope.Begin(&l.batch)
			out := l.body(&l.scope, rows)
			if err := cmp.Or(l.scope.Errors()...); err != nil {
				return nil, err
			}
			if out.Kind == vector.Text && len(all.Data)+out.TextSize(rows) > vector.MaxText/8 { // JSON's escapes have up to 6 bytes.
				return nil, errLargeResults
			}
			all.Append(out, rows)
		}
		for i := range results {
			results[i], err = stored.Get(l.result, &all, i)
			if err != nil {
				return nil, err
			}
		}
		return results, nil
	}
}

// load fills the batch with the parameters from an index on.
func (l *lambda) load(row int, params [][]types.Value, from int) error {
	n := min(len(params[0])-from, lambdaBatch)
	l.batch.Len = n
	for i, v := range l.captured {
		l.batch.Cols[i].Pick(v, slices.Repeat([]int32{int32(row)}, n))
	}
	for i, column := range l.batch.Cols[len(l.captured):] {
		column.Reset(column.Kind, n)
		clear(column.N)
		for k, v := range params[i][from : from+n] {
			if err := stored.Set(l.params[i], column, k, v); err != nil {
				return err
			}
		}
	}
	return nil
}
