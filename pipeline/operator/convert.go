package operator

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/vector"
)

// NumberConverter converts between numeric types without changing any value. A float is treated as the shortest
// decimal number that parses back to it, so the float 0.1 equals the decimal 0.10. A NumberConverter is not safe for
// concurrent use.
type NumberConverter struct {
	from, to           *plan.Field
	fromType, toType   vector.Type
	fromScale, toScale int
	toDigits           int // precision of a decimal target; 0 for other types
	digits             []byte
}

// NewNumberConverter returns a converter from the type of one column to the type of another.
func NewNumberConverter(from, to *plan.Field) *NumberConverter {
	c := &NumberConverter{from: from, to: to, fromType: vector.TypeOf(from.Type), toType: vector.TypeOf(to.Type)}
	c.fromScale, _ = plan.Scale(from.Type)
	if scale, decimal := plan.Scale(to.Type); decimal {
		c.toScale, c.toDigits = scale, plan.Digits(to.Type)
	}
	return c
}

// maxExactFloatInt is the magnitude up to which a float64 can represent every integer.
const maxExactFloatInt = 1 << 53

// Set converts the non-null value src[row] and stores it in dst[dstRow]. It reports whether the target type
// represents the value exactly.
func (c *NumberConverter) Set(dst *vector.Vector, dstRow int, src *vector.Vector, row int) bool {
	toFloat := c.toType.Kind == vector.Float
	if c.fromType.Kind == vector.Float {
		f := src.Float(row)
		if text.NonFinite(f) != "" || toFloat && c.fromType.Width == c.toType.Width {
			dst.N[dstRow] = src.N[row]
			return toFloat
		}
		c.digits = strconv.AppendFloat(c.digits[:0], f, 'f', -1, 8*c.fromType.Width)
	} else if n := src.N[row]; toFloat && c.toType.Width == 8 && c.fromScale == 0 && src.High(row) == 0 && -maxExactFloatInt <= n && n <= maxExactFloatInt {
		dst.N[dstRow] = vector.FloatWord(float64(n))
		return true
	} else {
		c.digits = text.AppendWide(c.digits[:0], src.Wide(row), c.fromScale)
	}
	if toFloat {
		return c.setFloat(dst, dstRow)
	}
	w, err := text.WideDecimal(c.digits, c.toScale)
	if err != nil || c.toDigits > 0 && !w.Fits(c.toDigits) {
		return false
	}
	dst.SetWide(dstRow, w)
	return c.toDigits > 0 || w.High == 0 && (w.Low >= 0 || !c.toType.Unsigned) || c.toType.Unsigned && w.High == 1 && w.Low < 0
}

func (c *NumberConverter) setFloat(dst *vector.Vector, dstRow int) bool {
	bits := 8 * c.toType.Width
	f, err := strconv.ParseFloat(string(c.digits), bits)
	if err != nil || math.IsInf(f, 0) {
		return false
	}
	dst.N[dstRow] = vector.FloatWord(f)
	digits := string(c.digits)
	if strings.Contains(digits, ".") {
		digits = strings.TrimSuffix(strings.TrimRight(digits, "0"), ".")
	}
	return digits == strconv.FormatFloat(f, 'f', -1, bits)
}

// InexactError returns the error for a row that Set could not convert exactly.
func (c *NumberConverter) InexactError() error {
	return fmt.Errorf("%s: the %s value cannot be represented exactly as %s; cast the columns to the same type first", c.from.Name, c.from.Type, c.to.Type)
}
