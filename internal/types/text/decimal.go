package text

import (
	"math/big"
	"strconv"

	"github.com/runink/runink/internal/plan"
)

// Decimal parses a JSON number as an integer in units of 10^-scale. It never rounds.
func Decimal(b []byte, scale int) (int64, error) {
	if !IsNumber(b) {
		return 0, ErrSyntax
	}
	return plan.Units(b, scale)
}

// AppendDecimal appends a decimal with exactly scale fractional digits.
func AppendDecimal(dst []byte, n int64, scale int) []byte {
	u := uint64(n)
	if n < 0 {
		dst, u = append(dst, '-'), -u
	}
	return insertPoint(strconv.AppendUint(dst, u, 10), len(dst), scale)
}

// WideDecimal is like Decimal, for numbers of up to 38 digits.
func WideDecimal(b []byte, scale int) (plan.Wide, error) {
	if !IsNumber(b) {
		return plan.Wide{}, ErrSyntax
	}
	return plan.WideUnits(b, scale)
}

// AppendWide is like AppendDecimal, for a two-word decimal.
func AppendWide(dst []byte, n plan.Wide, scale int) []byte {
	if n.High == 0 {
		return AppendDecimal(dst, n.Low, scale)
	}
	return AppendBig(dst, n.Big(new(big.Int)), scale)
}

// AppendBig is like AppendDecimal, for any number of digits.
func AppendBig(dst []byte, n *big.Int, scale int) []byte {
	start := len(dst)
	if n.Sign() < 0 {
		start++
	}
	return insertPoint(n.Append(dst, 10), start, scale)
}

// insertPoint inserts the decimal point into the digits that start at dst[start].
func insertPoint(dst []byte, start, scale int) []byte {
	if scale == 0 {
		return dst
	}
	for len(dst)-start <= scale {
		dst = append(dst, '0')
		copy(dst[start+1:], dst[start:])
		dst[start] = '0'
	}
	dst = append(dst, 0)
	point := len(dst) - 1 - scale
	copy(dst[point+1:], dst[point:])
	dst[point] = '.'
	return dst
}
