package ops

import "math"

// Same returns v.
func Same[T any](v T) T { return v }

// Min returns the smaller number, or NaN if either is NaN.
func Min[T int64 | float64](a, b T) T { return min(a, b) }

// Max returns the larger number, or NaN if either is NaN.
func Max[T int64 | float64](a, b T) T { return max(a, b) }

// Sign returns -1, 0 or 1, or NaN if v is NaN.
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

// RoundTo rounds v to the given number of decimal places, with halves away from zero. Negative digits round to tens,
// hundreds and so on.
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
	// If the product overflows or is too large to have a fraction, v has no further digits to round.
	scaled := v * unit
	if math.Abs(scaled) >= 1<<52 {
		return v
	}
	return math.Round(scaled) / unit
}

// Log is like math.Log, but is also correct for subnormal floats, which math.Log gets wrong on amd64.
func Log(v float64) float64 {
	if v > 0 && v < 0x1p-1022 {
		return math.Log(v*0x1p64) - 64*math.Ln2
	}
	return math.Log(v)
}

// Pow is like math.Pow, but is also correct for a subnormal v. math.Pow takes the logarithm of v if the exponent has
// a fraction (see Log).
func Pow(v, exponent float64) float64 {
	if v > 0 && v < 0x1p-1022 {
		return math.Pow(v*0x1p64, exponent) * math.Pow(0x1p-64, exponent)
	}
	return math.Pow(v, exponent)
}

// Log10 is like Log, but for base 10.
func Log10(v float64) float64 {
	if v > 0 && v < 0x1p-1022 {
		return Log(v) / math.Ln10
	}
	return math.Log10(v)
}

// nearOne is the distance from 1 within which some functions of package math lose digits to cancellation.
const nearOne = 0.01

// Log2 returns the binary logarithm.
func Log2(v float64) float64 {
	if math.Abs(v-1) < nearOne {
		return math.Log(v) / math.Ln2
	}
	return math.Log2(v)
}

// Asin returns the arcsine.
func Asin(x float64) float64 {
	if 1-math.Abs(x) < nearOne {
		return math.Atan2(x, math.Sqrt((1-x)*(1+x)))
	}
	return math.Asin(x)
}

// Acos returns the arccosine.
func Acos(x float64) float64 {
	if 1-math.Abs(x) < nearOne {
		return math.Atan2(math.Sqrt((1-x)*(1+x)), x)
	}
	return math.Acos(x)
}

// nearOverflow is the exponent above which package math can give an infinity for a finite result.
const nearOverflow = 709

// Exp returns e to the power of x.
func Exp(x float64) float64 {
	if x > nearOverflow {
		return math.Exp(x-1) * math.E
	}
	return math.Exp(x)
}

// Cosh returns the hyperbolic cosine.
func Cosh(x float64) float64 {
	if math.Abs(x) > nearOverflow {
		root := math.Exp(math.Abs(x) / 2)
		return root / 2 * root
	}
	return math.Cosh(x)
}

// Sinh returns the hyperbolic sine.
func Sinh(x float64) float64 {
	if math.Abs(x) > nearOverflow {
		return math.Copysign(Cosh(x), x)
	}
	return math.Sinh(x)
}
