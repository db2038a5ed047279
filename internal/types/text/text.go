// Package text parses and formats single values, in the same way for every format. Numbers use JSON syntax.
// Timestamps use a layout of package time; an empty layout means ISO 8601, and a missing zone means UTC. Durations
// are written as "1h30m" or in ISO 8601.
//
// Errors never include the value, because the reasons for rejected rows are shown to people who may not be allowed
// to see the rows. Parsers never accept a value that does not fit its type, and never round an integer.
package text

import (
	"errors"
	"math"
	"math/bits"
	"strconv"
	"unsafe"
)

// Errors for invalid values, for use with errors.Is.
var (
	ErrSyntax = errors.New("not a number")
	ErrRange  = errors.New("out of range")
	ErrFinite = errors.New(`not a finite number; if a file uses NaN for missing values, add null="NaN" to its @source`)

	ErrUTF8     = errors.New(`the text is not UTF-8; if a Windows program saved it, add encoding="windows-1252" to @source`)
	ErrEncoding = errors.New("the text has bytes that are invalid in its encoding; check encoding= on @source")
)

// EncodingError returns the error for bytes that are invalid in the source's encoding. encoding is "" if the source
// does not specify one.
func EncodingError(encoding string) error {
	if encoding == "" {
		return ErrUTF8
	}
	return ErrEncoding
}

// unsafeString returns b as a string without copying. The string must not outlive the call that it is passed to.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Int parses a decimal integer of the given bit size: an optional minus sign, and digits without leading zeros.
func Int(b []byte, bits int) (int64, error) {
	s, neg := b, false
	if len(s) > 0 && s[0] == '-' {
		s, neg = s[1:], true
	}
	u, err := parseDigits(s)
	if err != nil {
		return 0, err
	}
	limit := uint64(1) << (bits - 1)
	if neg {
		if u > limit {
			return 0, ErrRange
		}
		return -int64(u), nil
	}
	if u >= limit {
		return 0, ErrRange
	}
	return int64(u), nil
}

// Uint parses an unsigned decimal integer of the given bit size.
func Uint(b []byte, bits int) (uint64, error) {
	u, err := parseDigits(b)
	if err == nil && bits < 64 && u >= 1<<bits {
		err = ErrRange
	}
	return u, err
}

func parseDigits(s []byte) (uint64, error) {
	if len(s) == 0 || len(s) > 1 && s[0] == '0' {
		return 0, ErrSyntax
	}
	var u uint64
	for i, c := range s {
		d := uint64(c - '0')
		if d > 9 {
			return 0, ErrSyntax
		}
		if i >= 18 && (u > math.MaxUint64/10 || u == math.MaxUint64/10 && d > math.MaxUint64%10) {
			return 0, ErrRange
		}
		u = u*10 + d
	}
	return u, nil
}

// ScanInt parses the integer at the start of b in one pass, and returns its value and length. The integer must be
// valid for Int, have at most 18 digits, and be followed by a byte that cannot be part of a number. Otherwise the
// length is 0, and the caller must take the slow path.
func ScanInt(b []byte) (v int64, n int) {
	i := 0
	if len(b) > 0 && b[0] == '-' {
		i = 1
	}
	first := i
	var u int64
	for i < len(b) && b[i]-'0' <= 9 {
		u = u*10 + int64(b[i]-'0')
		i++
		if i-first > 18 {
			return 0, 0
		}
	}
	if i == first || i >= len(b) || isNumberByte(b[i]) || b[first] == '0' && i-first > 1 {
		return 0, 0
	}
	if first == 1 {
		u = -u
	}
	return u, i
}

// ScanFloat is like ScanInt, for decimals without an exponent that qualify for the fast path of Float.
func ScanFloat(b []byte) (f float64, n int) {
	i := 0
	if len(b) > 0 && b[0] == '-' {
		i = 1
	}
	first := i
	var m uint64
	for i < len(b) && b[i]-'0' <= 9 && i-first < 16 {
		m = m*10 + uint64(b[i]-'0')
		i++
	}
	if i == first || i >= len(b) || b[first] == '0' && i-first > 1 {
		return 0, 0
	}
	frac := 0
	if b[i] == '.' {
		i++
		for i < len(b) && b[i]-'0' <= 9 && i-first < 17 {
			m = m*10 + uint64(b[i]-'0')
			i++
			frac++
		}
		if frac == 0 || i >= len(b) {
			return 0, 0
		}
	}
	if isNumberByte(b[i]) || m >= 1<<53 {
		return 0, 0
	}
	f = float64(m) / pow10[frac]
	if first == 1 {
		f = -f
	}
	return f, i
}

func isNumberByte(c byte) bool {
	return c-'0' <= 9 || c == '.' || c == 'e' || c == 'E' || c == '-' || c == '+'
}

var pow10 = [...]float64{
	1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11,
	1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22,
}

// Float parses a JSON number. Short decimals are converted exactly with Clinger's fast path (W. D. Clinger, How to
// Read Floating Point Numbers Accurately, 1990). All others are passed to strconv.
func Float(b []byte, bits int) (float64, error) {
	if !IsNumber(b) {
		return 0, ErrSyntax
	}
	if bits == 64 && len(b) <= 17 {
		s, neg := b, false
		if s[0] == '-' {
			s, neg = s[1:], true
		}
		var m uint64
		frac, plain := 0, true
		point := false
		for _, c := range s {
			if c == '.' {
				point = true
				continue
			}
			d := c - '0'
			if d > 9 {
				plain = false
				break
			}
			m = m*10 + uint64(d)
			if point {
				frac++
			}
		}
		if plain && m < 1<<53 {
			f := float64(m) / pow10[frac]
			if neg {
				f = -f
			}
			return f, nil
		}
	}
	f, err := strconv.ParseFloat(unsafeString(b), bits)
	if err != nil {
		return 0, ErrRange
	}
	return f, nil
}

// IsNumber reports whether b is a number as defined in RFC 8259, section 6.
func IsNumber(b []byte) bool {
	i, n := 0, len(b)
	if i < n && b[i] == '-' {
		i++
	}
	switch {
	case i < n && b[i] == '0':
		i++
	case i < n && '1' <= b[i] && b[i] <= '9':
		for i < n && b[i]-'0' <= 9 {
			i++
		}
	default:
		return false
	}
	if i < n && b[i] == '.' {
		i++
		start := i
		for i < n && b[i]-'0' <= 9 {
			i++
		}
		if i == start {
			return false
		}
	}
	if i < n && (b[i] == 'e' || b[i] == 'E') {
		i++
		if i < n && (b[i] == '+' || b[i] == '-') {
			i++
		}
		start := i
		for i < n && b[i]-'0' <= 9 {
			i++
		}
		if i == start {
			return false
		}
	}
	return i == n
}

// A number below maxShort with up to shortDigits fractional digits has at most 15 digits in total. No two 15-digit
// decimals map to the same float64, so such a decimal is the shortest form of f if it parses back to f.
const (
	shortDigits = 6
	maxShort    = 1e9
)

// appendShort appends f if it has at most shortDigits fractional digits, in about half the time that strconv takes.
// Otherwise it returns false.
func appendShort(dst []byte, f float64) ([]byte, bool) {
	const scale = 1e6 // 10 to the power of shortDigits
	n := uint64(math.Abs(f)*scale + 0.5)
	if float64(n)/scale != math.Abs(f) { // both operands are exact, so the quotient is the float that the decimal parses to
		return dst, false
	}
	if math.Signbit(f) {
		dst = append(dst, '-')
	}
	whole, fraction := n/scale, n%scale
	digits := unpackDigits(fraction) >> (8 * (8 - shortDigits))
	return appendDigits(append(AppendInt(dst, int64(whole)), '.'), digits, 8-bits.LeadingZeros64(digits)/8), true
}

// AppendFloat appends the shortest decimal that parses back to f, in the format of encoding/json. It returns an
// error if f is not finite.
func AppendFloat(dst []byte, f float64, bits int) ([]byte, error) {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return dst, ErrFinite
	}
	abs := math.Abs(f)
	format := byte('f')
	if abs != 0 {
		if bits == 64 && (abs < 1e-6 || abs >= 1e21) || bits == 32 && (float32(abs) < 1e-6 || float32(abs) >= 1e21) {
			format = 'e'
		}
	}
	// Integers of moderate size are the common case, and need no search for the shortest form.
	if i := int64(f); format == 'f' && abs < 1<<53 && float64(i) == f && (i != 0 || !math.Signbit(f)) {
		return AppendInt(dst, i), nil
	}
	if bits == 64 && format == 'f' && abs > 0 && abs < maxShort {
		if short, ok := appendShort(dst, f); ok {
			return short, nil
		}
	}
	dst = strconv.AppendFloat(dst, f, format, -1, bits)
	if format == 'e' { // shorten e-09 to e-9
		if n := len(dst); n >= 4 && dst[n-4] == 'e' && (dst[n-3] == '-' || dst[n-3] == '+') && dst[n-2] == '0' {
			dst[n-2] = dst[n-1]
			dst = dst[:n-1]
		}
	}
	return dst, nil
}
