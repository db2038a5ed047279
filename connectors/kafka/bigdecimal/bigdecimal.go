// Package bigdecimal converts the decimals of Java's Kafka clients, which consist of a scale and an unscaled
// big-endian two's complement integer.
package bigdecimal

import (
	"errors"
	"fmt"
	"math/big"
	"strings"

	"github.com/runink/runink/pipeline/format/columns"
)

// maxScale is that of PostgreSQL. Without a limit, a few bytes could expand to gigabytes of zeros.
const maxScale = 16383

// Format returns a decimal's digits, without an exponent.
func Format(unscaled []byte, scale int) (string, error) {
	if scale < -maxScale || scale > maxScale {
		return "", fmt.Errorf("the scale %d is out of range", scale)
	}
	n, power := columns.Signed(unscaled), new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(max(scale, -scale))), nil)
	if scale <= 0 {
		return n.Mul(n, power).String(), nil
	}
	return new(big.Rat).SetFrac(n, power).FloatString(scale), nil
}

// Parse is the inverse of Format.
func Parse(text string) (unscaled []byte, scale int, err error) {
	whole, fraction, _ := strings.Cut(text, ".")
	n, ok := new(big.Int).SetString(whole+fraction, 10)
	if !ok {
		return nil, 0, errors.New("the value is not a decimal number")
	}
	size := n.BitLen()/8 + 1
	if n.Sign() < 0 {
		n.Add(n, new(big.Int).Lsh(big.NewInt(1), uint(8*size)))
	}
	return n.FillBytes(make([]byte, size)), len(fraction), nil
}
