package text

import (
	"encoding/binary"
	"math/bits"
)

// The functions of this file read the usual numbers eight bytes at a time. The number is the first n bytes of b, behind which
// they may look. For all other text they are false, and the caller takes the long way.

const (
	zeros = 0x3030303030303030
	tops  = 0x8080808080808080
)

// eight returns the number of the first n digits of a word, from 1 to 8. bad is not 0 if a byte is no digit.
func eight(w uint64, n int) (v, bad uint64) {
	w = (w ^ zeros) << (uint(64-8*n) & 63)
	v = (w * (10<<8 + 1) >> 8) & 0x00ff00ff00ff00ff
	v = (v * (100<<16 + 1) >> 16) & 0x0000ffff0000ffff
	return v * (10000<<32 + 1) >> 32, (w + 0x7676767676767676 | w) & tops
}

// ShortUint is Uint for up to 8 digits.
func ShortUint(b []byte, n int) (v uint64, ok bool) {
	if uint(n-1) >= 8 || len(b) < 8 || b[0] == '0' && n > 1 {
		return 0, false
	}
	v, bad := eight(binary.LittleEndian.Uint64(b), n)
	return v, bad == 0
}

// ShortNumber reads a number without exponent, of up to 7 digits before the point and 8 behind it. It returns them as one
// integer, and how many of them stood behind the point.
func ShortNumber(b []byte, n int) (v uint64, behind int, negative, ok bool) {
	if len(b) < 24 {
		return 0, 0, false, false
	}
	if negative = b[0] == '-'; negative {
		b, n = b[1:], n-1
	}
	w := binary.LittleEndian.Uint64(b)
	digit := w ^ zeros
	whole := bits.TrailingZeros64((digit+0x7676767676767676|digit)&tops) / 8
	if uint(whole-1) >= 7 || whole > n || b[0] == '0' && whole > 1 {
		return 0, 0, false, false
	}
	if v, _ = eight(w, whole); whole == n {
		return v, 0, negative, true
	}
	if behind = n - whole - 1; b[whole] != '.' || uint(behind-1) >= 8 {
		return 0, 0, false, false
	}
	rest, bad := eight(binary.LittleEndian.Uint64(b[whole+1:]), behind)
	return v*tens[behind] + rest, behind, negative, bad == 0
}

var tens = [...]uint64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11}

// ShortFloat is Float of 64 bits for what ShortNumber takes.
func ShortFloat(b []byte, n int) (float64, bool) {
	v, behind, negative, ok := ShortNumber(b, n)
	f := float64(int64(v)) / pow10[behind]
	if negative {
		f = -f
	}
	return f, ok
}

// ShortDecimal is Decimal for what ShortNumber takes.
func ShortDecimal(b []byte, n, scale int) (int64, bool) {
	v, behind, negative, ok := ShortNumber(b, n)
	if scale >= len(tens) || behind > scale {
		return 0, false
	}
	if v *= tens[scale-behind]; negative {
		v = -v
	}
	return int64(v), ok
}
