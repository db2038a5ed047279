package plan

import (
	"strconv"
	"strings"
)

// The types of columns beside those of Go are json, lists such as []string, and decimal(2), an
// exact number with two digits behind the point.

// MaxDigits is how many digits a decimal has at most: its value is an integer of 64 bits, counted
// in its last digit.
const MaxDigits = 18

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

// Scale returns how many digits a decimal has behind the point, false for another type.
func Scale(typ string) (int, bool) {
	s, ok := strings.CutPrefix(typ, "decimal(")
	if !ok {
		return 0, false
	}
	n, err := strconv.Atoi(strings.TrimSuffix(s, ")"))
	return n, err == nil && n >= 0 && n <= MaxDigits && typ == Decimal(n)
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
