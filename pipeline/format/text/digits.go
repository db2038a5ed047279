package text

import (
	"bytes"
	"errors"
	"strconv"
)

// ErrRounded is the error of a number in a column that only a sample has made one of floats.
var ErrRounded = errors.New("a float would lose digits of it; write a contract that says what the column holds")

// Keeps reports whether f, the float of a number as JSON writes it, has all its digits. Programs write a float with up to 17 digits, or
// with more of those that it has in binary, and such a fraction is kept.
func Keeps(b []byte, f float64) bool { return len(b) <= sureDigits || keepsMany(b, f) }

// sureDigits is how many digits every float keeps.
const sureDigits = 15

func keepsMany(b []byte, f float64) bool {
	var room [3][40]byte
	digits, whole := significant(room[0][:0], b)
	if len(digits) <= sureDigits || len(digits) <= 17 && whole <= 9 { // at most a billionth is lost
		return true
	}
	isWritten := func(precision int) bool {
		written, _ := significant(room[1][:0], strconv.AppendFloat(room[2][:0], f, 'e', precision, 64))
		return bytes.Equal(digits, written)
	}
	return isWritten(-1) || len(digits) > whole && isWritten(len(digits)-1)
}

// significant appends the digits of a number without zeros around them. whole is how many stand before its point.
func significant(dst, b []byte) (digits []byte, whole int) {
	point := false
	for _, c := range b {
		if c|0x20 == 'e' {
			break
		}
		if point = point || c == '.'; c-'0' > 9 || c == '0' && len(dst) == 0 {
			continue
		}
		if dst = append(dst, c); !point {
			whole++
		}
	}
	return bytes.TrimRight(dst, "0"), whole
}

// Widen returns the float64 that prints like the float32 in f: 19.99, and not 19.989999771118164.
func Widen(f float64) float64 {
	var digits [32]byte
	if wide, err := strconv.ParseFloat(string(strconv.AppendFloat(digits[:0], f, 'g', -1, 32)), 64); err == nil {
		return wide
	}
	return f
}
