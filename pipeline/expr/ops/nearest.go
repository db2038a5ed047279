package ops

import (
	"math"
	"math/big"
	"math/bits"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// FloatFromDecimal returns the float nearest to v.
func FloatFromDecimal(_ *error, v int64, scale int) float64 {
	switch {
	case DividesAsFloat(v, scale):
		return float64(v) / math.Pow10(scale)
	case scale > plan.MaxDigits:
		return Quotient(big.NewInt(v), types.Power(scale))
	case v < 0:
		return -nearestQuotient(-uint64(v), uint64(pow10(int64(scale))))
	}
	return nearestQuotient(uint64(v), uint64(pow10(int64(scale))))
}

// DividesAsFloat reports whether floats hold both v and the unit of its scale exactly, so that their quotient is rounded
// only once.
func DividesAsFloat(v int64, scale int) bool {
	const maxExactInteger, maxExactScale = 1 << 53, 22
	return uint64(v+maxExactInteger) <= 2*maxExactInteger && scale <= maxExactScale
}

// nearestQuotient is like Quotient for positive numbers, without allocating.
func nearestQuotient(a, b uint64) float64 {
	shiftA, shiftB := bits.LeadingZeros64(a), bits.LeadingZeros64(b)
	a <<= shiftA
	quotient, rest := bits.Div64(a>>1, a<<63, b<<shiftB)
	if rest != 0 { // The quotient has ten spare bits, so its last one can break a tie.
		quotient |= 1
	}
	return math.Ldexp(float64(quotient), shiftB-shiftA-63)
}
