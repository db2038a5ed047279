package eval

import (
	"bytes"
	"math/big"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Each built-in function is implemented once, in package ops, for a single row and with Go types. This file lifts
// those functions to operate on vectors.
//
// The lifting functions are not inlined, because each call site would get its own copy of their closures. That adds
// 700 KB to each engine in the image.

// argument returns a Go value for each row of the batch. Only the values of the selected rows are set.
type argument[T any] func(s *Scope, rows []int32) (*vector.Vector, []T)

//go:noinline
func argumentOf[T any](value Value) argument[T] {
	var values []T
	return func(s *Scope, rows []int32) (*vector.Vector, []T) {
		v := value(s, rows)
		switch any(values).(type) {
		case []int64, []time.Duration:
			for _, i := range rows[:min(len(rows), len(v.Hi))] { // the loop is skipped if the vector has no high words
				if v.Hi[i] != 0 {
					s.Fail(i, ops.ErrOverflow)
				}
			}
			return v, vector.Cast[T](v.N)
		case []uint64, []float64:
			return v, vector.Cast[T](v.N)
		}
		values = vector.Sized(values, v.Len())
		switch to := any(values).(type) {
		case []string:
			for _, i := range rows {
				to[i] = v.String(int(i))
			}
		case []sdk.JSON:
			for _, i := range rows {
				to[i] = sdk.JSON(v.String(int(i)))
			}
		case []bool:
			for _, i := range rows {
				to[i] = v.N[i] != 0
			}
		case []time.Time:
			for _, i := range rows {
				to[i] = v.Time(int(i))
			}
		case []*big.Int:
			for _, i := range rows {
				to[i] = v.Big(new(big.Int), int(i))
			}
		}
		return v, values
	}
}

// literalArg returns the value of an argument that must be a literal.
func literalArg[T any](n *expr.Node) T {
	var v any
	switch n.Role {
	case expr.Pattern:
		v, _ = ops.NewFinder(n.Text) // already validated by the parser
	case expr.Template:
		v = ops.Template(n.Text)
	case expr.Group:
		v = ops.Group(n.Int)
	case expr.Layout:
		v = ops.Layout(n.Text)
	case expr.Zone:
		v, _ = types.Zone(n.Text) // already validated by the parser
	case expr.Unit:
		v = ops.Unit(n.Text)
	}
	return v.(T)
}

// result collects the Go values of the selected rows and converts them to a vector.
type result[T any] struct {
	kind   vector.Kind
	out    vector.Vector
	values []T
	err    error
	size   int // of the strings in values
}

func (r *result[T]) begin(s *Scope) []T {
	r.values, r.size = vector.Sized(r.values, s.batch.Len), 0
	return r.values
}

// check records the error of the last call, if any, for the given row.
func (r *result[T]) check(s *Scope, row int32) {
	if r.err != nil {
		s.Fail(row, r.err)
		r.err = nil
	}
}

// checkText has the batch divided if the results up to a row are long.
func (r *result[T]) checkText(s *Scope, row int32) {
	if text, ok := any(&r.values[row]).(*string); ok {
		r.size += len(*text)
		s.batch.CheckText(r.size)
	}
}

func (r *result[T]) end(s *Scope, rows []int32) *vector.Vector {
	out := &r.out
	out.Reset(r.kind, s.batch.Len)
	clear(out.N)
	switch values := any(r.values).(type) {
	case []string:
		for _, i := range rows {
			out.SetString(int(i), values[i])
		}
		clear(values)
	case []sdk.JSON:
		for _, i := range rows {
			out.SetString(int(i), string(values[i]))
		}
		clear(values)
	case []bool:
		for _, i := range rows {
			out.N[i] = int64(vector.Bit(values[i]))
		}
	case []time.Time:
		for _, i := range rows {
			out.SetTime(int(i), values[i])
		}
	case []uint64:
		for _, i := range rows {
			out.SetUint(int(i), values[i])
		}
	case []*big.Int:
		for _, i := range rows {
			if values[i] != nil && !out.SetBig(int(i), values[i]) {
				s.Fail(i, ops.ErrOverflow)
			}
		}
	default:
		copy(out.N, vector.Cast[int64](r.values))
	}
	return out
}

// nonNullRows returns the subset of rows that are not null. The result may alias buf.
func nonNullRows(buf *[]int32, v *vector.Vector, rows []int32) []int32 {
	if len(v.Null) == 0 {
		return rows
	}
	*buf = v.NonNull(*buf, rows)
	return *buf
}

func passNulls(out, src *vector.Vector) *vector.Vector {
	nulls := vector.Cast[byte](src.Null)
	for i := 0; i < len(nulls); i++ {
		next := bytes.IndexByte(nulls[i:], 1)
		if next < 0 {
			break
		}
		i += next
		out.SetNull(i)
	}
	return out
}

// lift1 lifts a function of one argument. If propagateNulls is set, a null argument yields null without calling f.
//
//go:noinline
func lift1[A, R any](a Value, kind vector.Kind, f func(*error, A) R, propagateNulls bool) Value {
	var buf []int32
	first, r := argumentOf[A](a), &result[R]{kind: kind}
	return func(s *Scope, rows []int32) *vector.Vector {
		v, x := first(s, rows)
		if propagateNulls {
			rows = nonNullRows(&buf, v, rows)
		}
		out := r.begin(s)
		for _, i := range rows {
			out[i] = f(&r.err, x[i])
			r.check(s, i)
			if kind == vector.Text {
				r.checkText(s, i)
			}
		}
		return passNulls(r.end(s, rows), v)
	}
}

//go:noinline
func lift2[A, B, R any](a, b Value, kind vector.Kind, f func(*error, A, B) R) Value {
	first, second, r := argumentOf[A](a), argumentOf[B](b), &result[R]{kind: kind}
	return func(s *Scope, rows []int32) *vector.Vector {
		_, x := first(s, rows)
		_, y := second(s, rows)
		out := r.begin(s)
		for _, i := range rows {
			out[i] = f(&r.err, x[i], y[i])
			r.check(s, i)
		}
		return r.end(s, rows)
	}
}

//go:noinline
func lift3[A, B, C, R any](a, b, c Value, kind vector.Kind, f func(*error, A, B, C) R) Value {
	first, second, third, r := argumentOf[A](a), argumentOf[B](b), argumentOf[C](c), &result[R]{kind: kind}
	return func(s *Scope, rows []int32) *vector.Vector {
		_, x := first(s, rows)
		_, y := second(s, rows)
		_, z := third(s, rows)
		out := r.begin(s)
		for _, i := range rows {
			out[i] = f(&r.err, x[i], y[i], z[i])
			r.check(s, i)
			r.checkText(s, i)
		}
		return r.end(s, rows)
	}
}

// liftOptional lifts a function that can return null. A null first argument also yields null. b is nil if the
// function has only one argument.
//
//go:noinline
func liftOptional[A, B, R any](a, b Value, kind vector.Kind, f func(A, B) (R, bool)) Value {
	var (
		buf      []int32
		nullRows []int32
	)
	first, second, r := argumentOf[A](a), argumentOf[B](b), &result[R]{kind: kind}
	return func(s *Scope, rows []int32) *vector.Vector {
		v, x := first(s, rows)
		rows = nonNullRows(&buf, v, rows)
		var y []B
		if b != nil {
			_, y = second(s, rows)
		}
		out := r.begin(s)
		nullRows = nullRows[:0]
		for _, i := range rows {
			var (
				secondArg B
				ok        bool
			)
			if b != nil {
				secondArg = y[i]
			}
			if out[i], ok = f(x[i], secondArg); !ok {
				nullRows = append(nullRows, i)
			}
		}
		vec := r.end(s, rows)
		for _, i := range nullRows {
			vec.SetNull(int(i))
		}
		return passNulls(vec, v)
	}
}
