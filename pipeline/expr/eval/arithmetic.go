package eval

import (
	"math"
	"math/big"
	"math/bits"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
)

func (c *Compiler) arithmetic(n *expr.Node) Value {
	a := c.Value(n.Args[0], false)
	switch {
	case n.Op == expr.OpNeg && n.Kind == expr.Float:
		return lift1(a, vector.Float, func(_ *error, f float64) float64 { return -f }, false)
	case n.Op == expr.OpNeg:
		return integerArithmetic(expr.OpSub, broadcast(&vector.Vector{N: []int64{0}}), a, n.Kind == expr.Decimal)
	}
	b := c.Value(n.Args[1], false)
	switch {
	case n.Kind == expr.Float:
		return floatArithmetic(n.Op, a, b)
	case n.Kind == expr.String:
		return concatenation(a, b)
	case n.Args[0].Kind == expr.Time:
		return guardInfinity(n, []Value{a, b}, func(args []Value) Value { return timeArithmetic(n, args[0], args[1]) })
	case n.Kind == expr.Duration && n.Op == expr.OpMul:
		return lift2(a, b, vector.Int, ops.Scale)
	}
	return integerArithmetic(n.Op, a, b, n.Kind == expr.Decimal)
}

func timeArithmetic(n *expr.Node, a, b Value) Value {
	switch {
	case n.Kind != expr.Time:
		return lift2(a, b, vector.Int, ops.Between)
	case n.Op == expr.OpSub:
		return lift2(a, b, vector.Time, func(_ *error, t time.Time, d time.Duration) time.Time { return t.Add(-d) })
	}
	return lift2(a, b, vector.Time, func(_ *error, t time.Time, d time.Duration) time.Time { return t.Add(d) })
}

// scale multiplies a value by a power of ten. Unlike other arithmetic, it can propagate nulls.
func (c *Compiler) scale(n *expr.Node, allowNull bool) Value {
	a := c.Value(n.Args[0], allowNull)
	if n.Int == 1 {
		return a
	}
	return integerArithmetic(expr.OpMul, a, broadcast(&vector.Vector{N: []int64{n.Int}}), true)
}

// integerArithmetic first computes all rows in 64 bits without per-row checks. If an overflow is possible, it then
// recomputes the selected rows with checks. If wide is set, a result may take two words.
func integerArithmetic(op expr.Op, left, right Value, wide bool) Value {
	var (
		out  vector.Vector
		x, y big.Int
	)
	return func(s *Scope, rows []int32) *vector.Vector {
		a, b := left(s, rows), right(s, rows)
		out.Reset(vector.Int, a.Len())
		out.Null = append(out.Null, a.Null...)
		if calculateUnchecked(op, out.N, a.N, b.N) && len(a.Hi)+len(b.Hi) == 0 {
			return &out
		}
		for _, row := range rows {
			i := int(row)
			var err error
			if a.High(i)|b.High(i) == 0 {
				if out.N[i] = calculateChecked(op, &err, a.N[i], b.N[i]); err == nil {
					continue
				}
			}
			if err = calculateBig(op, a.Big(&x, i), b.Big(&y, i)); err == nil && !((wide || x.IsInt64()) && out.SetBig(i, &x)) {
				err = ops.ErrOverflow
				if wide {
					err = ops.ErrWideDigits
				}
			}
			if err != nil {
				s.Fail(row, err)
			}
		}
		return &out
	}
}

// calculateUnchecked computes all rows in 64 bits, and reports whether all results are certainly correct.
func calculateUnchecked(op expr.Op, out, a, b []int64) bool {
	a, b = a[:len(out)], b[:len(out)]
	var p, q int64
	switch op {
	case expr.OpAdd:
		for i := range out {
			sum := a[i] + b[i]
			out[i], p = sum, p|(a[i]^sum)&(b[i]^sum)
		}
		return p >= 0
	case expr.OpSub:
		for i := range out {
			difference := a[i] - b[i]
			out[i], p = difference, p|(a[i]^b[i])&(a[i]^difference)
		}
		return p >= 0
	case expr.OpMul:
		for i := range out {
			x, y := a[i], b[i]
			out[i], p, q = x*y, p|(x^x>>63), q|(y^y>>63)
		}
		return bits.Len64(uint64(p))+bits.Len64(uint64(q)) < 63
	case expr.OpMod:
		for i := range out {
			if b[i] == 0 {
				return false
			}
			out[i] = a[i] % b[i]
		}
		return true
	}
	return false
}

func calculateChecked(op expr.Op, err *error, a, b int64) int64 {
	switch op {
	case expr.OpAdd:
		return ops.AddInt(err, a, b)
	case expr.OpSub:
		return ops.SubInt(err, a, b)
	case expr.OpMul:
		return ops.MulInt(err, a, b)
	}
	return ops.ModInt(err, a, b)
}

// calculateBig computes a op b and stores the result in a.
func calculateBig(op expr.Op, a, b *big.Int) error {
	switch {
	case op == expr.OpAdd:
		a.Add(a, b)
	case op == expr.OpSub:
		a.Sub(a, b)
	case op == expr.OpMul:
		a.Mul(a, b)
	case b.Sign() == 0:
		return ops.ErrDivide
	default:
		a.Rem(a, b)
	}
	return nil
}

func floatArithmetic(op expr.Op, left, right Value) Value {
	var v vector.Vector
	return func(s *Scope, rows []int32) *vector.Vector {
		a, b := left(s, rows).Floats(), right(s, rows).Floats()
		v.Reset(vector.Float, len(a))
		out := v.Floats()
		a, b = a[:len(out)], b[:len(out)]
		switch op {
		case expr.OpAdd:
			for i := range out {
				out[i] = a[i] + b[i]
			}
		case expr.OpSub:
			for i := range out {
				out[i] = a[i] - b[i]
			}
		case expr.OpMul:
			for i := range out {
				out[i] = a[i] * b[i]
			}
		case expr.OpDiv:
			for i := range out {
				out[i] = a[i] / b[i]
			}
		default:
			for _, i := range rows {
				out[i] = ops.Pow(a[i], b[i])
			}
		}
		return &v
	}
}

// toFloat converts integers, or decimals with the given scale, to floats.
func toFloat(value Value, scale int) Value {
	var (
		v vector.Vector
		x big.Int
	)
	unit := math.Pow10(scale)
	return func(s *Scope, rows []int32) *vector.Vector {
		a := value(s, rows)
		v.Reset(vector.Float, a.Len())
		v.Null = append(v.Null, a.Null...)
		out := v.Floats()
		for i, w := range a.N[:len(out)] {
			if scale == 0 || ops.DividesAsFloat(w, scale) {
				out[i] = float64(w) / unit
			} else {
				out[i] = ops.FloatFromDecimal(nil, w, scale)
			}
		}
		for i, hi := range a.Hi {
			if hi != 0 {
				out[i] = ops.Quotient(a.Big(&x, i), types.Power(scale))
			}
		}
		return &v
	}
}

func concatenation(left, right Value) Value {
	var out vector.Vector
	return func(s *Scope, rows []int32) *vector.Vector {
		a, b := left(s, rows), right(s, rows)
		out.Reset(vector.Text, s.batch.Len)
		clear(out.N)
		for _, i := range rows {
			at := len(out.Data)
			out.Data = append(append(out.Data, a.Bytes(int(i))...), b.Bytes(int(i))...)
			out.EndText(int(i), at)
		}
		return &out
	}
}

// bounds holds the minimum and maximum value of a type as a two-row vector.
type bounds struct{ vector.Vector }

func newBounds(least, greatest *big.Int) *bounds {
	b := &bounds{vector.Vector{N: make([]int64, 2)}}
	b.SetBig(0, least)
	b.SetBig(1, greatest)
	return b
}

func decimalBounds(digits int) *bounds {
	greatest := new(big.Int).Sub(types.Power(digits), big.NewInt(1))
	return newBounds(new(big.Int).Neg(greatest), greatest)
}

func integerBounds(t vector.Type) *bounds {
	one, least := big.NewInt(1), new(big.Int)
	if !t.Unsigned {
		least.Neg(least.Lsh(one, uint(8*t.Width-1)))
	}
	greatest := new(big.Int).Lsh(one, uint(8*t.Width))
	return newBounds(least, greatest.Sub(greatest.Add(greatest, least), one))
}

// checkBounds records err for each row whose value is outside b.
func checkBounds(value Value, b *bounds, err error) Value {
	low, high := b.N[0], b.N[1]
	if b.High(0) != 0 {
		low = math.MinInt64
	}
	if b.High(1) != 0 {
		high = math.MaxInt64
	}
	return func(s *Scope, rows []int32) *vector.Vector {
		v, outside := value(s, rows), 0
		if low != math.MinInt64 || high != math.MaxInt64 {
			for _, w := range v.N {
				outside |= vector.Bit(uint64(w-low) > uint64(high-low))
			}
		}
		if outside == 0 && len(v.Hi) == 0 {
			return v
		}
		for _, i := range rows {
			if vector.CompareValues(v, int(i), &b.Vector, 0, false) < 0 || !v.IsNull(int(i)) && vector.CompareValues(v, int(i), &b.Vector, 1, false) > 0 {
				s.Fail(i, err)
			}
		}
		return v
	}
}
