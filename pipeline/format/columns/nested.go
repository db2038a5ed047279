package columns

import (
	"cmp"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
)

// Nested builds the JSON text of a list or an object from its parts.
type Nested struct {
	JSON   []byte
	Status byte // the worst status of any part, such as NestedHasNull
	start  int
}

// Begin starts an object or a list by appending its opening bracket to dst.
func Begin(dst []byte, bracket byte) *Nested {
	return &Nested{JSON: append(dst, bracket), start: len(dst) + 1}
}

// Next starts a new list element or object member, which the caller then appends to n.JSON.
func (n *Nested) Next() {
	if len(n.JSON) > n.start {
		n.JSON = append(n.JSON, ',')
	}
}

// Name appends the name of an object member. The value must be appended next.
func (n *Nested) Name(name string) {
	n.Next()
	n.JSON = append(rawjson.AppendString(n.JSON, name), ':')
}

// Add replaces n.JSON with json, to which the caller has appended a value, and records that value's status.
func (n *Nested) Add(json []byte, status byte) { n.JSON, n.Status = json, max(n.Status, status) }

// TooLarge reports whether the value exceeds 128 MiB. The limit is needed because a few bytes in a file can expand
// to a huge JSON value.
func (n *Nested) TooLarge() bool { return len(n.JSON)-n.start > 128<<20 }

// End appends the closing bracket and returns the JSON and its status.
func (n *Nested) End(bracket byte) ([]byte, byte) { return append(n.JSON, bracket), n.Status }

// NestedKind returns the kind for nested values that only the JSON type can hold.
func NestedKind() Kind {
	k := KindOf("json")
	k.Nested = true
	return k
}

// ListOf returns the kind for lists of element, with a type that can hold every such list.
func ListOf(element *Kind) Kind {
	k := NestedKind()
	switch f := element.Form; {
	case element.Nested:
	case f.Family == "string" || f.Family == "time" || f.Family == "duration":
		k.Type = "[]string"
	case f.Family == "int" || f.Family == "uint" && f.Bits < 64:
		k.Type = "[]int64"
	case f.Family == "float":
		k.Type = "[]float64"
	case f.Family == "bool":
		k.Type = "[]bool"
	}
	return k.withShape(plan.List, element.Shape(""))
}

// ShapedKind returns the kind for maps or structs with the given members.
func ShapedKind(typ string, members ...plan.Shape) Kind {
	return NestedKind().withShape(typ, members...)
}

func (k Kind) withShape(typ string, members ...plan.Shape) Kind {
	k.Form, k.Stored = FormOf(k.Type), plan.Shape{Type: typ, Of: members}.StoredAs(k.Type)
	return k
}

// Shape returns the kind as a member of a nested value. A kind that has only nulls becomes text.
func (k Kind) Shape(name string) plan.Shape {
	f := k.Field(name)
	f.Type = cmp.Or(f.Type, "string")
	return f.Shape()
}

// Reset clears v for reuse with a column of kind k.
func (v *Values) Reset(k *Kind) {
	*v = Values{N: v.N[:0], Nsec: v.Nsec[:0], Hi: v.Hi[:0], Data: v.Data[:0], Offsets: v.Offsets[:0], Status: v.Status[:0]}
	if k.Form.Width() > 0 {
		v.Offsets = nil
	} else {
		v.Offsets = append(v.Offsets, 0)
	}
	if k.Form.Family != "time" || k.UnitsPerSecond > 0 {
		v.Nsec = nil
	}
}

// AppendInterval appends months, days and seconds as an ISO 8601 duration.
func AppendInterval(dst []byte, months, days int64, seconds float64) []byte {
	dst = strconv.AppendInt(append(dst, 'P'), months, 10)
	dst = strconv.AppendInt(append(dst, 'M'), days, 10)
	dst = strconv.AppendFloat(append(dst, "DT"...), seconds, 'f', -1, 64)
	return append(dst, 'S')
}
