package plan

import (
	"strconv"
	"strings"
)

// In addition to Go's types, a column can have the type json, a list type such as []string, or a decimal type.
// decimal(2) is an exact number with two digits after the decimal point. decimal(38,2) is its wide variant, which
// allows more digits before the point.

// MaxDigits is the maximum number of digits in a decimal. Its unscaled value is stored as a 64-bit integer.
const MaxDigits = 18

// WideDigits is the maximum number of digits in a wide decimal. Its unscaled value is stored as a 128-bit integer.
const WideDigits = 38

// Element returns the element type of a list type. It returns false if typ is not a list type.
func Element(typ string) (string, bool) {
	elem, ok := strings.CutPrefix(typ, "[]")
	switch elem {
	case "string", "int64", "float64", "bool":
		return elem, ok
	}
	return "", false
}

// Decimal returns the name of the decimal type with scale digits after the decimal point.
func Decimal(scale int) string { return "decimal(" + strconv.Itoa(scale) + ")" }

const widePrefix = "decimal(38,"

// WideDecimal returns the name of the wide decimal type with scale digits after the decimal point.
func WideDecimal(scale int) string { return widePrefix + strconv.Itoa(scale) + ")" }

// DecimalOf returns the name of the smallest type that can hold SQL's DECIMAL(digits, scale), or "" if there is
// none.
func DecimalOf(digits, scale int) string {
	switch {
	case scale < 0 || scale > digits || digits > WideDigits:
		return ""
	case digits > MaxDigits:
		return WideDecimal(scale)
	}
	return Decimal(scale)
}

// IsWide reports whether typ is a wide decimal type.
func IsWide(typ string) bool { return strings.HasPrefix(typ, widePrefix) }

// Digits returns the maximum number of digits of a decimal type.
func Digits(typ string) int {
	if IsWide(typ) {
		return WideDigits
	}
	return MaxDigits
}

// Scale returns the number of digits after the decimal point in a decimal type. It returns false for any other type.
func Scale(typ string) (int, bool) {
	if !strings.HasPrefix(typ, "decimal(") {
		return 0, false
	}
	n, err := strconv.Atoi(strings.TrimSuffix(typ[strings.LastIndexAny(typ, "(,")+1:], ")"))
	return n, err == nil && typ == DecimalOf(Digits(typ), n)
}

// FieldIndex returns the index of the field with the given name, or -1.
func FieldIndex(fields []Field, name string) int {
	for i := range fields {
		if fields[i].Name == name {
			return i
		}
	}
	return -1
}
