package eval

import (
	"math/big"
	"time"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// call compiles a function call. If the form has a Wide implementation, Wide is used for batches that contain
// two-word integers.
func (c *Compiler) call(n *expr.Node) Value {
	if n.IsSQLCall() {
		return c.sqlCall(n)
	}
	if to, ok := cases[n.Name]; ok {
		return changeCase(c.Value(n.Args[0], false), &ops.Case{To: to})
	}
	args := make([]Value, len(n.Args))
	for i, a := range n.Args {
		if a.Role == "" {
			args[i] = c.Value(a, n.Nullable && i == 0)
		}
	}
	return guardInfinity(n, args, func(args []Value) Value { return liftForm(n, args) })
}

func liftForm(n *expr.Node, args []Value) Value {
	if n.Form.ByDay {
		return liftByDay(args[0], n.Form.Call.(func(time.Time) int64))
	}
	if n.Form.Wide == nil {
		return liftFunc(n.Form.Call, callSite{n, args, kindOf(n)})
	}
	values, evaluated := make([]*vector.Vector, len(args)), make([]Value, len(args))
	for i := range args {
		evaluated[i] = func(*Scope, []int32) *vector.Vector { return values[i] }
	}
	narrow, wide := liftFunc(n.Form.Call, callSite{n, evaluated, kindOf(n)}), liftFunc(n.Form.Wide, callSite{n, evaluated, kindOf(n)})
	return func(s *Scope, rows []int32) *vector.Vector {
		form := narrow
		for i, a := range args {
			if values[i] = a(s, rows); len(values[i].Hi) > 0 {
				form = wide
			}
		}
		return form(s, rows)
	}
}

type callSite struct {
	n    *expr.Node
	args []Value
	kind vector.Kind
}

func liftFunc(f any, c callSite) Value {
	for _, try := range []func(any, callSite) Value{
		liftReturning[bool], liftReturning[int64], liftReturning[float64], liftReturning[string], liftReturning[time.Time], liftReturning[time.Duration], liftReturning[sdk.JSON], liftReturning[*big.Int],
	} {
		if v := try(f, c); v != nil {
			return v
		}
	}
	panic("unsupported signature for function " + c.n.Name)
}

// liftReturning lifts a function with result type R, and returns nil for any other function. It dispatches on the Go
// function type, so a new signature in the function table of package expr needs a case here. The test that runs all
// examples fails if the case is missing.
func liftReturning[R any](f any, c callSite) Value {
	switch f := f.(type) {
	case func(string) R:
		return liftUnary(c, f)
	case func(int64) R:
		return liftUnary(c, f)
	case func(*big.Int) R:
		return liftUnary(c, f)
	case func(float64) R:
		return liftUnary(c, f)
	case func(bool) R:
		return liftUnary(c, f)
	case func(time.Time) R:
		return liftUnary(c, f)
	case func(time.Duration) R:
		return liftUnary(c, f)
	case func(sdk.JSON) R:
		return liftUnary(c, f)
	case func(*error, string) R:
		return lift1(c.args[0], c.kind, f, false)
	case func(*error, int64) R:
		return lift1(c.args[0], c.kind, f, false)
	case func(*error, float64) R:
		return lift1(c.args[0], c.kind, f, false)
	case func(sdk.JSON, string) R:
		return liftBinary(c, f)
	case func(sdk.JSON, int64) R:
		return liftBinary(c, f)
	case func(sdk.JSON, float64) R:
		return liftBinary(c, f)
	case func(sdk.JSON, bool) R:
		return liftBinary(c, f)
	case func(string, string) R:
		return liftBinary(c, f)
	case func(string, int64) R:
		return liftBinary(c, f)
	case func(int64, int64) R:
		return liftBinary(c, f)
	case func(*big.Int, int64) R:
		return liftBinary(c, f)
	case func(*big.Int, *big.Int) R:
		return liftBinary(c, f)
	case func(float64, float64) R:
		return liftBinary(c, f)
	case func(float64, int64) R:
		return liftBinary(c, f)
	case func(time.Time, time.Time) R:
		return liftBinary(c, f)
	case func(*error, string, int64) R:
		return lift2(c.args[0], c.args[1], c.kind, f)
	case func(*error, int64, int64) R:
		return lift2(c.args[0], c.args[1], c.kind, f)
	case func(*error, *big.Int, int64) R:
		return lift2(c.args[0], c.args[1], c.kind, f)
	case func(*error, float64, int64) R:
		return lift2(c.args[0], c.args[1], c.kind, f)
	case func(time.Time, ops.Layout) R:
		return liftWithLiteral(c, f)
	case func(time.Time, *time.Location) R:
		return liftWithLiteral(c, f)
	case func(*error, time.Time, int64) R:
		return lift2(c.args[0], c.args[1], c.kind, f)
	case func(time.Time, ops.Unit) R:
		return liftWithLiteral(c, f)
	case func(*error, string, ops.Layout) R:
		layout := literalArg[ops.Layout](c.n.Args[1])
		return lift1(c.args[0], c.kind, func(e *error, s string) R { return f(e, s, layout) }, false)
	case func(*error, string, string, string) R:
		return lift3(c.args[0], c.args[1], c.args[2], c.kind, f)
	case func(string, string, int64) R:
		return liftTernary(c, f)
	case func(string, int64, int64) R:
		return liftTernary(c, f)
	case func(*error, string, int64, string) R:
		return lift3(c.args[0], c.args[1], c.args[2], c.kind, f)
	case func(*error, string, *ops.Finder, ops.Template) R:
		re, template := literalArg[*ops.Finder](c.n.Args[1]), literalArg[ops.Template](c.n.Args[2])
		return lift1(c.args[0], c.kind, func(e *error, s string) R { return f(e, s, re, template) }, false)
	}
	return liftReturningOptional[R](f, c)
}

func liftReturningOptional[R any](f any, c callSite) Value {
	switch f := f.(type) {
	case func(sdk.JSON, string) (R, bool):
		return liftOptional(c.args[0], c.args[1], c.kind, f)
	case func(string, int64) (R, bool):
		return liftOptional(c.args[0], c.args[1], c.kind, f)
	case func(string) (R, bool):
		return liftUnaryOptional(c, f)
	case func(string, ops.Layout) (R, bool):
		layout := literalArg[ops.Layout](c.n.Args[1])
		return liftUnaryOptional(c, func(s string) (R, bool) { return f(s, layout) })
	case func(string, *ops.Finder) (R, bool):
		re := literalArg[*ops.Finder](c.n.Args[1])
		return liftUnaryOptional(c, func(s string) (R, bool) { return f(s, re) })
	case func(string, *ops.Finder, ops.Group) (R, bool):
		re, group := literalArg[*ops.Finder](c.n.Args[1]), literalArg[ops.Group](c.n.Args[2])
		return liftUnaryOptional(c, func(s string) (R, bool) { return f(s, re, group) })
	}
	return nil
}

func liftUnary[A, R any](c callSite, f func(A) R) Value {
	return lift1(c.args[0], c.kind, func(_ *error, a A) R { return f(a) }, false)
}

func liftWithLiteral[A, B, R any](c callSite, f func(A, B) R) Value {
	b := literalArg[B](c.n.Args[1])
	return lift1(c.args[0], c.kind, func(_ *error, a A) R { return f(a, b) }, false)
}

func liftBinary[A, B, R any](c callSite, f func(A, B) R) Value {
	return lift2(c.args[0], c.args[1], c.kind, func(_ *error, a A, b B) R { return f(a, b) })
}

func liftTernary[X, Y, Z, R any](c callSite, f func(X, Y, Z) R) Value {
	return lift3(c.args[0], c.args[1], c.args[2], c.kind, func(_ *error, x X, y Y, z Z) R { return f(x, y, z) })
}

func liftUnaryOptional[R any](c callSite, f func(string) (R, bool)) Value {
	return liftOptional(c.args[0], nil, c.kind, func(s string, _ int64) (R, bool) { return f(s) })
}
