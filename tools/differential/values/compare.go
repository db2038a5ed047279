package values

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var number = regexp.MustCompile(`-?(\d+(\.\d+)?(e[+-]?\d+)?|nan)`)

// Equal reports whether two values of a DuckDB type are the same. Each is DuckDB's CAST(x AS VARCHAR), or nil for null.
// Only the sign of NaN, which depends on the processor, may differ.
func Equal(duckDBType string, a, b *string) bool {
	return compare(duckDBType, a, b, func(x, y string) bool { return x == y })
}

// Close is like Equal, for computed values: floats may differ in their last digits, and in the sign of zero.
func Close(duckDBType string, a, b *string) bool {
	tolerance := 1e-12
	if strings.Contains(duckDBType, "FLOAT") {
		tolerance = 1e-6
	}
	return compare(duckDBType, a, b, func(x, y string) bool { return x == y || closeFloats(x, y, tolerance) })
}

func closeFloats(a, b string, tolerance float64) bool {
	// DuckDB prints every finite float with a point or an exponent, so this is an integer in a struct or a map.
	if !strings.ContainsAny(a+b, ".e") {
		return false
	}
	x, errX := strconv.ParseFloat(a, 64)
	y, errY := strconv.ParseFloat(b, 64)
	return errX == nil && errY == nil && math.Abs(x-y) <= tolerance*math.Abs(y)
}

func compare(duckDBType string, a, b *string, sameNumber func(x, y string) bool) bool {
	if a == nil || b == nil {
		return a == b
	}
	if *a == *b {
		return true
	}
	if !strings.Contains(duckDBType, "FLOAT") && !strings.Contains(duckDBType, "DOUBLE") {
		return false
	}
	x := strings.ReplaceAll(*a, "-nan", "nan")
	y := strings.ReplaceAll(*b, "-nan", "nan")
	return slices.Equal(number.Split(x, -1), number.Split(y, -1)) &&
		slices.EqualFunc(number.FindAllString(x, -1), number.FindAllString(y, -1), sameNumber)
}

// Describe prints a value for a message.
func Describe(value *string) string {
	if value == nil {
		return "NULL"
	}
	return strconv.Quote(*value)
}
