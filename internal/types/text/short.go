package text

import (
	"encoding/binary"
	"math/bits"
	"strconv"
)

// This file parses and formats digits eight at a time. The parsers read the number at the start of their input and
// return its length in bytes. They return 0 if the number is long or unusual, or if fewer than lookahead bytes
// remain. The caller must check that the number really ends after that length.

const lookahead = 24

// parseEightDigits parses up to 8 leading digits of b, and returns their value and their count.
func parseEightDigits(b []byte) (v uint64, n int) {
	w := binary.LittleEndian.Uint64(b) ^ 0x3030303030303030
	n = bits.TrailingZeros64((w+0x7676767676767676|w)&0x8080808080808080) / 8
	v = (w << (uint(64-8*n) & 63) * (10<<8 + 1) >> 8) & 0x00ff00ff00ff00ff
	return ((v * (100<<16 + 1) >> 16) & 0x0000ffff0000ffff) * (10000<<32 + 1) >> 32, n
}

// minusBit returns 1 if c is a minus sign, and 0 otherwise.
func minusBit(c byte) int { return int((uint32(c^'-') - 1) >> 31) }

// ShortInt is the fast path of Int, for up to 8 digits.
func ShortInt(b []byte) (int64, int) {
	if len(b) < lookahead {
		return 0, 0
	}
	sign := minusBit(b[0])
	v, n := parseEightDigits(b[sign:])
	if v < minByDigits[n&15] {
		return 0, 0
	}
	return (int64(v) ^ -int64(sign)) + int64(sign), sign + n
}

// minByDigits[n] is the smallest n-digit number that has no leading zero.
var minByDigits = [16]uint64{1<<64 - 1, 0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7}

var intPow10 = [...]uint64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11}

// shortNumber parses up to 7 digits before the decimal point and up to 8 after it as one integer.
func shortNumber(b []byte) (v uint64, fracDigits, sign, n int) {
	if len(b) < lookahead {
		return 0, 0, 0, 0
	}
	sign = minusBit(b[0])
	if v, n = parseEightDigits(b[sign:]); v < minByDigits[n&15] || n == 8 {
		return 0, 0, 0, 0
	}
	if n += sign; b[n] != '.' {
		return v, 0, sign, n
	}
	fraction, fracDigits := parseEightDigits(b[n+1:])
	if fracDigits == 0 {
		return 0, 0, 0, 0
	}
	return v*intPow10[fracDigits] + fraction, fracDigits, sign, n + 1 + fracDigits
}

// ShortFloat is the fast path of Float, for 64 bits.
func ShortFloat(b []byte) (float64, int) {
	v, fracDigits, sign, n := shortNumber(b)
	return float64(int64(v)) / pow10[fracDigits] * float64(1-2*sign), n
}

// ShortDecimal is the fast path of Decimal.
func ShortDecimal(b []byte, scale int) (int64, int) {
	v, fracDigits, sign, n := shortNumber(b)
	if scale >= len(intPow10) || fracDigits > scale {
		return 0, 0
	}
	return int64(v*intPow10[scale-fracDigits]) * int64(1-2*sign), n
}

// unpackDigits returns the 8 decimal digits of v, one per byte, with the first digit in the lowest byte.
func unpackDigits(v uint64) uint64 {
	w := v/10000 | v%10000<<32
	high := (w * 10486 >> 20) & 0x0000007f0000007f // each half divided by 100
	w = high | (w-100*high)<<16
	high = (w * 103 >> 10) & 0x000f000f000f000f // each quarter divided by 10
	return high | (w-10*high)<<8
}

// appendDigits appends the first n digits of a word that unpackDigits returned.
func appendDigits(dst []byte, digits uint64, n int) []byte {
	return binary.LittleEndian.AppendUint64(dst, digits|0x3030303030303030)[:len(dst)+n]
}

// AppendInt is equivalent to strconv.AppendInt with base 10.
func AppendInt(dst []byte, v int64) []byte {
	if uint64(v) >= 1e8 {
		return strconv.AppendInt(dst, v, 10)
	}
	digits := unpackDigits(uint64(v))
	zeros := bits.TrailingZeros64(digits|1<<56) / 8
	return appendDigits(dst, digits>>(8*zeros), 8-zeros)
}

// ShortDate parses a date such as 2024-05-31 at the start of b, and returns its Unix time in seconds. The size is 0 for anything else.
func ShortDate(b []byte) (seconds int64, size int) {
	const layout = len("2024-05-31")
	if len(b) < layout || b[4] != '-' || b[7] != '-' {
		return 0, 0
	}
	le := binary.LittleEndian
	digits := (uint64(le.Uint32(b)) | uint64(le.Uint16(b[5:]))<<32 | uint64(le.Uint16(b[8:]))<<48) ^ 0x3030303030303030
	if (digits|(digits+0x0606060606060606))&0xf0f0f0f0f0f0f0f0 != 0 {
		return 0, 0
	}
	pairs := digits*10 + digits>>8
	year, month, day := uint32(byte(pairs))*100+uint32(byte(pairs>>16)), uint32(byte(pairs>>32)), uint32(byte(pairs>>48))
	if year == 0 || month-1 >= 12 || day == 0 || day > 28 && int(day) > daysIn(int(year), int(month)) {
		return 0, 0
	}
	// Years start in March, so that a leap day is the last one. https://howardhinnant.github.io/date_algorithms.html#days_from_civil
	beforeMarch := (month - 3) >> 31
	year, month = year-beforeMarch, month+12*beforeMarch-3
	const daysBefore1970 = 719_468
	days := year*365 + year/4 - year/100 + year/400 + (153*month+2)/5 + day - 1
	return (int64(days) - daysBefore1970) * 86400, layout
}
