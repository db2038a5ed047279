package eval

import (
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/vector"
)

// typedArg is an argument of a function of package registry.
type typedArg struct {
	value   Value
	typ     types.Type
	convert types.Conversion
	vector  *vector.Vector
	lambda  *lambda // if set, the argument has no vector

	isConstant bool
	constant   types.Value // for the current batch, once it is known
}

func (a *typedArg) get(row int) (types.Value, error) {
	if a.lambda != nil {
		return a.lambda.closure(row), nil
	}
	if a.constant != nil {
		return a.constant, nil
	}
	v, err := stored.Get(a.typ, a.vector, row)
	if err != nil {
		return nil, err
	}
	v, err = a.convert(v)
	if err != nil {
		return nil, err
	}
	if a.isConstant {
		a.constant = v
	}
	return v, nil
}

type typedCall struct {
	args []*typedArg
	row  registry.Args
	kind vector.Kind
	out  vector.Vector
}

func (c *Compiler) typedCall(n *expr.Node) Value {
	if n.Kernel.LambdaParams() != nil {
		return c.lambdaCall(n)
	}
	if isVariable(n) && c.defines(n) {
		return Column(int(n.Args[0].Int))
	}
	call := &typedCall{kind: kindOf(n), row: registry.Args{Overload: &n.Kernel.Overload, Values: make([]types.Value, len(n.Args))}}
	for i, arg := range n.Args {
		from := n.Kernel.Args[i]
		call.args = append(call.args, &typedArg{
			value: c.Value(arg, true), typ: from, convert: types.Cast(from, n.Kernel.Params[i]), isConstant: onlyLiterals(arg, maxFoldedDepth),
		})
	}
	if onlyLiterals(n, maxFoldedDepth) && !n.Kernel.Volatile {
		return call.constantValue
	}
	return call.value
}

// constantValue evaluates only the first row, unless that fails.
func (c *typedCall) constantValue(s *Scope, rows []int32) *vector.Vector {
	if len(rows) < 2 {
		return c.value(s, rows)
	}
	first := int(rows[0])
	out := c.value(s, rows[:1])
	if s.hasFailed(rows[0]) || out.IsNull(first) {
		return c.value(s, rows)
	}
	for _, row := range rows[1:] {
		out.N[row] = out.N[first]
		out.SetHigh(int(row), out.High(first))
	}
	return out
}

func (c *typedCall) value(s *Scope, rows []int32) *vector.Vector {
	for _, a := range c.args {
		a.vector = a.value(s, rows)
		a.constant = nil
	}
	c.out.Reset(c.kind, s.batch.Len)
	clear(c.out.N)
	for _, row := range rows {
		if s.hasFailed(row) { // Its arguments are undefined.
			continue
		}
		s.batch.CheckText(len(c.out.Data))
		if err := c.compute(int(row)); err != nil {
			s.Fail(row, err)
		}
	}
	return &c.out
}

func (c *typedCall) compute(row int) error {
	if len(c.out.Data) > vector.MaxText {
		return errLargeResults
	}
	for i, a := range c.args {
		v, err := a.get(row)
		if err != nil {
			return err
		}
		if v == nil && !c.row.TakesNulls {
			c.out.SetNull(row)
			return nil
		}
		c.row.Values[i] = v
	}
	result, err := c.row.Apply(&c.row)
	if err != nil {
		return err
	}
	return stored.Set(c.row.Result, &c.out, row, result)
}

func (s *Scope) hasFailed(row int32) bool { return s.failedRows > 0 && s.errs[row] != nil }
