package sdk

import (
	"fmt"
	"math"
	"math/big"
)

// WideDecimal is a Decimal of up to 38 digits, which sums and products of decimals are. Calculate with its Units.
// The zero value is 0, and == compares two values.
type WideDecimal[P Places] struct {
	low, high int64 // the value is high·2⁶⁴ + low; the engine relies on this layout
}

// Wide returns the same number as a WideDecimal.
func (d Decimal[P]) Wide() WideDecimal[P] { return WideDecimal[P]{low: int64(d)} }

// WideDecimalOf returns the number that has so many units of its last digit. More than 38 digits are an error.
func WideDecimalOf[P Places](units *big.Int) (WideDecimal[P], error) {
	if units.CmpAbs(tenTo(38)) >= 0 {
		return WideDecimal[P]{}, fmt.Errorf("%s has more than 38 digits", units)
	}
	var z big.Int
	low := int64(z.And(units, z.SetUint64(math.MaxUint64)).Uint64())
	return WideDecimal[P]{low, z.Rsh(z.Sub(units, z.SetInt64(low)), 64).Int64()}, nil
}

func tenTo(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

// Units returns d as an integer of its last digit: 1250 for 12.50.
func (d WideDecimal[P]) Units() *big.Int {
	n := big.NewInt(d.high)
	return n.Add(n.Lsh(n, 64), big.NewInt(d.low))
}

// Rat returns the exact value of d.
func (d WideDecimal[P]) Rat() *big.Rat {
	var p P
	return new(big.Rat).SetFrac(d.Units(), tenTo(len(p)))
}

// Float64 returns the float nearest to d.
func (d WideDecimal[P]) Float64() float64 {
	f, _ := d.Rat().Float64()
	return f
}

// String writes all digits behind the point, such as 12.50.
func (d WideDecimal[P]) String() string {
	var p P
	return d.Rat().FloatString(len(p))
}

// MarshalJSON writes d as a number.
func (d WideDecimal[P]) MarshalJSON() ([]byte, error) { return []byte(d.String()), nil }
