package text

import (
	"bytes"
	"errors"
	"strconv"
)

// ErrRounded is the error for a number that would lose digits as a float. It applies only if the column's float type
// was inferred from a sample.
var ErrRounded = errors.New("the number would lose digits as a float; declare the column's type in a contract")

// PreservesDigits reports whether f, parsed from the JSON number b, preserves all digits of b. Programs print a
// float either with up to 17 digits or with more digits of its exact binary value. If b looks like a float that was
// printed in one of those ways, its fractional digits count as preserved.
func PreservesDigits(b []byte, f float64) bool {
	return len(b) <= exactDigits || preservesLongNumber(b, f)
}

// exactDigits is the number of decimal digits that every float64 preserves.
const exactDigits = 15

func preservesLongNumber(b []byte, f float64) bool {
	var scratch [3][40]byte
	digits, intDigits := significantDigits(scratch[0][:0], b)
	if len(digits) <= exactDigits || len(digits) <= 17 && intDigits <= 9 { // the error is at most 1e-9
		return true
	}
	matchesPrecision := func(precision int) bool {
		formatted, _ := significantDigits(scratch[1][:0], strconv.AppendFloat(scratch[2][:0], f, 'e', precision, 64))
		return bytes.Equal(digits, formatted)
	}
	return matchesPrecision(-1) || len(digits) > intDigits && matchesPrecision(len(digits)-1)
}

// PreservesSingle is like PreservesDigits for a 32-bit float.
func PreservesSingle(b []byte, f float64) bool {
	var scratch [3][40]byte
	digits, _ := significantDigits(scratch[0][:0], b)
	matchesPrecision := func(precision int) bool {
		formatted, _ := significantDigits(scratch[1][:0], strconv.AppendFloat(scratch[2][:0], f, 'e', precision, 32))
		return bytes.Equal(digits, formatted)
	}
	return matchesPrecision(-1) || matchesPrecision(len(digits)-1)
}

// significantDigits appends the digits of a number without leading and trailing zeros. intDigits is the number of
// digits before the decimal point.
func significantDigits(dst, b []byte) (digits []byte, intDigits int) {
	afterPoint := false
	for _, c := range b {
		if c|0x20 == 'e' {
			break
		}
		afterPoint = afterPoint || c == '.'
		if c-'0' > 9 || c == '0' && len(dst) == 0 {
			continue
		}
		dst = append(dst, c)
		if !afterPoint {
			intDigits++
		}
	}
	return bytes.TrimRight(dst, "0"), intDigits
}

// Widen returns the float64 with the same shortest decimal form as the float32 in f: 19.99 instead of
// 19.989999771118164.
func Widen(f float64) float64 {
	var digits [32]byte
	if wide, err := strconv.ParseFloat(string(strconv.AppendFloat(digits[:0], f, 'g', -1, 32)), 64); err == nil {
		return wide
	}
	return f
}
