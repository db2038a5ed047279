package expr

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// Conversion describes how the cast step converts a value from one plan type to another.
type Conversion struct {
	// Func names the function in package ops that performs the conversion.
	Func string
	// Bits is the width of the target number or, when converting to text, of the source number. For a conversion to
	// or from a decimal it is the decimal's scale. Between two decimals it is the target scale minus the source
	// scale.
	Bits int
	// CanFail is true if some values cannot be converted.
	CanFail bool
	// Wide is the target type if the source or the target is a wide decimal, and "" otherwise.
	Wide string
	// FromSingle is true when a float32 is converted to a decimal. The conversion uses the float32's shortest
	// decimal representation.
	FromSingle bool
}

// family returns the type family of a plan type, such as "Int". The names of conversion functions are built from
// these families.
func family(typ string) string {
	if typ == "date" {
		return "Date"
	}
	k, _ := KindOf(typ)
	switch {
	case k == Int && strings.HasPrefix(typ, "uint"):
		return "Uint"
	case k == Int:
		return "Int"
	case k == Float:
		return "Float"
	case k == String:
		return "Text"
	}
	return map[types.Kind]string{Bool: "Bool", Time: "Time", Duration: "Duration", Decimal: "Decimal", JSON: "JSON"}[k]
}

func bits(typ string) int {
	switch strings.TrimLeft(typ, "uintfloa") {
	case "8":
		return 8
	case "16":
		return 16
	case "32":
		return 32
	}
	return 64
}

// conversions maps each target family to the families that convert to it.
var conversions = map[string][]string{
	"Int":      {"Int", "Uint", "Float", "Text", "Bool", "Decimal"},
	"Uint":     {"Int", "Uint", "Float", "Text", "Bool"},
	"Float":    {"Int", "Uint", "Float", "Text", "Decimal"},
	"Text":     {"Int", "Uint", "Float", "Text", "Bool", "Time", "Duration", "Decimal", "JSON", "Date"},
	"Bool":     {"Int", "Uint", "Text", "Bool"},
	"Time":     {"Text", "Time", "Date"},
	"Duration": {"Text", "Duration"},
	"Date":     {"Text", "Time", "Date"},
	"Decimal":  {"Int", "Uint", "Float", "Text", "Decimal"},
	"JSON":     {"Text", "JSON"},
}

// Cast returns the conversion from a column to the type target. It returns false if the column cannot be converted
// to that type.
func Cast(column *plan.Field, target string) (Conversion, bool) {
	from := column.Type
	if column.Layout == time.DateOnly {
		from = "date"
	}
	src, dst := family(from), family(target)
	c := Conversion{Func: dst + "From" + src, Bits: bits(target)}
	if dst == "Text" {
		c.Bits = bits(from)
	}
	if src == "Decimal" || dst == "Decimal" {
		sourceScale, _ := plan.Scale(from)
		targetScale, _ := plan.Scale(target)
		c.Bits = targetScale - sourceScale
		if dst != "Decimal" {
			c.Bits = sourceScale
		}
		c.CanFail, c.FromSingle = dst != "Text" && dst != "Float", from == "float32"
		if plan.IsWide(from) || plan.IsWide(target) {
			c.Wide = target
		}
		// A decimal converts only to 64-bit integers and floats. For a narrower type, the user needs a second cast.
		return c, slices.Contains(conversions[dst], src) && (dst != "Int" && dst != "Float" || bits(target) == 64)
	}
	if _, list := plan.Element(target); list {
		return c, from == target
	}
	switch {
	case from == target, dst == "Text" && src != "Float", src == "Bool", src == "JSON", src == "Time", src == "Date":
	case dst == "Float" && (src != "Text" && bits(target) == 64):
	case dst == src && bits(target) >= bits(from), src == "Uint" && dst == "Int" && bits(target) > bits(from):
	default:
		c.CanFail = true
	}
	for _, s := range conversions[dst] {
		if s == src && src != "" {
			return c, true
		}
	}
	return c, false
}

// Comparable reports whether columns of types a and b can be matched as join keys. All integer types are comparable
// with each other.
func Comparable(a, b string) bool {
	x, _ := KindOf(a)
	y, _ := KindOf(b)
	return x == Int && y == Int || HasCommonType(a, b)
}

// HasCommonType reports whether a single type can represent all values of types a and b.
func HasCommonType(a, b string) bool { return CommonType(a, b) != "" }

// CommonType returns a type that can represent all values of types a and b, or "" if there is none. The types must be
// identical, both integers, or decimals with the same scale.
func CommonType(a, b string) string {
	x, _ := KindOf(a)
	y, _ := KindOf(b)
	wide := func(typ string) bool { return typ == "uint" || typ == "uint64" }
	switch {
	case a == b:
		return a
	case x == Decimal && y == Decimal:
		if scale, _ := plan.Scale(a); a == plan.Decimal(scale) && b == plan.WideDecimal(scale) || b == plan.Decimal(scale) {
			return plan.WideDecimal(scale)
		}
		return ""
	case x != Int || y != Int:
		return ""
	case a[0] == 'u' && b[0] == 'u' && (wide(a) || wide(b)):
		return "uint64"
	case wide(a) || wide(b):
		return ""
	}
	return "int64"
}
