package plan

import "strings"

// IsInteger reports whether a type is one of whole numbers, with or without a sign.
func IsInteger(typ string) bool { return strings.HasPrefix(strings.TrimPrefix(typ, "u"), "int") }

// IsFloat reports whether a type is one of floating-point numbers.
func IsFloat(typ string) bool { return strings.HasPrefix(typ, "float") }

// IsNumber reports whether a type is one of integers, floats or decimals.
func IsNumber(typ string) bool {
	_, decimal := Scale(typ)
	return decimal || IsInteger(typ) || IsFloat(typ)
}

// CommonNumber returns the type for the numbers of two columns, and how it is stored. The type is "" unless both hold numbers.
// A float, or a decimal of 38 digits, may not hold every value of the two.
func CommonNumber(f, g *Field) Field {
	a, aDecimal := Scale(f.Type)
	b, bDecimal := Scale(g.Type)
	unsigned64 := func(typ string) bool { return typ == "uint64" || typ == "uint" }
	switch {
	case !IsNumber(f.Type) || !IsNumber(g.Type):
		return Field{}
	case IsFloat(f.Type) || IsFloat(g.Type):
		return Field{Type: "float64"}
	case aDecimal || bDecimal:
		return DecimalField(min(max(f.wholeDigits(), g.wholeDigits())+max(a, b), WideDigits), max(a, b))
	case !unsigned64(f.Type) && !unsigned64(g.Type):
		return Field{Type: "int64"}
	case f.Type[0] == 'u' && g.Type[0] == 'u':
		return Field{Type: "uint64"}
	}
	return DecimalField(integerDigits, 0)
}

// integerDigits is how many digits an integer of 64 bits can have.
const integerDigits = 20

// wholeDigits is how many digits a decimal or an integer can have before the point.
func (f *Field) wholeDigits() int {
	if scale, ok := Scale(f.Type); ok {
		return f.Digits() - scale
	}
	if strings.HasSuffix(f.Type, "64") || strings.HasSuffix(f.Type, "int") {
		return integerDigits
	}
	return integerDigits / 2
}
