package differential

import (
	"fmt"
	"slices"
)

// decimalDigits is how many digits a decimal has. An intermediate result may have one more.
const decimalDigits = 18

// beyond is the condition that a decimal has more than so many digits.
func beyond(value string, scale, digits int) string {
	return fmt.Sprintf("abs(%s) >= 1%0*d", value, digits-scale, 0)
}

// limited makes a decimal null where it has too many digits.
func limited(x term) term {
	x.value = fmt.Sprintf("(%s)::%s", x.value, x.sql())
	x.open = append(slices.Clone(x.open), fmt.Sprintf("%s AND NOT %s", beyond(x.value, x.scale, decimalDigits), beyond(x.value, x.scale, decimalDigits+1)))
	x.value = fmt.Sprintf("CASE WHEN NOT %s THEN %s END", beyond(x.value, x.scale, decimalDigits), x.value)
	return x
}

// sameScale gives the decimal or integer with fewer digits behind the point as many as the other.
func sameScale(a, b term) (term, term) {
	if a.kind != decimal && b.kind != decimal {
		return a, b
	}
	rescale := func(x term, scale int) term {
		if x.kind != decimal || x.scale != scale {
			x.kind, x.scale = decimal, scale
			x.value = fmt.Sprintf("(%s)::%s", x.value, x.sql())
			x.open = append(slices.Clone(x.open), beyond(x.value, scale, decimalDigits))
		}
		return x
	}
	scale := max(a.scale, b.scale)
	return rescale(a, scale), rescale(b, scale)
}

// decimalOperands makes a decimal and, on either side, another one, an integer or a number with a point.
func (s scope) decimalOperands(d dice, depth int) (a, b term) {
	a, b = s.term(d, decimal, depth), s.term(d, pick(d, decimal, decimal, integer), depth)
	if number := pick(d, "0.5", "1.19", "2.675"); d.oneIn(3) {
		b = constant(decimal, number, number)
		b.scale = len(number) - 2
	}
	if d.oneIn(2) {
		return b, a
	}
	return a, b
}

func (s scope) decimalArithmetic(d dice, depth int) term {
	a, b := s.decimalOperands(d, depth)
	op, scale := pick(d, "+", "-", "*", "min", "max"), a.scale+b.scale
	if op == "*" && scale > 9 {
		op = "+"
	}
	if op != "*" {
		a, b = sameScale(a, b)
		scale = a.scale
	}
	x := combine(decimal, "({0} "+op+" {1})", fmt.Sprintf("(({0})::DECIMAL(38,%d) %s ({1})::DECIMAL(38,%d))", a.scale, op, b.scale), a, b)
	if op == "min" || op == "max" {
		x = combine(decimal, op+"({0}, {1})", "strict_"+op+"({0}, {1})", a, b)
	}
	x.scale = scale
	return s.strict(limited(x), true, a, b)
}

func (s scope) decimalComparison(d dice, depth int) term {
	a, b := sameScale(s.decimalOperands(d, depth))
	op := pick(d, comparisons...)
	return s.strict(combine(truth, "({0} "+op+" {1})", "({0} "+op+" {1})", a, b), false, a, b)
}
