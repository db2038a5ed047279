package plan

import (
	"strconv"
	"strings"
)

// The types of columns beside those of Go are json, lists such as []string, and decimal(2), an
// exact number with two digits behind the point. decimal(38,2) is the same with more digits before the point.

// MaxDigits is how many digits a decimal has at most: its value is an integer of 64 bits, counted
// in its last digit.
const MaxDigits = 18

// WideDigits is how many digits a wide decimal has at most, whose value is an integer of 128 bits.
const WideDigits = 38

// Element returns the type of a list's elements, false for a type that is no list.
func Element(typ string) (string, bool) {
	elem, ok := strings.CutPrefix(typ, "[]")
	switch elem {
	case "string", "int64", "float64", "bool":
		return elem, ok
	}
	return "", false
}

// Decimal names the type of decimals with that many digits behind the point.
func Decimal(scale int) string { return "decimal(" + strconv.Itoa(scale) + ")" }

const widePrefix = "decimal(38,"

// WideDecimal names the type of wide decimals with that many digits behind the point.
func WideDecimal(scale int) string { return widePrefix + strconv.Itoa(scale) + ")" }

// DecimalOf names the smaller type that holds SQL's DECIMAL(digits, scale), "" if there is none.
func DecimalOf(digits, scale int) string {
	switch {
	case scale < 0 || scale > digits || digits > WideDigits:
		return ""
	case digits > MaxDigits:
		return WideDecimal(scale)
	}
	return Decimal(scale)
}

// IsWide reports whether a type is that of wide decimals.
func IsWide(typ string) bool { return strings.HasPrefix(typ, widePrefix) }

// Digits returns how many digits a type of decimals has.
func Digits(typ string) int {
	if IsWide(typ) {
		return WideDigits
	}
	return MaxDigits
}

// Scale returns how many digits a decimal has behind the point, false for another type.
func Scale(typ string) (int, bool) {
	if !strings.HasPrefix(typ, "decimal(") {
		return 0, false
	}
	n, err := strconv.Atoi(strings.TrimSuffix(typ[strings.LastIndexAny(typ, "(,")+1:], ")"))
	return n, err == nil && typ == DecimalOf(Digits(typ), n)
}

// FieldIndex returns the place of the field with a name, or -1.
func FieldIndex(fields []Field, name string) int {
	for i := range fields {
		if fields[i].Name == name {
			return i
		}
	}
	return -1
}

// laterType reports whether a type came after the first release.
func laterType(typ string) bool {
	_, list := Element(typ)
	_, decimal := Scale(typ)
	return list || decimal || typ == "json"
}
