package eval

import (
	"cmp"
	"math"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/pipeline/vector/kernel"
)

// The loops in this file are branchless: they write every row to the result and advance the length only if the row
// matches. If a condition holds for about half of the rows, a branch would often be mispredicted, and the loop would
// take five times as long.

// Test compiles a condition.
func (c *Compiler) Test(n *expr.Node) Test {
	name := c.dictionaryField(n)
	if name == "" {
		return c.test(n)
	}
	inner := Compiler{Fields: c.Fields, Param: c.Param, inDictionaryTest: true}
	return testByDictionary(plan.FieldIndex(c.Fields, name), inner.test(n))
}

// dictionaryField returns the column whose dictionary can answer a condition, or "".
func (c *Compiler) dictionaryField(n *expr.Node) string {
	if c.inDictionaryTest {
		return ""
	}
	if name, ok := onlyField(n, ""); ok {
		return name
	}
	return ""
}

func (c *Compiler) test(n *expr.Node) Test {
	var out []int32
	switch n.Op {
	case expr.OpNot:
		if operand := n.Args[0]; operand.Op == expr.OpIsNull && operand.Args[0].Op == expr.OpField && kindOf(operand.Args[0]) != vector.Text {
			return notNull(c.Value(operand.Args[0], true))
		}
		a := c.Test(n.Args[0])
		return func(s *Scope, rows []int32) []int32 {
			trueRows := a(s, rows)
			switch len(trueRows) {
			case 0:
				return rows
			case len(rows):
				return rows[:0]
			}
			out = vector.Without(out, rows, trueRows)
			return out
		}
	case expr.OpAnd:
		a, b := c.Test(n.Args[0]), c.Test(n.Args[1])
		return func(s *Scope, rows []int32) []int32 {
			if rows = a(s, rows); len(rows) == 0 {
				return rows
			}
			return b(s, rows)
		}
	case expr.OpOr:
		return anyOf(c.appendAlternatives(nil, n))
	case expr.OpIn:
		return c.in(n)
	case expr.OpIsNull:
		a := c.Value(n.Args[0], true)
		if n.Args[0].Op == expr.OpCall {
			a = rememberCall(n.Args[0], a)
		}
		return c.memberIsNull(n.Args[0], func(s *Scope, rows []int32) []int32 {
			v := a(s, rows)
			if len(v.Null) == 0 {
				return rows[:0]
			}
			out = selectNulls(out, v, rows)
			return out
		})
	case expr.OpEq, expr.OpNe, expr.OpLt, expr.OpLe, expr.OpGt, expr.OpGe:
		if n.OrdersNaN && n.Args[0].Kind == expr.Float {
			return compareWithNaN(outcomes[n.Op], c.Value(n.Args[0], false), c.Value(n.Args[1], false))
		}
		return c.compare(n.Op, c.Value(n.Args[0], false), n.Args[1])
	}
	if t := c.textTest(n); t != nil {
		return t
	}
	a := c.Value(n, false)
	return func(s *Scope, rows []int32) []int32 {
		out = selectRange(out, a(s, rows).N, rows, 1, 1)
		return out
	}
}

// appendAlternatives compiles the operands of a chain of ors, because each level of anyOf takes a pass over the rows. A part
// that reads only one column stays whole, so that a dictionary answers it.
func (c *Compiler) appendAlternatives(tests []Test, or *expr.Node) []Test {
	for _, operand := range or.Args {
		if operand.Op == expr.OpOr && c.dictionaryField(operand) == "" {
			tests = c.appendAlternatives(tests, operand)
		} else {
			tests = append(tests, c.Test(operand))
		}
	}
	return tests
}

// notNull guards each comparison of a nullable column, so it takes one pass instead of the two of a negation.
func notNull(value Value) Test {
	var out []int32
	return func(s *Scope, rows []int32) []int32 { return nonNullRows(&out, value(s, rows), rows) }
}

// anyOf returns the disjunction of tests. Each test sees only the rows that the earlier tests did not match.
func anyOf(tests []Test) Test {
	var current, spare, out []int32
	return func(s *Scope, rows []int32) []int32 {
		unmatched := rows
		for _, t := range tests {
			matched := t(s, unmatched)
			if len(matched) == len(unmatched) {
				return rows
			}
			if len(matched) > 0 {
				current, spare = vector.Without(spare, unmatched, matched), current
				unmatched = current
			}
		}
		out = vector.Without(out, rows, unmatched)
		return out
	}
}

// Possible outcomes of a comparison.
const (
	unordered = 1 << iota
	less
	greater
	equal
)

// outcomes maps each comparison operator to the outcomes that make it true.
var outcomes = map[expr.Op]uint{
	expr.OpLt: less, expr.OpGt: greater, expr.OpEq: equal, expr.OpLe: less | equal, expr.OpGe: greater | equal, expr.OpNe: unordered | less | greater,
}

// outcome compares a and b. It returns 1 if the outcome is in outcomeMask, and 0 otherwise.
func outcome[T cmp.Ordered](outcomeMask uint, a, b T) int {
	return int(outcomeMask >> (uint(vector.Bit(a <= b)+2*vector.Bit(a >= b)) & 3) & 1)
}

func (c *Compiler) compare(op expr.Op, left Value, r *expr.Node) Test {
	var out []int32
	constant, right, outcomeMask := c.constant(r), c.Value(r, false), outcomes[op]
	return func(s *Scope, rows []int32) []int32 {
		a := left(s, rows)
		switch {
		case constant == nil || len(a.Hi)+len(constant.Hi) > 0 || a.Kind == vector.Float:
		case a.Kind != vector.Text:
			out = compareWord(out, op, a.N, rows, constant.N[0])
			return out
		case op == expr.OpEq || op == expr.OpNe:
			out = a.SelectText(out, rows, constant.String(0), op == expr.OpEq)
			return out
		}
		out = compareVectors(out, outcomeMask, a, right(s, rows), rows)
		return out
	}
}

// compareWithNaN compares floats as SQL does, where NaN is the greatest value.
func compareWithNaN(outcomeMask uint, left, right Value) Test {
	var out []int32
	return func(s *Scope, rows []int32) []int32 {
		out = vector.Sized(out, len(rows))
		a, b, dst, n := left(s, rows).Floats(), right(s, rows).Floats(), out, 0
		for _, i := range rows {
			order := vector.Bit(a[i] <= b[i]) + 2*vector.Bit(a[i] >= b[i])
			if order == 0 {
				order = vector.Bit(math.IsNaN(b[i])) + 2*vector.Bit(math.IsNaN(a[i]))
			}
			dst[n] = i
			n += int(outcomeMask >> (order & 3) & 1)
		}
		return dst[:n]
	}
}

func compareWord(dst []int32, op expr.Op, words []int64, rows []int32, c int64) []int32 {
	switch {
	case op == expr.OpLt && c == math.MinInt64, op == expr.OpGt && c == math.MaxInt64:
		return dst[:0]
	case op == expr.OpEq:
		return selectRange(dst, words, rows, c, c)
	case op == expr.OpNe:
		return selectRange(dst, words, rows, c+1, c-1)
	case op == expr.OpLt:
		return selectRange(dst, words, rows, math.MinInt64, c-1)
	case op == expr.OpLe:
		return selectRange(dst, words, rows, math.MinInt64, c)
	case op == expr.OpGt:
		return selectRange(dst, words, rows, c+1, math.MaxInt64)
	}
	return selectRange(dst, words, rows, c, math.MaxInt64)
}

// selectRange returns the rows whose word is between low and high, inclusive. The range may wrap around.
func selectRange(dst []int32, words []int64, rows []int32, low, high int64) []int32 {
	dst = vector.Sized(dst, len(rows))
	if n := len(rows); n > 0 && int(rows[n-1]) == n-1 { // Rows ascend, so these are all of the first n.
		return kernel.SelectRange(dst, words[:n], low, high)
	}
	n, width := 0, uint64(high-low)
	for _, i := range rows {
		dst[n] = i
		n += vector.Bit(uint64(words[i]-low) <= width)
	}
	return dst[:n]
}

func compareVectors(dst []int32, outcomeMask uint, a, b *vector.Vector, rows []int32) []int32 {
	dst = vector.Sized(dst, len(rows))
	switch {
	case a.Kind == vector.Float:
		return compareNumbers(dst, outcomeMask, a.Floats(), b.Floats(), rows)
	case a.Kind != vector.Text && len(a.Hi)+len(b.Hi) == 0:
		return compareNumbers(dst, outcomeMask, a.N, b.N, rows)
	}
	n := 0
	for _, i := range rows {
		dst[n] = i
		n += outcome(outcomeMask, vector.CompareValues(a, int(i), b, int(i), false), 0)
	}
	return dst[:n]
}

func compareNumbers[T cmp.Ordered](dst []int32, outcomeMask uint, a, b []T, rows []int32) []int32 {
	n := 0
	for _, i := range rows {
		dst[n] = i
		n += outcome(outcomeMask, a[i], b[i])
	}
	return dst[:n]
}
