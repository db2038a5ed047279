package ops

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/sdk"
)

// This file implements the conversions of the cast step. Each function is named TargetFromSource. bits is the width
// of the target number or, when converting to text, of the source number. A conversion fails if it would change the
// value: for example, 1.5 to an integer, 300 to an int8, or 2 to a boolean.

// failConversion records the error for a value that cannot be converted.
func failConversion(e *error, v any, target string) {
	if s, ok := v.(string); ok {
		v = fmt.Sprintf("%.100q", s)
	}
	fail(e, fmt.Errorf("%w %v to %s", ErrConvert, v, target))
}

func intName(bits int) string { return "a signed " + strconv.Itoa(bits) + "-bit integer" }

func uintName(bits int) string { return "an unsigned " + strconv.Itoa(bits) + "-bit integer" }

// IntFromInt returns v, which must fit in a signed integer of the given width.
func IntFromInt(e *error, v int64, bits int) int64 {
	if s := 64 - bits; v<<s>>s != v {
		failConversion(e, v, intName(bits))
		return 0
	}
	return v
}

// IntFromUint returns v, which must fit in a signed integer of the given width.
func IntFromUint(e *error, v uint64, bits int) int64 {
	if v >= 1<<(bits-1) {
		failConversion(e, v, intName(bits))
		return 0
	}
	return int64(v)
}

// IntFromFloat converts v, which must be a whole number within range.
func IntFromFloat(e *error, v float64, bits int) int64 {
	if limit := math.Ldexp(1, bits-1); v != math.Trunc(v) || !(v >= -limit && v < limit) {
		failConversion(e, v, intName(bits))
		return 0
	}
	return int64(v)
}

// trimZeroFraction removes surrounding whitespace and an all-zero fraction from a number.
func trimZeroFraction(s string) string {
	s = strings.TrimSpace(s)
	if i := strings.IndexByte(s, '.'); i > 0 && strings.Trim(s[i+1:], "0") == "" {
		return s[:i]
	}
	return s
}

// toJSONNumber normalizes a number to JSON syntax: no whitespace, plus sign or leading zeros, and digits on both
// sides of any decimal point. Invalid input stays invalid.
func toJSONNumber(s string) []byte {
	s, sign := strings.TrimSpace(s), ""
	if rest, negative := strings.CutPrefix(s, "-"); negative {
		s, sign = rest, "-"
	} else {
		s = strings.TrimPrefix(s, "+")
	}
	const digits = "0123456789"
	rest := strings.TrimLeft(s, digits)
	integer := s[:len(s)-len(rest)]
	if fraction, point := strings.CutPrefix(rest, "."); point && strings.TrimLeft(fraction, digits) == fraction {
		if fraction == "" || fraction[0]|0x20 == 'e' {
			rest = fraction
		}
	} else if point {
		integer = "0" + integer
	}
	if integer == "" {
		return nil
	}
	return []byte(sign + cmp.Or(strings.TrimLeft(integer, "0"), "0") + rest)
}

// IntFromText parses a decimal integer.
func IntFromText(e *error, v string, bits int) int64 {
	n, err := strconv.ParseInt(trimZeroFraction(v), 10, bits)
	if err != nil {
		failConversion(e, v, intName(bits))
		return 0
	}
	return n
}

// IntFromBool returns 1 for true and 0 for false.
func IntFromBool(_ *error, v bool, _ int) int64 {
	if v {
		return 1
	}
	return 0
}

// UintFromInt returns v, which must fit in an unsigned integer of the given width.
func UintFromInt(e *error, v int64, bits int) uint64 {
	if v < 0 || bits < 64 && v>>bits != 0 {
		failConversion(e, v, uintName(bits))
		return 0
	}
	return uint64(v)
}

// UintFromUint returns v, which must fit in an unsigned integer of the given width.
func UintFromUint(e *error, v uint64, bits int) uint64 {
	if bits < 64 && v>>bits != 0 {
		failConversion(e, v, uintName(bits))
		return 0
	}
	return v
}

// UintFromFloat converts v, which must be a whole number within range.
func UintFromFloat(e *error, v float64, bits int) uint64 {
	if v != math.Trunc(v) || !(v >= 0 && v < math.Ldexp(1, bits)) {
		failConversion(e, v, uintName(bits))
		return 0
	}
	return uint64(v)
}

// UintFromText parses an unsigned decimal integer.
func UintFromText(e *error, v string, bits int) uint64 {
	n, err := strconv.ParseUint(strings.TrimPrefix(trimZeroFraction(v), "+"), 10, bits)
	if err != nil {
		failConversion(e, v, uintName(bits))
		return 0
	}
	return n
}

// UintFromBool returns 1 for true and 0 for false.
func UintFromBool(e *error, v bool, bits int) uint64 { return uint64(IntFromBool(e, v, bits)) }

// FloatFromInt returns the float nearest to v.
func FloatFromInt(_ *error, v int64, bits int) float64 { return roundToWidth(float64(v), bits) }

const unchangedFloat = "a float without changing it; use float() to round it"

// IsExactFloat reports whether a float64 holds v exactly.
func IsExactFloat(v int64) bool {
	f := float64(v)
	return f < 1<<63 && int64(f) == v
}

// ExactFloatFromInt converts v to a float, and fails if the conversion is not exact.
func ExactFloatFromInt(e *error, v int64) float64 {
	if !IsExactFloat(v) {
		failConversion(e, v, unchangedFloat)
	}
	return float64(v)
}

// ExactFloatFromDecimal converts a decimal, and fails unless the float prints as the same number.
func ExactFloatFromDecimal(e *error, v *big.Int, scale int) float64 {
	var buf [48]byte
	digits := text.AppendBig(buf[:0], v, scale)
	f, err := strconv.ParseFloat(string(digits), 64)
	if err != nil || !text.PreservesDigits(digits, f) {
		fail(e, fmt.Errorf("%w %s to %s", ErrConvert, string(digits), unchangedFloat))
	}
	return f
}

// FloatFromUint returns the float nearest to v.
func FloatFromUint(_ *error, v uint64, bits int) float64 { return roundToWidth(float64(v), bits) }

// FloatFromFloat rounds v to a float of the given width.
func FloatFromFloat(e *error, v float64, bits int) float64 {
	if bits == 32 && math.Abs(v) > math.MaxFloat32 && !math.IsInf(v, 0) {
		failConversion(e, v, "a 32-bit float")
		return 0
	}
	return roundToWidth(v, bits)
}

func roundToWidth(v float64, bits int) float64 {
	if bits == 32 {
		return float64(float32(v))
	}
	return v
}

// FloatFromText parses a decimal number.
func FloatFromText(e *error, v string, bits int) float64 {
	s := strings.TrimSpace(v)
	f, err := strconv.ParseFloat(s, bits)
	if err != nil || strings.Trim(s, "0123456789+-.eE") != "" { // reject hexadecimal floats, infinity and NaN
		failConversion(e, v, "a number")
		return 0
	}
	return f
}

// TextFromInt returns v in decimal.
func TextFromInt(_ *error, v int64, _ int) string { return strconv.FormatInt(v, 10) }

// TextFromUint returns v in decimal.
func TextFromUint(_ *error, v uint64, _ int) string { return strconv.FormatUint(v, 10) }

// TextFromFloat formats v in the same way as in output files.
func TextFromFloat(e *error, v float64, bits int) string {
	out, err := text.AppendFloat(nil, v, bits)
	if err != nil {
		failConversion(e, v, "text")
	}
	return string(out)
}

// TextFromText returns v.
func TextFromText(_ *error, v string, _ int) string { return v }

// TextFromBool returns true or false.
func TextFromBool(_ *error, v bool, _ int) string { return strconv.FormatBool(v) }

// TextFromTime formats v as RFC 3339 in UTC.
func TextFromTime(_ *error, v time.Time, _ int) string { return string(text.AppendTime(nil, v, "")) }

// TextFromDuration formats v in the form 1h30m0s.
func TextFromDuration(_ *error, v time.Duration, _ int) string { return v.String() }

// BoolFromInt converts 1 to true and 0 to false. Other values fail.
func BoolFromInt(e *error, v int64, _ int) bool {
	if v != 0 && v != 1 {
		failConversion(e, v, "true or false")
	}
	return v == 1
}

// BoolFromUint converts 1 to true and 0 to false. Other values fail.
func BoolFromUint(e *error, v uint64, _ int) bool {
	if v > 1 {
		failConversion(e, v, "true or false")
	}
	return v == 1
}

// BoolFromText parses true, t, yes, y, 1 and their opposites, ignoring case.
func BoolFromText(e *error, v string, _ int) bool {
	b, err := text.Bool([]byte(strings.TrimSpace(v)))
	if err != nil {
		failConversion(e, v, "true or false")
	}
	return b
}

// BoolFromBool returns v.
func BoolFromBool(_ *error, v bool, _ int) bool { return v }

// TimeFromText parses an ISO 8601 timestamp. A timestamp without a zone is in UTC.
func TimeFromText(e *error, v string, _ int) time.Time {
	t, err := text.Time([]byte(strings.TrimSpace(v)), "")
	if err != nil {
		failConversion(e, v, "a time")
	}
	return t
}

// TimeFromTime returns v.
func TimeFromTime(_ *error, v time.Time, _ int) time.Time { return v }

// DurationFromText parses a duration in the same way as in input files.
func DurationFromText(e *error, v string, _ int) time.Duration {
	d, err := text.Duration([]byte(strings.TrimSpace(v)))
	if err != nil {
		failConversion(e, v, "a duration such as 1h30m")
	}
	return d
}

// DurationFromDuration returns v.
func DurationFromDuration(_ *error, v time.Duration, _ int) time.Duration { return v }

// DateFromText parses an ISO 8601 timestamp and returns its date.
func DateFromText(e *error, v string, _ int) time.Time { return Date(TimeFromText(e, v, 0)) }

// DateFromTime returns the date of v.
func DateFromTime(_ *error, v time.Time, _ int) time.Time { return Date(v) }

// DateFromDate returns v.
func DateFromDate(_ *error, v time.Time, _ int) time.Time { return v }

// TimeFromDate returns the start of the day.
func TimeFromDate(_ *error, v time.Time, _ int) time.Time { return v }

// TextFromDate formats the date in the form 2024-05-01.
func TextFromDate(_ *error, v time.Time, _ int) string {
	return string(text.AppendTime(nil, v, time.DateOnly))
}

// JSONFromText parses JSON text.
func JSONFromText(e *error, v string, _ int) sdk.JSON { return JSONOfString(e, v) }

// JSONFromJSON returns v.
func JSONFromJSON(_ *error, v sdk.JSON, _ int) sdk.JSON { return v }

// TextFromJSON returns v as JSON text.
func TextFromJSON(_ *error, v sdk.JSON, _ int) string { return string(v) }

func decimalName(scale int) string {
	return "a decimal with " + strconv.Itoa(scale) + " decimal places"
}

// DecimalFromDecimal changes the scale of v by delta. If delta is negative, the removed digits must be zeros.
func DecimalFromDecimal(e *error, v int64, delta int) int64 {
	if delta >= 0 {
		return FitDecimal(e, MulInt(e, v, pow10(int64(delta))))
	}
	unit := pow10(int64(-delta))
	if v%unit != 0 {
		fail(e, fmt.Errorf("%w a decimal to one with %d fewer decimal places", ErrConvert, -delta))
	}
	return v / unit
}

// DecimalFromInt converts v to a decimal with the given scale.
func DecimalFromInt(e *error, v int64, scale int) int64 { return DecimalFromDecimal(e, v, scale) }

// DecimalFromUint converts v to a decimal with the given scale.
func DecimalFromUint(e *error, v uint64, scale int) int64 {
	return DecimalFromDecimal(e, Signed(e, v), scale)
}

// DecimalFromFloat converts v, whose shortest decimal representation must have at most scale decimal places.
func DecimalFromFloat(e *error, v float64, scale int) int64 {
	n, err := text.Decimal([]byte(strconv.FormatFloat(v, 'f', -1, 64)), scale)
	if err != nil {
		failConversion(e, v, decimalName(scale)+"; use decimal() to round it")
	}
	return n
}

// DecimalFromText parses a number.
func DecimalFromText(e *error, v string, scale int) int64 {
	n, err := text.Decimal(toJSONNumber(v), scale)
	if err != nil {
		failConversion(e, v, decimalName(scale))
	}
	return n
}

// IntFromDecimal converts v, which must be a whole number.
func IntFromDecimal(e *error, v int64, scale int) int64 {
	if unit := pow10(int64(scale)); v%unit != 0 {
		failConversion(e, FormatDecimal(v, int64(scale)), "an integer")
	}
	return WholeUnits(v, int64(scale))
}

// TextFromDecimal formats v with all its decimal places.
func TextFromDecimal(_ *error, v int64, scale int) string { return FormatDecimal(v, int64(scale)) }
