package registry

import (
	"errors"

	"github.com/runink/runink/internal/types"
)

// A lambda is stored as a closed expression: it reads no columns, but only numbered variables. A function with a lambda
// takes the lambda, a list, and the values that the lambda captures. Those are its first variables, and its parameters follow.
const (
	Lambda    = "$lambda"    // marks its argument as the body of a lambda
	Variable  = "$variable"  // its argument is the number of the variable
	Transform = "$transform" // the parameters are the element and its index
	Reduce    = "$reduce"    // the parameters are the result so far, the element and its index
)

// Closure is the value of a lambda. It takes a column for each parameter, and returns a result for each of their rows.
type Closure func(params ...[]types.Value) ([]types.Value, error)

// LambdaParams returns the types of the parameters of a call's lambda, or nil if it has none.
func (c *Call) LambdaParams() []types.Type {
	switch c.Name {
	case Transform:
		return []types.Type{c.Params[1].Element(), types.Int64}
	case Reduce:
		return []types.Type{c.Result, c.Result, types.Int64}
	}
	return nil
}

func addLambdas(t table) {
	t.add(Lambda, takes(anyValue).inlines(given, "{0}"))
	t.add(Variable, takes(types.Int64).infallible().returns(given, func(*Args) (types.Value, error) {
		return nil, errors.New("the stored expression has an undefined variable")
	}))
	t.add(Transform, takes(anyU, types.List(anyT), anyValue).orMore().returns(types.List(anyU), transform))
	t.add(Reduce, takes(anyT, types.List(anyT), anyValue).orMore().returns(anyT, reduce))
}

func transform(a *Args) (types.Value, error) {
	indexes := make([]types.Value, len(a.list(1)))
	for i := range indexes {
		indexes[i] = int64(i + 1)
	}
	return a.Values[0].(Closure)(a.list(1), indexes)
}

func reduce(a *Args) (_ types.Value, err error) {
	list := a.list(1)
	if len(list) == 0 {
		return nil, errors.New("list_reduce needs an initial value for an empty list")
	}
	result := list[:1]
	for i := 1; i < len(list); i++ {
		result, err = a.Values[0].(Closure)(result, list[i:i+1], []types.Value{int64(i + 1)})
		if err != nil {
			return nil, err
		}
	}
	return result[0], nil
}
