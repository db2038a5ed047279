package aggregate

import (
	"math"
	"math/big"
	"strings"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// momentSums holds Σx, Σy and Σxy for the groups of a table.
type momentSums struct {
	x, y     *floatSum
	products *productSum
}

func (g *Grouping) momentSums(x, y int) func(*groupTable) momentSums {
	sumX, sumY, products := g.floatSum(x), g.floatSum(y), g.products(x, y)
	return func(t *groupTable) momentSums {
		return momentSums{t.states[sumX].(*floatSum), t.states[sumY].(*floatSum), t.states[products].(*productSum)}
	}
}

// moment computes n·Σxy − Σx·Σy exactly. It returns nil if any value was not finite.
func (s momentSums) moment(group int, n int64) *big.Float {
	a, b := s.x.exact(group), s.y.exact(group)
	if a == nil || b == nil {
		return nil
	}
	p := s.products.exact(group)
	return p.Sub(p.Mul(p, new(big.Float).SetInt64(n)), a.Mul(a, b))
}

// quotient divides the moment, unless that is nil.
func (s momentSums) quotient(group int, n int64, divisor float64) *big.Float {
	m := s.moment(group, n)
	if m == nil {
		return nil
	}
	return newRoundedFloat().Quo(m, big.NewFloat(divisor))
}

// quickQuotient computes quotient in pairs of floats. It fails unless its error is too small to change the rounded result.
func (s momentSums) quickQuotient(group int, n int64, divisor float64) (_ float64, ok bool) {
	var high, low [4]float64
	for i, sum := range [...]*floatSum{s.x, s.y, &s.products.rounded, &s.products.errors} {
		high[i], low[i] = twoSum(sum.pairs[group].sum, sum.pairs[group].errors)
		if size := math.Abs(high[i]); sum.bigSums[int32(group)] != nil || size > 1e100 || size < 1e-100 && size != 0 {
			return 0, false
		}
	}
	count := float64(n)
	left, right := float64(count*high[2]), float64(high[0]*high[1])
	m, rest := twoSum(left, -right)
	// These terms are small. The error of their sum is far below 2⁻⁴⁸ of their magnitudes.
	magnitude := math.Abs(rest)
	for _, term := range [...]float64{
		math.FMA(count, high[2], -left), -math.FMA(high[0], high[1], -right),
		count * low[2], count * high[3], count * low[3], -high[0] * low[1], -low[0] * high[1], -low[0] * low[1],
	} {
		rest, magnitude = rest+term, magnitude+math.Abs(term)
	}
	m, rest = twoSum(m, rest)
	q := m / divisor
	// The margin also covers the rounding of quotient to 64 bits.
	correction, margin := (math.FMA(-q, divisor, m)+rest)/divisor, magnitude*0x1p-48/divisor+math.Abs(q)*0x1p-62
	result := q + (correction + margin)
	return result, result == q+(correction-margin)
}

func newRoundedFloat() *big.Float { return new(big.Float).SetPrec(64) }

// sqrtBig returns the square root of x, which may be outside the range of float64.
func sqrtBig(x *big.Float) float64 {
	exponent := x.MantExp(x)
	f, _ := x.Float64()
	return math.Ldexp(math.Sqrt(math.Ldexp(f, exponent&1)), exponent>>1)
}

// covariance returns a covariance, a variance or a standard deviation, of a sample or of a population.
func (g *Grouping) covariance(call expr.Aggregate, x, y int) output {
	sums, minValues, root := g.momentSums(x, y), call.MinValues(), strings.HasPrefix(call.Func, "stddev")
	return floatResult(g.counter(x), minValues, func(t *groupTable, group int, n int64) float64 {
		divisor := float64(n) * float64(n+1-minValues)
		if f, ok := sums(t).quickQuotient(group, n, divisor); ok && root {
			return math.Sqrt(f)
		} else if ok {
			return f
		}
		m := sums(t).quotient(group, n, divisor)
		if m == nil {
			return math.NaN()
		}
		if root {
			return sqrtBig(m)
		}
		f, _ := m.Float64()
		return f
	})
}

// correlation returns Pearson's correlation coefficient. The arguments x and y are null in the same rows.
func (g *Grouping) correlation(x, y int) output {
	covariance, varianceX, varianceY := g.momentSums(x, y), g.momentSums(x, x), g.momentSums(y, y)
	coefficients := floatResult(g.counter(x), 2, func(t *groupTable, group int, n int64) float64 {
		a, b := varianceX(t).moment(group, n), varianceY(t).moment(group, n)
		if a == nil || b == nil || a.Sign() == 0 || b.Sign() == 0 {
			return math.NaN()
		}
		c := covariance(t).moment(group, n)
		return math.Copysign(sqrtBig(newRoundedFloat().Quo(newRoundedFloat().Mul(c, c), newRoundedFloat().Mul(a, b))), float64(c.Sign()))
	})
	return func(t *groupTable, buf *vector.Vector) (*vector.Vector, error) {
		out, err := coefficients(t, buf)
		for group, f := range out.Floats() {
			if math.IsNaN(f) { // correlation is undefined for a constant column
				out.SetNull(group)
			}
		}
		return out, err
	}
}
