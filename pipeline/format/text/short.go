package text

import (
	"encoding/binary"
	"math/bits"
	"strconv"
)

// This file reads and writes digits eight at a time. Its readers take the number at the start of a text, and return
// how many bytes it has. That is 0 for a long or unusual number, and near the end of the text. The caller checks that the number ends there.

const ahead = 24

// eight returns the number of the first digits of a text, at most 8, and how many there are.
func eight(b []byte) (v uint64, n int) {
	w := binary.LittleEndian.Uint64(b) ^ 0x3030303030303030
	n = bits.TrailingZeros64((w+0x7676767676767676|w)&0x8080808080808080) / 8
	v = (w << (uint(64-8*n) & 63) * (10<<8 + 1) >> 8) & 0x00ff00ff00ff00ff
	return ((v * (100<<16 + 1) >> 16) & 0x0000ffff0000ffff) * (10000<<32 + 1) >> 32, n
}

// minus is 1 for a minus sign, and else 0.
func minus(c byte) int { return int((uint32(c^'-') - 1) >> 31) }

// ShortInt is Int for up to 8 digits.
func ShortInt(b []byte) (int64, int) {
	if len(b) < ahead {
		return 0, 0
	}
	sign := minus(b[0])
	v, n := eight(b[sign:])
	if v < least[n&15] {
		return 0, 0
	}
	return (int64(v) ^ -int64(sign)) + int64(sign), sign + n
}

// least is the least number of so many digits without a leading zero.
var least = [16]uint64{1<<64 - 1, 0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7}

var tens = [...]uint64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11}

// shortNumber reads up to 7 digits before the point and 8 behind it as one integer.
func shortNumber(b []byte) (v uint64, behind, sign, n int) {
	if len(b) < ahead {
		return 0, 0, 0, 0
	}
	sign = minus(b[0])
	if v, n = eight(b[sign:]); v < least[n&15] || n == 8 {
		return 0, 0, 0, 0
	}
	if n += sign; b[n] != '.' {
		return v, 0, sign, n
	}
	rest, behind := eight(b[n+1:])
	if behind == 0 {
		return 0, 0, 0, 0
	}
	return v*tens[behind] + rest, behind, sign, n + 1 + behind
}

// ShortFloat is Float of 64 bits.
func ShortFloat(b []byte) (float64, int) {
	v, behind, sign, n := shortNumber(b)
	return float64(int64(v)) / pow10[behind] * float64(1-2*sign), n
}

// ShortDecimal is Decimal.
func ShortDecimal(b []byte, scale int) (int64, int) {
	v, behind, sign, n := shortNumber(b)
	if scale >= len(tens) || behind > scale {
		return 0, 0
	}
	return int64(v*tens[scale-behind]) * int64(1-2*sign), n
}

// spread returns the 8 digits of a number in the bytes of a word, the first in the lowest.
func spread(v uint64) uint64 {
	w := v/10000 | v%10000<<32
	high := (w * 10486 >> 20) & 0x0000007f0000007f // each half divided by 100
	w = high | (w-100*high)<<16
	high = (w * 103 >> 10) & 0x000f000f000f000f // each quarter divided by 10
	return high | (w-10*high)<<8
}

// appendDigits appends the first n digits of such a word.
func appendDigits(dst []byte, digits uint64, n int) []byte {
	return binary.LittleEndian.AppendUint64(dst, digits|0x3030303030303030)[:len(dst)+n]
}

// AppendInt is that of package strconv for the base 10.
func AppendInt(dst []byte, v int64) []byte {
	if uint64(v) >= 1e8 {
		return strconv.AppendInt(dst, v, 10)
	}
	digits := spread(uint64(v))
	zeros := bits.TrailingZeros64(digits|1<<56) / 8
	return appendDigits(dst, digits>>(8*zeros), 8-zeros)
}
