// Package eval evaluates expressions one column at a time.
//
// Each subexpression receives the selected rows as an ascending list of indexes, so `and`, `or`, `?:` and `??` can
// skip the rows that they do not need. If a row causes several errors, only the first is recorded. A result's values
// are undefined for rows that are not selected or that have failed.
package eval

import (
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
)

// Scope holds the batch that is being evaluated and the errors of its rows.
type Scope struct {
	batch      *vector.Batch
	loaded     vector.Batch // the deferred columns that have been loaded
	errs       []error
	failedRows int
	validRows  []int32
	tested     []*testedCall
}

// Begin starts evaluating a new batch and returns the indexes of all its rows.
func (s *Scope) Begin(b *vector.Batch) []int32 {
	if s.failedRows > 0 {
		clear(s.errs)
	}
	s.batch, s.failedRows, s.tested = b, 0, s.tested[:0]
	s.loaded.Reset(len(b.Cols), b.Len)
	return vector.Rows(b.Len)
}

// Fail records an error for a row, unless the row already has one.
func (s *Scope) Fail(row int32, err error) {
	if s.failedRows == 0 {
		s.errs = vector.Sized(s.errs, s.batch.Len)
	}
	if s.errs[row] == nil {
		s.errs[row] = err
		s.failedRows++
	}
}

// Errors returns the error of each row, or nil if no row has failed.
func (s *Scope) Errors() []error {
	if s.failedRows == 0 {
		return nil
	}
	return s.errs
}

// ValidRows returns the subset of rows that have no error. The result is valid until the next call.
func (s *Scope) ValidRows(rows []int32) []int32 {
	if s.failedRows == 0 {
		return rows
	}
	s.validRows = vector.Sized(s.validRows, len(rows)+1)[:0]
	for _, i := range rows {
		if s.errs[i] == nil {
			s.validRows = append(s.validRows, i)
		}
	}
	return s.validRows
}

// Value evaluates an expression for the selected rows, and returns a vector as long as the batch. It is not safe for
// concurrent use, and its result is valid until the next call.
type Value func(s *Scope, rows []int32) *vector.Vector

// Test returns the subset of rows for which a condition is true. It has the same restrictions as Value.
type Test func(s *Scope, rows []int32) []int32

// Compiler compiles expressions to Values and Tests for batches of one schema.
type Compiler struct {
	Fields []plan.Field
	// Param returns the value of a run parameter.
	Param func(name string) any

	shared           []*sharedValue // of the enclosing expr.SQLLet
	variables        []vector.Kind  // of the enclosing lambda
	inDictionaryTest bool           // the current test is nested in a test that testByDictionary already wraps
	isInText         bool           // the current value is an operand of a text
}

func kindOf(n *expr.Node) vector.Kind {
	switch n.Kind {
	case expr.Float:
		return vector.Float
	case expr.Time:
		return vector.Time
	case expr.String, expr.JSON:
		return vector.Text
	}
	return vector.Int
}

// Value compiles an expression. Unless allowNull is set, a null result is a row error.
func (c *Compiler) Value(n *expr.Node, allowNull bool) Value {
	var value Value
	if constant := c.constant(n); constant != nil {
		value = broadcast(constant)
	} else {
		value = c.value(n, allowNull && n.Nullable)
	}
	if c.isInText && kindOf(n) == vector.Text {
		return checkText(value)
	}
	return value
}

// checkText has a batch divided before a function copies an argument's long values.
func checkText(value Value) Value {
	return func(s *Scope, rows []int32) *vector.Vector {
		v := value(s, rows)
		if len(rows) > 0 {
			s.batch.CheckText(v.TextSize(rows))
		}
		return v
	}
}

func (c *Compiler) value(n *expr.Node, allowNull bool) Value {
	defer func(outer bool) { c.isInText = outer }(c.isInText)
	c.isInText = kindOf(n) == vector.Text
	switch n.Op {
	case expr.OpField:
		return rejectNulls(Column(c.field(n)), allowNull || !n.Nullable, n.Name)
	case expr.OpRef:
		return rejectNulls(c.shared[n.Int].value, allowNull || !n.Nullable, "the value")
	case expr.OpNull:
		null := &vector.Vector{Kind: kindOf(n), N: []int64{0}, Null: []bool{true}}
		return rejectNulls(broadcast(null), allowNull, "the value")
	case expr.OpIf:
		if otherwise := n.Args[2]; kindOf(n) != vector.Text && (otherwise.Op == expr.OpConst || otherwise.Op == expr.OpNull && allowNull) {
			return chooseOrConstant(c.Test(n.Args[0]), c.Value(n.Args[1], allowNull), c.Value(otherwise, allowNull))
		}
		return choose(kindOf(n), c.Test(n.Args[0]), c.Value(n.Args[1], allowNull), c.Value(n.Args[2], allowNull))
	case expr.OpElse:
		return orElse(kindOf(n), c.Value(n.Args[0], true), c.Value(n.Args[1], allowNull))
	case expr.OpCall:
		return rejectNulls(reuseCall(n, c.memberCall(n, c.call(n))), allowNull || !n.Nullable, n.Subject())
	case expr.OpFloat:
		return roundedFloat(c.Value(n.Args[0], allowNull), n)
	case expr.OpScale:
		return c.scale(n, allowNull)
	}
	if n.Kind == expr.Bool {
		return boolColumn(c.Test(n))
	}
	return c.arithmetic(n)
}

// constant evaluates an expression that reads no fields and does not fail, and returns its value as a one-row
// vector. It returns nil for other expressions.
func (c *Compiler) constant(n *expr.Node) *vector.Vector {
	result := &vector.Vector{Kind: kindOf(n), N: []int64{0}}
	switch {
	case n.Op == expr.OpParam:
		result.SetValue(0, c.Param(n.Name))
	case n.Op == expr.OpConst:
		result.SetValue(0, literal(n))
	case n.Nullable || !onlyLiterals(n, maxFoldedDepth):
		return nil
	default:
		s := &Scope{}
		if result = c.value(n, false)(s, s.Begin(&vector.Batch{Len: 1})); s.failedRows > 0 {
			return nil
		}
	}
	return result
}

// maxFoldedDepth limits the levels of operations in a constant, which keeps the compilation of long expressions linear.
const maxFoldedDepth = 5

// onlyLiterals reports whether n is computed from literals and parameters, in at most depth levels.
func onlyLiterals(n *expr.Node, depth int) bool {
	if len(n.Args) == 0 || depth == 0 || isVariable(n) {
		return n.Op == expr.OpConst || n.Op == expr.OpParam
	}
	return !slices.ContainsFunc(n.Args, func(a *expr.Node) bool { return !onlyLiterals(a, depth-1) })
}

func literal(n *expr.Node) any {
	switch n.Kind {
	case expr.Bool:
		return n.Bool
	case expr.Float:
		return n.Float
	case expr.String, expr.JSON:
		return n.Text
	case expr.Time:
		return n.Time
	case expr.Duration:
		return time.Duration(n.Int)
	}
	return n.Int
}

func broadcast(src *vector.Vector) Value {
	var all, view vector.Vector
	return func(s *Scope, _ []int32) *vector.Vector {
		if all.Len() < s.batch.Len || all.Len() == 0 {
			all.Repeat(src, s.batch.Len)
		}
		view.Slice(&all, 0, s.batch.Len)
		return &view
	}
}

// rejectNulls turns a null into a row error, unless allowed is set.
func rejectNulls(value Value, allowed bool, name string) Value {
	if allowed {
		return value
	}
	var (
		err  error
		view vector.Vector
	)
	return func(s *Scope, rows []int32) *vector.Vector {
		v := value(s, rows)
		if len(v.Null) == 0 {
			return v
		}
		for _, i := range rows {
			if !v.Null[i] {
				continue
			}
			if err == nil {
				err = fmt.Errorf("%s is %w", name, ops.ErrNull)
			}
			s.Fail(i, err)
		}
		view = vector.Vector{Kind: v.Kind, N: v.N, Hi: v.Hi, Data: v.Data}
		return &view
	}
}

// Fit fails each row whose value does not fit in the column type typ.
func Fit(value Value, n *expr.Node, typ string) Value {
	t := vector.TypeOf(typ)
	switch _, decimal := plan.Scale(typ); {
	case t.Kind == vector.Float && n.Kind == expr.Int:
		return toFloat(value, 0)
	case t.Kind == vector.Float && t.Width == 4:
		return lift1(value, vector.Float, func(_ *error, f float64) float64 { return float64(float32(f)) }, true)
	case t.Kind != vector.Int || n.Kind == expr.Bool:
		return value
	case t.Wide:
		return checkBounds(value, decimalBounds(plan.WideDigits), ops.ErrWideDigits)
	case decimal:
		return checkBounds(value, decimalBounds(plan.MaxDigits), ops.ErrDigits)
	}
	return checkBounds(value, integerBounds(t), ops.ErrOverflow)
}

// Fits reports whether all integers or decimals in v fit in the type typ.
func Fits(v *vector.Vector, typ string) bool {
	s := &Scope{}
	Fit(Column(0), &expr.Node{Kind: expr.Decimal}, typ)(s, s.Begin(&vector.Batch{Cols: []*vector.Vector{v}, Len: v.Len()}))
	return s.failedRows == 0
}
