package ops

import "math"

// Same returns v.
func Same[T any](v T) T { return v }

// Min returns the smaller number; of a NaN and a number, NaN.
func Min[T int64 | float64](a, b T) T { return min(a, b) }

// Max returns the larger number; of a NaN and a number, NaN.
func Max[T int64 | float64](a, b T) T { return max(a, b) }

// Sign returns -1, 0 or 1; of a NaN, NaN.
func Sign[T int64 | float64](v T) T {
	switch {
	case v > 0:
		return 1
	case v < 0:
		return -1
	case v == 0:
		return 0
	}
	return v
}

// RoundTo rounds v to that many digits behind the point, halves away from zero. Negative
// digits round to tens, hundreds and so on.
func RoundTo(v float64, digits int64) float64 {
	if digits > 308 || math.IsNaN(v) || math.IsInf(v, 0) {
		return v
	}
	if digits < -308 {
		return 0
	}
	unit := math.Pow10(int(max(digits, -digits)))
	if digits < 0 {
		return math.Round(v/unit) * unit
	}
	// Where the product has no fraction or no room, v has no more digits than that.
	scaled := v * unit
	if math.Abs(scaled) >= 1<<52 {
		return v
	}
	return math.Round(scaled) / unit
}

// Log is math.Log, which on amd64 is wrong for floats below the normal range.
func Log(v float64) float64 {
	if v > 0 && v < 0x1p-1022 {
		return math.Log(v*0x1p64) - 64*math.Ln2
	}
	return math.Log(v)
}

// Pow is math.Pow, which takes the logarithm of v for a fraction in the exponent.
func Pow(v, exponent float64) float64 {
	if v > 0 && v < 0x1p-1022 {
		return math.Pow(v*0x1p64, exponent) * math.Pow(0x1p-64, exponent)
	}
	return math.Pow(v, exponent)
}

// Log10 is Log to base 10.
func Log10(v float64) float64 {
	if v > 0 && v < 0x1p-1022 {
		return Log(v) / math.Ln10
	}
	return math.Log10(v)
}
