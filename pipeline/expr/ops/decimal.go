package ops

import (
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/text"
)

// Decimals are integers of their last digit; whoever calls knows how many digits they have
// behind the point.

func tens(digits int64) int64 {
	p := int64(1)
	for range digits {
		p *= 10
	}
	return p
}

// FitDecimal checks that v has no more digits than a decimal can have.
func FitDecimal(e *error, v int64) int64 {
	if limit := tens(plan.MaxDigits); v >= limit || v <= -limit {
		fail(e, ErrOverflow)
		return 0
	}
	return v
}

// ToFloatBy returns the value of a decimal of that unit as a float.
func ToFloatBy(unit int64) func(int64) float64 {
	return func(v int64) float64 { return float64(v) / float64(unit) }
}

// ScaleBy returns v times a factor.
func ScaleBy(e *error, factor int64) func(int64) int64 {
	return func(v int64) int64 { return MulInt(e, v, factor) }
}

// RoundUnits takes digits off the end, halves away from zero.
func RoundUnits(v, digits int64) int64 {
	if digits > plan.MaxDigits {
		return RoundWide(big.NewInt(v), digits).Int64()
	}
	unit := tens(digits)
	whole, rest := v/unit, v%unit
	switch {
	case rest >= unit-rest && rest > 0:
		whole++
	case -rest >= unit+rest && rest < 0:
		whole--
	}
	return whole
}

// WholeUnits returns a decimal without its fraction.
func WholeUnits(v, scale int64) int64 {
	if scale > plan.MaxDigits {
		return 0
	}
	return v / tens(scale)
}

// FormatDecimal writes a decimal with all its digits.
func FormatDecimal(v, scale int64) string { return string(text.AppendDecimal(nil, v, int(scale))) }

// DecimalOf rounds a number to digits behind the point, halves away from zero: those of its
// shortest decimal.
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

// DecimalOfString parses a number that has no more digits behind the point.
func DecimalOfString(e *error, s string, digits int64) int64 {
	n, err := text.Decimal(asInJSON(s), int(digits))
	if err != nil {
		fail(e, fmt.Errorf("%w %q to a decimal: %w", ErrConvert, s, err))
	}
	return n
}
