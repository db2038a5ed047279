package ops

import (
	"fmt"
	"math/big"
)

// Integers and decimals of more than 64 bits.

// Power returns ten to the power of n.
func Power(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

// Quotient returns the float nearest to a/b.
func Quotient(a, b *big.Int) float64 {
	f, _ := new(big.Rat).SetFrac(a, b).Float64()
	return f
}

// ErrDigits is the overflow of a column of decimals.
var ErrDigits = fmt.Errorf("%w: a decimal has at most 18 digits; round it, as in round(a * b, 2), or calculate with float(a)", ErrOverflow)

// FormatWide is FormatDecimal.
func FormatWide(v *big.Int, scale int64) string {
	return new(big.Rat).SetFrac(v, Power(int(scale))).FloatString(int(scale))
}

// WholeWide is WholeUnits.
func WholeWide(v *big.Int, scale int64) *big.Int { return v.Quo(v, Power(int(scale))) }

// RoundWide is RoundUnits.
func RoundWide(v *big.Int, digits int64) *big.Int {
	unit := Power(int(digits))
	half := new(big.Int).Rsh(unit, 1)
	if v.Sign() < 0 {
		half.Neg(half)
	}
	return v.Quo(v.Add(v, half), unit)
}
