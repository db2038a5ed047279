package eval

import (
	"math/big"
	"regexp"
	"time"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// call compiles a function. A form for integers of two words is used for the batches that have such integers.
func (c *Compiler) call(n *expr.Node) Value {
	args := make([]Value, len(n.Args))
	for i, a := range n.Args {
		if a.Kind < expr.Pattern {
			args[i] = c.Value(a, n.Nullable && i == 0)
		}
	}
	if n.Form.Wide == nil {
		return lifted(n.Form.Call, calling{n, args, kindOf(n)})
	}
	values, known := make([]*vector.Vector, len(args)), make([]Value, len(args))
	for i := range args {
		known[i] = func(*Scope, []int32) *vector.Vector { return values[i] }
	}
	narrow, wide := lifted(n.Form.Call, calling{n, known, kindOf(n)}), lifted(n.Form.Wide, calling{n, known, kindOf(n)})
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

type calling struct {
	n    *expr.Node
	args []Value
	kind vector.Kind
}

func lifted(f any, c calling) Value {
	for _, try := range []func(any, calling) Value{
		giving[bool], giving[int64], giving[float64], giving[string], giving[time.Time], giving[time.Duration], giving[sdk.JSON], giving[*big.Int],
	} {
		if v := try(f, c); v != nil {
			return v
		}
	}
	panic("the engine has no way to call " + c.n.Name)
}

// giving lifts a function with a result of type R, and returns nil for another. It knows functions by their types: a new
// type in the table of package expr needs a line here, and the test of all examples says so.
func giving[R any](f any, c calling) Value {
	switch f := f.(type) {
	case func(string) R:
		return one(c, f)
	case func(int64) R:
		return one(c, f)
	case func(*big.Int) R:
		return one(c, f)
	case func(float64) R:
		return one(c, f)
	case func(bool) R:
		return one(c, f)
	case func(time.Time) R:
		return one(c, f)
	case func(time.Duration) R:
		return one(c, f)
	case func(sdk.JSON) R:
		return one(c, f)
	case func(*error, string) R:
		return lift1(c.args[0], c.kind, f, false)
	case func(*error, int64) R:
		return lift1(c.args[0], c.kind, f, false)
	case func(*error, float64) R:
		return lift1(c.args[0], c.kind, f, false)
	case func(sdk.JSON, string) R:
		return two(c, f)
	case func(sdk.JSON, int64) R:
		return two(c, f)
	case func(sdk.JSON, float64) R:
		return two(c, f)
	case func(sdk.JSON, bool) R:
		return two(c, f)
	case func(string, string) R:
		return two(c, f)
	case func(string, int64) R:
		return two(c, f)
	case func(int64, int64) R:
		return two(c, f)
	case func(*big.Int, int64) R:
		return two(c, f)
	case func(*big.Int, *big.Int) R:
		return two(c, f)
	case func(float64, float64) R:
		return two(c, f)
	case func(float64, int64) R:
		return two(c, f)
	case func(time.Time, time.Time) R:
		return two(c, f)
	case func(*error, string, int64) R:
		return lift2(c.args[0], c.args[1], c.kind, f)
	case func(*error, *big.Int, int64) R:
		return lift2(c.args[0], c.args[1], c.kind, f)
	case func(*error, float64, int64) R:
		return lift2(c.args[0], c.args[1], c.kind, f)
	case func(time.Time, ops.Layout) R:
		return withFixed(c, f)
	case func(time.Time, *time.Location) R:
		return withFixed(c, f)
	case func(*error, time.Time, int64) R:
		return lift2(c.args[0], c.args[1], c.kind, f)
	case func(time.Time, ops.Unit) R:
		return withFixed(c, f)
	case func(*error, string, ops.Layout) R:
		layout := fixed[ops.Layout](c.n.Args[1])
		return lift1(c.args[0], c.kind, func(e *error, s string) R { return f(e, s, layout) }, false)
	case func(string, string, string) R:
		return three(c, f)
	case func(string, string, int64) R:
		return three(c, f)
	case func(string, int64, int64) R:
		return three(c, f)
	case func(*error, string, int64, string) R:
		return lift3(c.args[0], c.args[1], c.args[2], c.kind, f)
	case func(string, *regexp.Regexp, ops.Template) R:
		template := fixed[ops.Template](c.n.Args[2])
		return withFixed(c, func(s string, re *regexp.Regexp) R { return f(s, re, template) })
	}
	return givingOptional[R](f, c)
}

func givingOptional[R any](f any, c calling) Value {
	switch f := f.(type) {
	case func(sdk.JSON, string) (R, bool):
		return liftOptional(c.args[0], c.args[1], c.kind, f)
	case func(string, int64) (R, bool):
		return liftOptional(c.args[0], c.args[1], c.kind, f)
	case func(string) (R, bool):
		return optional(c, f)
	case func(string, ops.Layout) (R, bool):
		layout := fixed[ops.Layout](c.n.Args[1])
		return optional(c, func(s string) (R, bool) { return f(s, layout) })
	case func(string, *regexp.Regexp) (R, bool):
		re := fixed[*regexp.Regexp](c.n.Args[1])
		return optional(c, func(s string) (R, bool) { return f(s, re) })
	case func(string, *regexp.Regexp, ops.Group) (R, bool):
		re, group := fixed[*regexp.Regexp](c.n.Args[1]), fixed[ops.Group](c.n.Args[2])
		return optional(c, func(s string) (R, bool) { return f(s, re, group) })
	}
	return nil
}

func one[A, R any](c calling, f func(A) R) Value {
	return lift1(c.args[0], c.kind, func(_ *error, a A) R { return f(a) }, false)
}

func withFixed[A, B, R any](c calling, f func(A, B) R) Value {
	b := fixed[B](c.n.Args[1])
	return lift1(c.args[0], c.kind, func(_ *error, a A) R { return f(a, b) }, false)
}

func two[A, B, R any](c calling, f func(A, B) R) Value {
	return lift2(c.args[0], c.args[1], c.kind, func(_ *error, a A, b B) R { return f(a, b) })
}

func three[X, Y, Z, R any](c calling, f func(X, Y, Z) R) Value {
	return lift3(c.args[0], c.args[1], c.args[2], c.kind, func(_ *error, x X, y Y, z Z) R { return f(x, y, z) })
}

func optional[R any](c calling, f func(string) (R, bool)) Value {
	return liftOptional(c.args[0], nil, c.kind, func(s string, _ int64) (R, bool) { return f(s) })
}
