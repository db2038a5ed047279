package eval

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// chances says what a condition may do with the rows within some bounds.
type chances struct{ holds, lacks, fails bool }

type estimate func(*vector.Bounds) chances

// Excludes compiles a test of whether a condition is false for all rows within some bounds, and an error for none.
// guarded says that the condition tests for nulls before it meets them, as those of expr.Holds do.
func (c *Compiler) Excludes(n *expr.Node, guarded bool) func(*vector.Bounds) bool {
	e := c.estimate(n, guarded)
	return func(b *vector.Bounds) bool {
		may := e(b)
		return !may.holds && !may.fails
	}
}

func (c *Compiler) estimate(n *expr.Node, guarded bool) estimate {
	switch n.Op {
	case expr.OpNot:
		return negated(c.estimate(n.Args[0], guarded))
	case expr.OpAnd:
		return both(c.estimate(n.Args[0], guarded), c.estimate(n.Args[1], guarded))
	case expr.OpOr:
		return negated(both(negated(c.estimate(n.Args[0], guarded)), negated(c.estimate(n.Args[1], guarded))))
	case expr.OpConst:
		return func(*vector.Bounds) chances { return chances{holds: n.Bool, lacks: !n.Bool} }
	case expr.OpIsNull:
		if at := c.field(n.Args[0]); at >= 0 {
			return func(b *vector.Bounds) chances { return chances{holds: b.Nulls[at], lacks: true} }
		}
	case expr.OpIn:
		none := estimate(func(*vector.Bounds) chances { return chances{holds: true} })
		for _, element := range n.Args[1:] {
			none = both(none, negated(c.estimate(&expr.Node{Op: expr.OpEq, Kind: expr.Bool, Args: []*expr.Node{n.Args[0], element}}, guarded)))
		}
		return negated(none)
	case expr.OpEq, expr.OpNe, expr.OpLt, expr.OpLe, expr.OpGt, expr.OpGe:
		holds := outcomes[n.Op]
		if at, one := c.field(n.Args[0]), c.constant(n.Args[1]); at >= 0 && one != nil {
			return compared(holds, at, one, guarded)
		}
		if at, one := c.field(n.Args[1]), c.constant(n.Args[0]); at >= 0 && one != nil {
			return compared(holds&^(less|greater)|holds&less<<1|holds&greater>>1, at, one, guarded)
		}
	}
	fails := n.FailsOnValues() || !guarded && n.CanFail(false)
	return func(*vector.Bounds) chances { return chances{true, true, fails} }
}

// field returns the column that an expression is, or -1.
func (c *Compiler) field(n *expr.Node) int {
	if n.Op != expr.OpField {
		return -1
	}
	return plan.FieldIndex(c.Fields, n.Name)
}

func negated(e estimate) estimate {
	return func(b *vector.Bounds) chances {
		may := e(b)
		return chances{may.lacks, may.holds, may.fails}
	}
}

func both(first, second estimate) estimate {
	return func(b *vector.Bounds) chances {
		x := first(b)
		if !x.holds {
			return x
		}
		y := second(b)
		return chances{y.holds, x.lacks || y.lacks, x.fails || y.fails}
	}
}

// compared is the estimate for a column and a constant. holds has bits of outcomes.
func compared(holds uint, column int, one *vector.Vector, guarded bool) estimate {
	return func(b *vector.Bounds) chances {
		possible := uint(less | greater | equal)
		if v := b.Cols[column]; v != nil {
			least, most := vector.CompareValues(v, 0, one, 0, false), vector.CompareValues(v, 1, one, 0, false)
			possible = uint(less*vector.Bit(least < 0) | greater*vector.Bit(most > 0) | equal*vector.Bit(least <= 0 && most >= 0))
		}
		if one.Kind == vector.Float {
			possible |= unordered
		}
		return chances{possible&holds != 0, possible&^holds != 0, b.Nulls[column] && !guarded}
	}
}
