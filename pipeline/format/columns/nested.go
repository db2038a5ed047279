package columns

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/jsonl"
)

// Nested joins the parts of a value to its JSON.
type Nested struct {
	JSON  []byte
	Has   byte // what it holds, such as HoldsGap
	start int
}

// Begin begins an object or a list behind dst, with the bracket that opens it.
func Begin(dst []byte, bracket byte) *Nested {
	return &Nested{JSON: append(dst, bracket), start: len(dst) + 1}
}

// Next begins a part, which is appended to JSON: an element, or in an object the name of a member.
func (n *Nested) Next() {
	if len(n.JSON) > n.start {
		n.JSON = append(n.JSON, ',')
	}
}

// Name appends the name of a member, whose value follows.
func (n *Nested) Name(name string) {
	n.Next()
	n.JSON = append(jsonl.AppendString(n.JSON, name), ':')
}

// Add takes JSON with a value behind it, and what that holds.
func (n *Nested) Add(json []byte, has byte) { n.JSON, n.Has = json, max(n.Has, has) }

// Large reports whether the value has more than 128 MiB. A few bytes of a file can stand for more.
func (n *Nested) Large() bool { return len(n.JSON)-n.start > 128<<20 }

// End returns the value with its last bracket, and what it holds.
func (n *Nested) End(bracket byte) ([]byte, byte) { return append(n.JSON, bracket), n.Has }

// NestedKind is the kind of values that no other type of a pipeline has.
func NestedKind() Kind {
	k := KindOf("json")
	k.Nested = true
	return k
}

// ListOf returns the kind of lists of such elements: its type has all of them.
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
	return k.with(plan.List, element.Shape(""))
}

// ShapedKind returns the kind of maps or structs of such parts.
func ShapedKind(typ string, of ...plan.Shape) Kind { return NestedKind().with(typ, of...) }

func (k Kind) with(typ string, of ...plan.Shape) Kind {
	k.Form, k.Stored = FormOf(k.Type), plan.Shape{Field: plan.Field{Type: typ}, Of: of}.StoredAs(k.Type)
	return k
}

// Shape returns the kind as a part of a nested value. One that has nulls only is text.
func (k Kind) Shape(name string) plan.Shape {
	f := k.Field(name)
	f.Type = cmp.Or(f.Type, "string")
	return f.Shape()
}

// Reset makes the values empty again, for a column of another kind.
func (v *Values) Reset(k *Kind) {
	*v = Values{N: v.N[:0], Nsec: v.Nsec[:0], Hi: v.Hi[:0], Data: v.Data[:0], Ends: v.Ends[:0], Has: v.Has[:0]}
	if k.Form.Width() > 0 {
		v.Ends = nil
	} else {
		v.Ends = append(v.Ends, 0)
	}
	if k.Form.Family != "time" || k.Second > 0 {
		v.Nsec = nil
	}
}

// AppendInterval writes months, days and seconds by ISO 8601.
func AppendInterval(dst []byte, months, days int64, seconds float64) []byte {
	return append(fmt.Appendf(dst, "P%dM%dDT%s", months, days, strconv.FormatFloat(seconds, 'f', -1, 64)), 'S')
}
