package plan

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"strconv"
	"strings"
)

// significantDigits splits the JSON number b into its integer and fractional digits. Multiplying the concatenated
// digits by 10^exp gives the absolute value in units of 10^-scale. ok is false if the exponent in b is not an
// integer.
func significantDigits(b []byte, scale int) (whole, fraction []byte, exp int, negative, ok bool) {
	exp = scale
	if i := bytes.IndexAny(b, "eE"); i >= 0 {
		e, err := strconv.ParseInt(string(b[i+1:]), 10, 32)
		if err != nil {
			return nil, nil, 0, false, false
		}
		b, exp = b[:i], exp+int(e)
	}
	b, negative = bytes.CutPrefix(b, []byte{'-'})
	whole, fraction, _ = bytes.Cut(b, []byte{'.'})
	if fraction = bytes.TrimRight(fraction, "0"); len(fraction) == 0 {
		exp += len(whole)
		whole = bytes.TrimRight(whole, "0")
		exp -= len(whole)
	}
	return whole, fraction, exp - len(fraction), negative, true
}

// Units parses the JSON number b as a decimal with the given scale and returns its unscaled value, in units of
// 10^-scale. It returns an error rather than rounding.
func Units(b []byte, scale int) (int64, error) {
	whole, fraction, exp, negative, ok := significantDigits(b, scale)
	if !ok {
		return 0, errDigits
	}
	var n int64
	for _, part := range [2][]byte{whole, fraction} {
		for _, c := range part {
			if n >= powersOfTen[MaxDigits-1] {
				return 0, errDigits
			}
			n = n*10 + int64(c-'0')
		}
	}
	if exp < 0 && n != 0 {
		return 0, errTooManyPlaces(scale)
	}
	if n != 0 && (exp > MaxDigits || n >= powersOfTen[MaxDigits-max(exp, 0)]) {
		return 0, errDigits
	}
	n *= powersOfTen[max(min(exp, MaxDigits), 0)]
	if negative {
		n = -n
	}
	return n, nil
}

// powersOfTen holds 10^0 through 10^MaxDigits.
var powersOfTen = func() (p [MaxDigits + 1]int64) {
	p[0] = 1
	for i := range MaxDigits {
		p[i+1] = p[i] * 10
	}
	return p
}()

var (
	errDigits     = errors.New("a decimal can have at most 18 digits")
	errWideDigits = errors.New("a decimal can have at most 38 digits")
)

func errTooManyPlaces(scale int) error {
	return fmt.Errorf("more than %d digits after the decimal point", scale)
}

// Wide is the 128-bit integer High·2⁶⁴ + Low. High is 0 for every value that fits in an int64.
type Wide struct{ Low, High int64 }

// WideOf converts x to a Wide. It returns false if x does not fit in 128 bits.
func WideOf(x *big.Int) (Wide, bool) {
	if x.IsInt64() {
		return Wide{Low: x.Int64()}, true
	}
	var z big.Int
	low := int64(z.And(x, z.SetUint64(math.MaxUint64)).Uint64())
	z.Rsh(z.Sub(x, z.SetInt64(low)), 64)
	return Wide{low, z.Int64()}, z.IsInt64()
}

// Big sets z to w and returns z.
func (w Wide) Big(z *big.Int) *big.Int {
	var low big.Int
	return z.Add(z.Lsh(z.SetInt64(w.High), 64), low.SetInt64(w.Low))
}

// Fits reports whether w has at most the given number of digits, which must not exceed WideDigits.
func (w Wide) Fits(digits int) bool {
	high, low := uint64(w.High+w.Low>>63), uint64(w.Low)
	if w.High < 0 || w.High == 0 && w.Low < 0 {
		var borrow uint64
		low, borrow = bits.Sub64(0, low, 0)
		high = -high - borrow
	}
	limit := widePowersOfTen[digits]
	return high < limit[0] || high == limit[0] && low < limit[1]
}

// widePowersOfTen holds 10^0 through 10^WideDigits as unsigned 128-bit integers, high word first.
var widePowersOfTen = func() (p [WideDigits + 1][2]uint64) {
	p[0][1] = 1
	for i := range WideDigits {
		carry, low := bits.Mul64(p[i][1], 10)
		p[i+1] = [2]uint64{p[i][0]*10 + carry, low}
	}
	return p
}()

// WideUnits is like Units but for wide decimals.
func WideUnits(b []byte, scale int) (Wide, error) {
	if n, err := Units(b, scale); err == nil {
		return Wide{Low: n}, nil
	}
	whole, fraction, exp, negative, ok := significantDigits(b, scale)
	digits := strings.TrimLeft(string(whole)+string(fraction), "0")
	switch {
	case ok && exp < 0:
		return Wide{}, errTooManyPlaces(scale)
	case !ok || len(digits)+exp > WideDigits:
		return Wide{}, errWideDigits
	}
	n, ok := new(big.Int).SetString(digits+strings.Repeat("0", exp), 10)
	if !ok {
		return Wide{}, strconv.ErrSyntax
	}
	if negative {
		n.Neg(n)
	}
	w, _ := WideOf(n) // 38 digits always fit in 128 bits
	return w, nil
}

// Widened returns the type for sums or products of typ: a decimal gets 38 digits.
func Widened(typ string) string {
	if scale, isDecimal := Scale(typ); isDecimal {
		return WideDecimal(scale)
	}
	return typ
}
