package ops

import (
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
)

// Decimals are represented as unscaled integers. The caller keeps track of the scale.

func pow10(digits int64) int64 {
	p := int64(1)
	for range digits {
		p *= 10
	}
	return p
}

// FitDecimal returns v, and fails if v has more than plan.MaxDigits digits.
func FitDecimal(e *error, v int64) int64 {
	if limit := pow10(plan.MaxDigits); v >= limit || v <= -limit {
		fail(e, ErrOverflow)
		return 0
	}
	return v
}

// RoundUnits removes the given number of trailing digits from v, rounding halves away from zero.
func RoundUnits(v, digits int64) int64 {
	if digits > plan.MaxDigits {
		return RoundWide(big.NewInt(v), digits).Int64()
	}
	unit := pow10(digits)
	whole, remainder := v/unit, v%unit
	switch {
	case remainder >= unit-remainder && remainder > 0:
		whole++
	case -remainder >= unit+remainder && remainder < 0:
		whole--
	}
	return whole
}

// WholeUnits returns a decimal without its fraction.
func WholeUnits(v, scale int64) int64 {
	if scale > plan.MaxDigits {
		return 0
	}
	return v / pow10(scale)
}

// FormatDecimal formats a decimal with all its decimal places.
func FormatDecimal(v, scale int64) string { return string(text.AppendDecimal(nil, v, int(scale))) }

// DecimalOf rounds the shortest decimal representation of f to the given number of decimal places, with halves away
// from zero.
func DecimalOf(e *error, f float64, digits int64) int64 {
	s := strconv.FormatFloat(math.Abs(f), 'f', -1, 64)
	whole, fraction, _ := strings.Cut(s, ".")
	fraction += strings.Repeat("0", int(digits)+1)
	n, err := strconv.ParseInt(whole+fraction[:digits], 10, 64)
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		fail(e, fmt.Errorf("%w %v to a decimal", ErrConvert, f))
		return 0
	}
	if fraction[digits] >= '5' {
		n++
	}
	if f < 0 {
		n = -n
	}
	return FitDecimal(e, n)
}

// DecimalOfString parses a number with at most the given number of decimal places.
func DecimalOfString(e *error, s string, digits int64) int64 {
	n, err := text.Decimal(toJSONNumber(s), int(digits))
	if err != nil {
		fail(e, fmt.Errorf("%w %.100q to a decimal: %w", ErrConvert, s, err))
	}
	return n
}
