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

// A function of expressions is written once, in package ops, for one row and with Go's types. This file calls it for the
// rows of vectors.

// argument returns a Go value for each row of the batch, of which those that count are set.
type argument[T any] func(s *Scope, rows []int32) (*vector.Vector, []T)

func argumentOf[T any](value Value) argument[T] {
	var values []T
	return func(s *Scope, rows []int32) (*vector.Vector, []T) {
		v := value(s, rows)
		switch any(values).(type) {
		case []int64, []time.Duration:
			for _, i := range rows[:min(len(rows), len(v.Hi))] { // none without second words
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

// fixed returns the value of an argument that must stand in the expression itself.
func fixed[T any](n *expr.Node) T {
	var v any
	switch n.Kind {
	case expr.Pattern:
		v = regexp.MustCompile(n.Text)
	case expr.Template:
		v = ops.Template(n.Text)
	case expr.Group:
		v = ops.Group(n.Int)
	case expr.Layout:
		v = ops.Layout(n.Text)
	case expr.Zone:
		v, _ = ops.Zone(n.Text) // the parser has found it
	case expr.Unit:
		v = ops.Unit(n.Text)
	}
	return v.(T)
}

// result collects the Go values of the rows that count, and makes a vector of them.
type result[T any] struct {
	kind   vector.Kind
	out    vector.Vector
	values []T
	err    error
}

func (r *result[T]) begin(s *Scope) []T {
	r.values = vector.Sized(r.values, s.batch.Len)
	return r.values
}

// check gives a row the error of the call that was made for it.
func (r *result[T]) check(s *Scope, row int32) {
	if r.err != nil {
		s.Fail(row, r.err)
		r.err = nil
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

// present returns the rows that are not null. It may use buf.
func present(buf *[2][]int32, v *vector.Vector, rows []int32) []int32 {
	if len(v.Null) == 0 {
		return rows
	}
	buf[0] = selectNulls(buf[0], v, rows)
	buf[1] = vector.Without(buf[1], rows, buf[0])
	return buf[1]
}

func passNulls(out, from *vector.Vector) *vector.Vector {
	for i, null := range from.Null {
		if null {
			out.SetNull(i)
		}
	}
	return out
}

// lift1 calls a function of one value. With nulls, a null gives a null without a call.
func lift1[A, R any](a Value, kind vector.Kind, f func(*error, A) R, nulls bool) Value {
	var buf [2][]int32
	first, r := argumentOf[A](a), &result[R]{kind: kind}
	return func(s *Scope, rows []int32) *vector.Vector {
		v, x := first(s, rows)
		if nulls {
			rows = present(&buf, v, rows)
		}
		out := r.begin(s)
		for _, i := range rows {
			out[i] = f(&r.err, x[i])
			r.check(s, i)
		}
		return passNulls(r.end(s, rows), v)
	}
}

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
		}
		return r.end(s, rows)
	}
}

// liftOptional calls a function whose result can be null, as it is for a null in its first value. b is nil if it has only one.
func liftOptional[A, B, R any](a, b Value, kind vector.Kind, f func(A, B) (R, bool)) Value {
	var (
		buf     [2][]int32
		missing []int32
	)
	first, second, r := argumentOf[A](a), argumentOf[B](b), &result[R]{kind: kind}
	return func(s *Scope, rows []int32) *vector.Vector {
		v, x := first(s, rows)
		rows = present(&buf, v, rows)
		var y []B
		if b != nil {
			_, y = second(s, rows)
		}
		out := r.begin(s)
		missing = missing[:0]
		for _, i := range rows {
			var (
				other B
				ok    bool
			)
			if b != nil {
				other = y[i]
			}
			if out[i], ok = f(x[i], other); !ok {
				missing = append(missing, i)
			}
		}
		made := r.end(s, rows)
		for _, i := range missing {
			made.SetNull(int(i))
		}
		return passNulls(made, v)
	}
}
