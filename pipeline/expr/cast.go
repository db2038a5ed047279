package expr

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
)

// Conversion is how the step cast turns a value of one plan type into another.
type Conversion struct {
	// Func is the function of package ops that does it.
	Func string
	// Bits are those of the number that is made or, where text is made, was read. With a decimal
	// they are its digits behind the point; from one to another, how many more there are.
	Bits int
	// CanFail reports whether there are values that do not convert.
	CanFail bool
	// Wide is the type that is made, if that or the one that is read is a wide decimal.
	Wide string
	// FromSingle says that a float32 becomes a decimal, by the digits that it prints with.
	FromSingle bool
}

// family names the conversions of a plan type.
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
	return map[Kind]string{Bool: "Bool", Time: "Time", Duration: "Duration", Decimal: "Decimal", JSON: "JSON"}[k]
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

// conversions lists, by what is made, what it can be made of.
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

// Cast returns the conversion of a column to a type, false where there is none.
func Cast(column *plan.Field, to string) (Conversion, bool) {
	from := column.Type
	if column.Layout == time.DateOnly {
		from = "date"
	}
	src, dst := family(from), family(to)
	c := Conversion{Func: dst + "From" + src, Bits: bits(to)}
	if dst == "Text" {
		c.Bits = bits(from)
	}
	if src == "Decimal" || dst == "Decimal" {
		have, _ := plan.Scale(from)
		want, _ := plan.Scale(to)
		c.Bits = want - have
		if dst != "Decimal" {
			c.Bits = have
		}
		c.CanFail, c.FromSingle = dst != "Text" && dst != "Float", from == "float32"
		if plan.IsWide(from) || plan.IsWide(to) {
			c.Wide = to
		}
		// Narrower numbers are another cast away.
		return c, slices.Contains(conversions[dst], src) && (dst != "Int" && dst != "Float" || bits(to) == 64)
	}
	if _, list := plan.Element(to); list {
		return c, from == to
	}
	switch {
	case from == to, dst == "Text" && src != "Float", src == "Bool", src == "JSON", src == "Time", src == "Date":
	case dst == "Float" && (src != "Text" && bits(to) == 64):
	case dst == src && bits(to) >= bits(from), src == "Uint" && dst == "Int" && bits(to) > bits(from):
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

// Comparable reports whether columns of two types can be keys of one join. Integers of all types can.
func Comparable(a, b string) bool {
	x, _ := KindOf(a)
	y, _ := KindOf(b)
	return x == Int && y == Int || Unitable(a, b)
}

// Unitable reports whether one type has the values of two others.
func Unitable(a, b string) bool { return Common(a, b) != "" }

// Common returns a type that has the values of two others, or "". They must be the same, integers, or decimals with
// as many digits behind the point.
func Common(a, b string) string {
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
