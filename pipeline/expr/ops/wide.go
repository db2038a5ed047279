package ops

import (
	"fmt"
	"math/big"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
)

// This file implements the operations on integers and decimals wider than 64 bits.

// Quotient returns the float nearest to a/b.
func Quotient(a, b *big.Int) float64 {
	f, _ := new(big.Rat).SetFrac(a, b).Float64()
	return f
}

// Overflow errors for decimal columns.
var (
	ErrDigits     = fmt.Errorf("%w: the column's decimals are limited to 18 digits; use the cast step to convert to decimal(38,2), which has 38", ErrOverflow)
	ErrWideDigits = fmt.Errorf("%w: a decimal is limited to 38 digits; round it, as in round(a, 2) * b, or use float(a)", ErrOverflow)
)

// FormatWide is the wide version of FormatDecimal.
func FormatWide(v *big.Int, scale int64) string { return string(text.AppendBig(nil, v, int(scale))) }

// AbsWide is the wide version of AbsInt.
func AbsWide(v *big.Int) *big.Int { return v.Abs(v) }

// SignWide is the wide version of Sign.
func SignWide(v *big.Int) int64 { return int64(v.Sign()) }

// MinWide is the wide version of Min.
func MinWide(a, b *big.Int) *big.Int { return slices.MinFunc([]*big.Int{a, b}, (*big.Int).Cmp) }

// MaxWide is the wide version of Max.
func MaxWide(a, b *big.Int) *big.Int { return slices.MaxFunc([]*big.Int{a, b}, (*big.Int).Cmp) }

// WideOf is the wide version of DecimalOf.
func WideOf(e *error, f float64, digits int64) *big.Int {
	exact, ok := new(big.Rat).SetString(strconv.FormatFloat(f, 'f', -1, 64))
	if !ok {
		fail(e, fmt.Errorf("%w %v to a decimal", ErrConvert, f))
		return new(big.Int)
	}
	return WideOfString(e, exact.FloatString(int(digits)), digits) // FloatString rounds halves away from zero
}

// WideOfString is the wide version of DecimalOfString.
func WideOfString(e *error, s string, digits int64) *big.Int {
	n, err := text.WideDecimal(toJSONNumber(s), int(digits))
	if err != nil {
		fail(e, fmt.Errorf("%w %.100q to a decimal: %w", ErrConvert, s, err))
	}
	return n.Big(new(big.Int))
}

// TryWide is the wide version of TryDecimal.
func TryWide(s string, digits int64) (*big.Int, bool) {
	var err error
	v := WideOfString(&err, s, digits)
	return v, err == nil
}

// WideFromFloat is the wide version of DecimalFromFloat.
func WideFromFloat(e *error, v float64, scale int) *big.Int {
	return WideOfString(e, strconv.FormatFloat(v, 'f', -1, 64), int64(scale))
}

// WideFromText is the wide version of DecimalFromText.
func WideFromText(e *error, v string, scale int) *big.Int { return WideOfString(e, v, int64(scale)) }

// WideFromWide is the wide version of DecimalFromDecimal. The caller must check the number of digits in the result.
func WideFromWide(e *error, v *big.Int, delta int) *big.Int {
	if delta >= 0 {
		return v.Mul(v, types.Power(delta))
	}
	if _, remainder := v.QuoRem(v, types.Power(-delta), new(big.Int)); remainder.Sign() != 0 {
		fail(e, fmt.Errorf("%w a decimal to one with %d fewer decimal places", ErrConvert, -delta))
	}
	return v
}

// TextFromWide is the wide version of TextFromDecimal.
func TextFromWide(_ *error, v *big.Int, scale int) string { return FormatWide(v, int64(scale)) }

// WholeWide is the wide version of WholeUnits.
func WholeWide(e *error, v *big.Int, scale int64) int64 {
	if !v.Quo(v, types.Power(int(scale))).IsInt64() {
		fail(e, ErrOverflow)
	}
	return v.Int64()
}

// RoundWide is the wide version of RoundUnits.
func RoundWide(v *big.Int, digits int64) *big.Int {
	unit := types.Power(int(digits))
	half := new(big.Int).Rsh(unit, 1)
	if v.Sign() < 0 {
		half.Neg(half)
	}
	return v.Quo(v.Add(v, half), unit)
}
