// Package columns converts the typed columns of files to pipeline columns, in the encoding of package frame. It is
// shared by all formats whose files have a schema. Each of those formats only maps its types to a Kind and decodes
// the values.
package columns

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Kind describes how a column of a file maps to a pipeline type.
type Kind struct {
	Type   string // the plan type that can hold all of the column's values
	Form   Form   // the parsed form of Type
	Layout string // set if the timestamps are dates
	Stored string // see plan.Field.Stored
	// UnitsPerSecond is the number of timestamp units per second, or 0 if the values are split into seconds and nanoseconds.
	UnitsPerSecond int64
	// Nested is true if the values are lists or objects encoded as JSON. Values.Status then holds the status of each
	// value.
	Nested bool
	// Note explains why the values are read as text although the file has another type for them. It is appended to
	// the column's name.
	Note string

	isAlwaysFinite bool // no number stands for an infinite timestamp
}

// StoredKind returns the kind for plan type typ with the given storage (see plan.Field.Stored).
func StoredKind(typ, stored string) Kind {
	k := KindOf(typ)
	k.Stored = stored
	return k
}

// KindOf returns the kind for plan type typ.
func KindOf(typ string) Kind { return Kind{Type: typ, Form: FormOf(typ)} }

// Form is a parsed plan type: its family and its parameters.
type Form struct {
	Family string // string int uint float bool time duration decimal list json
	Bits   int
	Scale  int    // scale of a decimal
	Wide   bool   // the decimal takes two words
	Elem   string // element type of a list
}

// FormOf parses a type name.
func FormOf(typ string) Form {
	if scale, ok := plan.Scale(typ); ok {
		return Form{Family: "decimal", Bits: 64, Scale: scale, Wide: plan.IsWide(typ)}
	}
	if elem, ok := plan.Element(typ); ok {
		return Form{Family: "list", Elem: elem}
	}
	family := strings.TrimRight(typ, "0123456789")
	switch typ[len(family):] {
	case "8":
		return Form{Family: family, Bits: 8}
	case "16":
		return Form{Family: family, Bits: 16}
	case "32":
		return Form{Family: family, Bits: 32}
	}
	return Form{Family: family, Bits: 64}
}

// Width returns the size in bytes of each value in a frame, or 0 for variable-length types.
func (f Form) Width() int {
	switch f.Family {
	case "string", "list", "json":
		return 0
	case "bool":
		return 1
	}
	return f.Bits / 8
}

// ExtraWidth returns the size in bytes of each value in the second array of its frame column, or 0 if there is no second
// array.
func (f Form) ExtraWidth() int {
	switch {
	case f.Wide:
		return 8
	case f.Family == "time":
		return 4
	}
	return 0
}

// Values holds the non-null values of a column. The column's kind determines which slices are set.
type Values struct {
	N       []uint64 // integers, booleans, float bits, timestamps (in their unit or in seconds), durations, and unscaled decimals
	Nsec    []uint32 // nanoseconds, for timestamps that are split into two parts
	Hi      []int64  // high words of wide decimals, as in plan.Wide; may be shorter than N
	Data    []byte   // string data
	Offsets []uint32 // string i is Data[Offsets[i]:Offsets[i+1]]
	// ValidUTF8 is true if every string is known to be valid UTF-8.
	ValidUTF8 bool
	Status    []byte // status of each nested value
}

// The status of a nested value records whether it has elements that some column types do not allow.
const (
	NestedValid   = byte(iota) // all elements are valid
	NestedHasNull              // an element is null, NaN or infinite
	NestedInvalid              // an element cannot be represented in JSON
)

// Len returns the number of values, or 0 if the string offsets are out of order or out of range.
func (v *Values) Len() int {
	if v.Offsets == nil {
		return len(v.N)
	}
	if !slices.IsSorted(v.Offsets) || len(v.Offsets) == 0 || int(v.Offsets[len(v.Offsets)-1]) > len(v.Data) {
		return 0
	}
	return len(v.Offsets) - 1
}

// Text returns string i.
func (v *Values) Text(i int32) []byte { return v.Data[v.Offsets[i]:v.Offsets[i+1]] }

// AppendText completes a string whose bytes the caller has appended to Data. v must hold strings, and Data must have
// no other new bytes.
func (v *Values) AppendText() {
	if v.Offsets == nil {
		v.Offsets = []uint32{0}
	}
	v.Offsets = append(v.Offsets, uint32(len(v.Data)))
}
