package text

import (
	"bytes"

	"github.com/runink/runink/internal/plan"
)

// Matcher returns the length of the value at the start of b if the value is in canonical form, exactly as this
// package would write it. Otherwise it returns 0. It may also return 0 for some canonical values.
type Matcher func(b []byte) int

// CanonicalMatcher returns the matcher for a numeric or boolean field, or nil if the field's type has none.
func CanonicalMatcher(f *plan.Field) Matcher {
	if scale, ok := plan.Scale(f.Type); ok {
		return func(b []byte) int { return matchDecimal(b, scale) }
	}
	switch f.Type {
	case "bool":
		return matchBool
	case "int", "int64":
		return func(b []byte) int { return matchInt(b, 18) }
	case "int32":
		return func(b []byte) int { return matchInt(b, 9) }
	case "int16":
		return func(b []byte) int { return matchInt(b, 4) }
	case "int8":
		return func(b []byte) int { return matchInt(b, 2) }
	case "float64": // no two decimals with this many digits map to the same float
		return func(b []byte) int { return matchFloat(b, 15) }
	case "float32":
		return func(b []byte) int { return matchFloat(b, 6) }
	}
	return nil
}

func matchBool(b []byte) int {
	switch {
	case bytes.HasPrefix(b, []byte("true")):
		return 4
	case bytes.HasPrefix(b, []byte("false")):
		return 5
	}
	return 0
}

// matchDigits returns the length of the unsigned integer at the start of b, or 0 if it has leading zeros.
func matchDigits(b []byte) int {
	n := 0
	for n < len(b) && b[n]-'0' <= 9 {
		n++
	}
	if n > 1 && b[0] == '0' {
		return 0
	}
	return n
}

func matchInt(b []byte, digits int) int {
	sign := 0
	if len(b) > 0 && b[0] == '-' {
		sign = 1
	}
	n := matchDigits(b[sign:])
	if n == 0 || n > digits || sign > 0 && b[1] == '0' {
		return 0
	}
	return sign + n
}

func matchFloat(b []byte, digits int) int {
	sign := 0
	if len(b) > 0 && b[0] == '-' {
		sign = 1
	}
	n := matchDigits(b[sign:])
	point := sign + n
	if n == 0 || point == len(b) || b[point] != '.' {
		return matchInt(b, digits)
	}
	end := point + 1
	for end < len(b) && b[end]-'0' <= 9 {
		end++
	}
	switch fraction := b[point+1 : end]; {
	case len(fraction) == 0, n+len(fraction) > digits, fraction[len(fraction)-1] == '0':
		return 0
	case b[sign] == '0' && bytes.HasPrefix(fraction, []byte("000000")): // the canonical form would have an exponent
		return 0
	}
	return end
}

func matchDecimal(b []byte, scale int) int {
	if scale == 0 {
		return matchInt(b, 18)
	}
	sign := 0
	if len(b) > 0 && b[0] == '-' {
		sign = 1
	}
	n := matchDigits(b[sign:])
	point := sign + n
	end := point + 1 + scale
	if n == 0 || n+scale > 18 || end > len(b) || b[point] != '.' {
		return 0
	}
	zero := b[sign] == '0'
	for _, c := range b[point+1 : end] {
		if c-'0' > 9 {
			return 0
		}
		zero = zero && c == '0'
	}
	if zero && sign > 0 {
		return 0
	}
	return end
}

// IsCanonicalTime reports whether b is a timestamp that AppendTime would write identically.
func IsCanonicalTime(b []byte, layout string) bool {
	t, err := Time(b, layout)
	if err != nil {
		return false
	}
	var buf [64]byte
	return bytes.Equal(AppendTime(buf[:0], t, layout), b)
}
