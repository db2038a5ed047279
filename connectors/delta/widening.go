package delta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// typeChange is an element of delta.typeChanges. A reader must refuse a table with a change that it does not support.
// https://github.com/delta-io/delta/blob/master/PROTOCOL.md#type-widening
type typeChange struct{ FromType, ToType string }

var widerTypes = map[string][]string{
	"byte": {"short", "integer", "long", "double"}, "short": {"integer", "long", "double"}, "integer": {"long", "double"},
	"float": {"double"}, "date": {"timestamp_ntz"},
}

// integerDecimals holds the narrowest decimal that each integer type can become.
var integerDecimals = map[string]string{"byte": "decimal(10,0)", "short": "decimal(10,0)", "integer": "decimal(10,0)", "long": "decimal(20,0)"}

func (c typeChange) widens() bool {
	if slices.Contains(widerTypes[c.FromType], c.ToType) || isText(c.FromType) && isText(c.ToType) {
		return true
	}
	fromDigits, fromScale, fromOK := parseDecimal(cmp.Or(integerDecimals[c.FromType], c.FromType))
	toDigits, toScale, toOK := parseDecimal(c.ToType)
	return fromOK && toOK && toScale >= fromScale && toDigits-toScale >= fromDigits-fromScale
}

// isText reports whether a type is stored as a string, so that a change between two such types affects no file.
func isText(typ string) bool {
	name, _, _ := strings.Cut(typ, "(")
	return name == "string" || name == "char" || name == "varchar"
}

func parseDecimal(typ string) (precision, scale int, ok bool) {
	_, err := fmt.Sscanf(strings.ReplaceAll(typ, " ", ""), "decimal(%d,%d)", &precision, &scale)
	return precision, scale, err == nil
}
