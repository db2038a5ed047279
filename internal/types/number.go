package types

import (
	"math"
	"math/big"
	"strconv"
	"strings"
)

// Power returns 10 to the power of n.
func Power(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

// Big returns an exact value in units of its last digit. The result must not be modified.
func Big(v Value) *big.Int {
	if n, ok := v.(int64); ok {
		return big.NewInt(n)
	}
	return v.(*big.Int)
}

// FromBig is the inverse of Big. It returns false if the type cannot hold the number.
func (t Type) FromBig(n *big.Int) (Value, bool) {
	if t.Kind == DecimalKind {
		return n, n.CmpAbs(Power(int(t.Digits))) < 0
	}
	fits := n.BitLen() <= t.valueBits()
	if n.Sign() < 0 {
		fits = !t.Unsigned && new(big.Int).Not(n).BitLen() <= t.valueBits()
	}
	if t.IsBig() {
		return n, fits
	}
	return n.Int64(), fits
}

// Rat returns the value of a number, or nil if it is not finite. A float stands for its shortest text, so that 0.1 is a
// tenth.
func (t Type) Rat(v Value) *big.Rat {
	if f, ok := v.(float64); ok {
		return parseRat(strconv.FormatFloat(f, 'e', -1, int(t.Bits)))
	}
	return new(big.Rat).SetFrac(Big(v), Power(int(t.Scale)))
}

// fromRat rounds a number, which may be nil, to an exact type.
func (t Type) fromRat(r *big.Rat) (Value, bool) {
	if r == nil {
		return nil, false
	}
	units := Power(int(t.Scale))
	return t.FromBig(divideRounded(units.Mul(units, r.Num()), r.Denom()))
}

// divideRounded rounds halves away from zero. The divisor must be positive.
func divideRounded(n, divisor *big.Int) *big.Int {
	quotient, rest := new(big.Int).QuoRem(n, divisor, new(big.Int))
	if rest.Lsh(rest, 1).CmpAbs(divisor) >= 0 {
		quotient.Add(quotient, big.NewInt(int64(n.Sign())))
	}
	return quotient
}

// divideToEven is like divideRounded, but rounds halves to the even neighbour.
func divideToEven(n, divisor *big.Int) *big.Int {
	quotient, rest := new(big.Int).QuoRem(n, divisor, new(big.Int))
	if rest.Lsh(rest, 1).CmpAbs(divisor) == 0 && quotient.Bit(0) == 0 {
		return quotient
	}
	return divideRounded(n, divisor)
}

// parseRat parses a decimal number. It returns nil for any other text.
func parseRat(text string) *big.Rat {
	const maxLength, maxExponent = 1_000, len("e+308") // Longer ones would take much time and memory.
	text = withoutDigitSeparators(text)
	e := strings.IndexAny(text, "eE")
	if strings.Trim(text, "+-.0123456789eE") != "" || len(text) > maxLength || e >= 0 && len(text)-e > maxExponent {
		return nil
	}
	r, ok := new(big.Rat).SetString(text)
	if !ok {
		return nil
	}
	return r
}

func castNumber(v Value, from, to Type) (Value, bool) {
	f, isFloat := v.(float64)
	switch {
	case to.Kind == FloatKind:
		if !isFloat {
			f, _ = from.Rat(v).Float64()
		}
		if to == Float32 {
			single := float64(float32(f))
			return single, math.IsInf(single, 0) == math.IsInf(f, 0)
		}
		return f, true
	case isFloat && to.Kind == DecimalKind && to.Digits > 0 && math.Abs(f) >= math.Pow10(int(to.Digits-to.Scale)):
		return nil, false // The float 1e38 is slightly less than that number, but stands for it.
	case isFloat && (to.Kind == IntegerKind || f == math.Trunc(f)):
		return to.fromRat(new(big.Rat).SetFloat64(math.RoundToEven(f)))
	case !isFloat && from.Scale == to.Scale:
		return to.FromBig(Big(v))
	}
	return to.fromRat(from.Rat(v))
}

// withoutDigitSeparators removes the underscores of 1_000, unless one of them is not between digits.
func withoutDigitSeparators(text string) string {
	for i := range len(text) {
		if text[i] == '_' && (i == 0 || i+1 == len(text) || !isDigit(text[i-1]) || !isDigit(text[i+1])) {
			return text
		}
	}
	return strings.ReplaceAll(text, "_", "")
}
