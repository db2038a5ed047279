package sqlfn

import (
	"fmt"
	"math"
	"strings"

	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
)

func numberFunctions() map[string]*Func {
	all := map[string]*Func{
		"atan2":       {"ff>f", 0, nil, func(c *Call) { c.setFloat(math.Atan2(c.float(0), c.float(1))) }},
		"fmod":        {"ff>f", 0, nil, func(c *Call) { c.setFloat(math.Mod(c.float(0), c.float(1))) }},
		"round_even":  {"f>f", 0, nil, func(c *Call) { c.setFloat(math.RoundToEven(c.float(0))) }},
		"isnan":       {"f>b", 0, nil, func(c *Call) { c.setBool(math.IsNaN(c.float(0))) }},
		"isinf":       {"f>b", 0, nil, func(c *Call) { c.setBool(math.IsInf(c.float(0), 0)) }},
		"bit_and":     {"ii>i", 0, nil, func(c *Call) { c.setInt(c.int(0) & c.int(1)) }},
		"bit_or":      {"ii>i", 0, nil, func(c *Call) { c.setInt(c.int(0) | c.int(1)) }},
		"xor":         {"ii>i", 0, nil, func(c *Call) { c.setInt(c.int(0) ^ c.int(1)) }},
		"shift_left":  {"ii>i", CanFail, nil, shiftLeft},
		"shift_right": {"ii>i", 0, nil, shiftRight},
		"gcd":         {"ii>i", CanFail, nil, func(c *Call) { c.setInt(gcd(c)) }},
		"lcm":         {"ii>i", CanFail, nil, lcm},
		"numeric_key": {"t>t", ReturnsNull, nil, numericKey},
		"greatest":    {"a+>a", TakesNulls, nil, func(c *Call) { extreme(c, 1) }},
		"least":       {"a+>a", TakesNulls, nil, func(c *Call) { extreme(c, -1) }},
	}
	for name, f := range map[string]func(float64) float64{
		"sin": math.Sin, "cos": math.Cos, "tan": math.Tan, "asin": ops.Asin, "acos": ops.Acos, "atan": math.Atan, "sinh": ops.Sinh, "cosh": ops.Cosh,
		"tanh": math.Tanh, "asinh": math.Asinh, "acosh": math.Acosh, "atanh": math.Atanh, "sqrt": math.Sqrt, "cbrt": math.Cbrt,
		"ln": logarithm(ops.Log), "log10": logarithm(log10), "log2": logarithm(ops.Log2),
	} {
		all[name] = &Func{"f>f", CanFail, nil, func(c *Call) {
			y := f(c.float(0))
			if c.setFloat(y); math.IsNaN(y) && !math.IsNaN(c.float(0)) {
				c.fail("%s is not defined for %v", name, c.float(0))
			}
		}}
	}
	return all
}

// logarithm makes f undefined for 0.
func logarithm(f func(float64) float64) func(float64) float64 {
	return func(x float64) float64 {
		if x == 0 {
			return math.NaN()
		}
		return f(x)
	}
}

// log10 is exact for powers of ten, so that floor(log10(x)) counts digits. A subnormal number can be far
// from the power that it is nearest to.
func log10(x float64) float64 {
	const smallestNormal = 0x1p-1022
	y := ops.Log10(x)
	if whole := math.Round(y); x >= smallestNormal && math.Pow10(int(whole)) == x {
		return whole
	}
	return y
}

func shiftLeft(c *Call) {
	x, n := c.int(0), uint64(c.int(1))
	if c.setInt(x << n); x<<n>>n != x || c.int(1) < 0 {
		c.err = ops.ErrOverflow
	}
}

func shiftRight(c *Call) {
	if n := uint64(c.int(1)); n < 64 {
		c.setInt(c.int(0) >> n)
	}
}

func lcm(c *Call) {
	if c.int(0) != 0 && c.int(1) != 0 {
		c.setInt(ops.AbsInt(&c.err, ops.MulInt(&c.err, c.int(0)/max(gcd(c), 1), c.int(1))))
	}
}

func gcd(c *Call) int64 {
	a, b := c.int(0), c.int(1)
	for b != 0 {
		a, b = b, a%b
	}
	return ops.AbsInt(&c.err, a)
}

// extreme selects the greatest argument that is not null, or the least if sign is -1.
func extreme(c *Call, sign int) {
	best := c.Args[0]
	for _, v := range c.Args[1:] {
		if best.IsNull(c.row) || !v.IsNull(c.row) && sign*vector.CompareValues(v, c.row, best, c.row, false) > 0 {
			best = v
		}
	}
	c.Out.Set(c.row, best, c.row)
}

// numericKey returns text whose bytes have the order of a number of any length, as a database prints it. Infinity, NaN
// and other text come last. The empty string, which can stand for a null, gives null.
func numericKey(c *Call) {
	text := c.text(0)
	digits, negative := strings.CutPrefix(text, "-")
	whole, fraction, _ := strings.Cut(digits, ".")
	whole, fraction = strings.TrimLeft(whole, "0"), strings.TrimRight(fraction, "0")
	switch {
	case text == "":
		c.setNull()
	case text == "-Infinity":
		c.setText("a")
	case strings.Trim(digits, "0123456789.") != "":
		c.setText("d" + text)
	case negative && len(whole)+len(fraction) > 0:
		// The digits are complemented, and the last byte puts -1 after -1.5.
		data := fmt.Appendf(c.Out.Data, "b%06d%s%s~", len(whole), whole, fraction)
		for i := len(c.Out.Data) + 1; i < len(data)-1; i++ {
			data[i] = '0' + '9' - data[i]
		}
		c.setAppended(data)
	default:
		c.setAppended(fmt.Appendf(c.Out.Data, "c%06d%s%s", len(whole), whole, fraction))
	}
}
