package eval

import (
	"math"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// possibilities describes the outcomes that a condition may have for rows within some bounds.
type possibilities struct{ mayBeTrue, mayBeFalse, mayFail bool }

type estimate func(*vector.Bounds) possibilities

// Excludes compiles the condition n to a function of column bounds. That function reports whether n is false, and
// causes no error, for every row within the bounds. The caller sets guarded if n tests for null before it uses a
// value, as a condition returned by expr.NullAsFalse does.
func (c *Compiler) Excludes(n *expr.Node, guarded bool) func(*vector.Bounds) bool {
	e := c.estimate(n, guarded)
	return func(b *vector.Bounds) bool {
		may := e(b)
		return !may.mayBeTrue && !may.mayFail
	}
}

func (c *Compiler) estimate(n *expr.Node, guarded bool) estimate {
	switch n.Op {
	case expr.OpNot:
		return estimateNot(c.estimate(n.Args[0], guarded))
	case expr.OpAnd:
		return estimateAnd(c.estimate(n.Args[0], guarded), c.estimate(n.Args[1], guarded))
	case expr.OpOr:
		return estimateNot(estimateAnd(estimateNot(c.estimate(n.Args[0], guarded)), estimateNot(c.estimate(n.Args[1], guarded))))
	case expr.OpConst:
		return func(*vector.Bounds) possibilities { return possibilities{mayBeTrue: n.Bool, mayBeFalse: !n.Bool} }
	case expr.OpIsNull:
		if column := c.field(n.Args[0]); column >= 0 {
			return func(b *vector.Bounds) possibilities {
				return possibilities{mayBeTrue: b.Nulls[column], mayBeFalse: true}
			}
		}
	case expr.OpIn:
		matchesNone := estimate(func(*vector.Bounds) possibilities { return possibilities{mayBeTrue: true} })
		for _, element := range n.Args[1:] {
			matchesNone = estimateAnd(matchesNone, estimateNot(c.estimate(&expr.Node{Op: expr.OpEq, Kind: expr.Bool, Args: []*expr.Node{n.Args[0], element}}, guarded)))
		}
		return estimateNot(matchesNone)
	case expr.OpEq, expr.OpNe, expr.OpLt, expr.OpLe, expr.OpGt, expr.OpGe:
		outcomeMask := outcomes[n.Op]
		if column, constant := c.field(n.Args[0]), c.constant(n.Args[1]); column >= 0 && constant != nil {
			return estimateComparison(outcomeMask, column, constant, guarded, n.OrdersNaN)
		}
		if column, constant := c.field(n.Args[1]), c.constant(n.Args[0]); column >= 0 && constant != nil {
			return estimateComparison(outcomeMask&^(less|greater)|outcomeMask&less<<1|outcomeMask&greater>>1, column, constant, guarded, n.OrdersNaN)
		}
	}
	fails := n.FailsOnValues() || !guarded && n.CanFail(false)
	return func(*vector.Bounds) possibilities { return possibilities{true, true, fails} }
}

// Lookup returns the column and the constants of a condition that tests whether the column equals one of them. For
// any other condition, it returns no constants.
func (c *Compiler) Lookup(n *expr.Node) (column string, constants []*vector.Vector) {
	if n.Op != expr.OpEq && n.Op != expr.OpIn {
		return "", nil
	}
	field, others := n.Args[0], n.Args[1:]
	if n.Op == expr.OpEq && c.field(field) < 0 {
		field, others = n.Args[1], n.Args[:1]
	}
	if c.field(field) < 0 {
		return "", nil
	}
	for _, other := range others {
		constant := c.constant(other)
		if constant == nil {
			return "", nil
		}
		constants = append(constants, constant)
	}
	return field.Name, constants
}

// field returns the column index if n is a plain column reference, and -1 otherwise.
func (c *Compiler) field(n *expr.Node) int {
	if n.Op != expr.OpField {
		return -1
	}
	return plan.FieldIndex(c.Fields, n.Name)
}

func estimateNot(e estimate) estimate {
	return func(b *vector.Bounds) possibilities {
		may := e(b)
		return possibilities{may.mayBeFalse, may.mayBeTrue, may.mayFail}
	}
}

func estimateAnd(first, second estimate) estimate {
	return func(b *vector.Bounds) possibilities {
		x := first(b)
		if !x.mayBeTrue {
			return x
		}
		y := second(b)
		return possibilities{y.mayBeTrue, x.mayBeFalse || y.mayBeFalse, x.mayFail || y.mayFail}
	}
}

// estimateComparison returns the estimate for comparing a column with a constant. outcomeMask is the operator's
// entry in outcomes.
func estimateComparison(outcomeMask uint, column int, constant *vector.Vector, guarded, ordersNaN bool) estimate {
	return func(b *vector.Bounds) possibilities {
		possible := uint(less | greater | equal)
		if v := b.Cols[column]; v != nil {
			minOrder, maxOrder := vector.CompareValues(v, 0, constant, 0, false), vector.CompareValues(v, 1, constant, 0, false)
			possible = uint(less*vector.Bit(minOrder < 0) | greater*vector.Bit(maxOrder > 0) | equal*vector.Bit(minOrder <= 0 && maxOrder >= 0))
		}
		if outcomeMask == equal && possible&equal != 0 && possible != equal && b.Lacks(column, constant) {
			possible &^= equal
		}
		switch { // Bounds leave out NaN.
		case constant.Kind != vector.Float:
		case ordersNaN && math.IsNaN(constant.Float(0)):
			possible = less | equal
		case ordersNaN:
			possible |= greater
		default:
			possible |= unordered
		}
		return possibilities{possible&outcomeMask != 0, possible&^outcomeMask != 0, b.Nulls[column] && !guarded}
	}
}
