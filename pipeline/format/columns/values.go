// Package columns turns the typed columns of files into those of a pipeline, in the form of package frame. Formats whose
// files say what types their values have share it: each of them only says what its types are (Kind) and decodes values.
package columns

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Kind is what a column of a file is to a pipeline.
type Kind struct {
	Type   string // of the plan, that has all its values
	Form   Form   // of Type
	Layout string // of a time that is a date
	Stored string // as plan.Field has it
	// Second is how many units of a time are a second; 0 where the values have parts of their own.
	Second int64
	// Nested: the values are lists or objects as JSON, and Values.Has says what else they hold.
	Nested bool
	// Note says why the values are text, though the file has another type for them. It follows the column's name.
	Note string
}

// StoredKind returns the kind of a type of the plan that the file stores in some way.
func StoredKind(typ, stored string) Kind {
	k := KindOf(typ)
	k.Stored = stored
	return k
}

// KindOf returns the kind of a type of the plan.
func KindOf(typ string) Kind { return Kind{Type: typ, Form: FormOf(typ)} }

// Form is a type of the plan: its family, and what else tells it from others.
type Form struct {
	Family string // string int uint float bool time duration decimal list json
	Bits   int
	Scale  int    // of a decimal
	Wide   bool   // a decimal has two words
	Elem   string // of a list
}

// FormOf takes the name of a type apart.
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

// Width is the bytes that each value has in a frame, 0 for texts.
func (f Form) Width() int {
	switch f.Family {
	case "string", "list", "json":
		return 0
	case "bool":
		return 1
	}
	return f.Bits / 8
}

// Rest is the bytes that each value has in a second part of its column in a frame.
func (f Form) Rest() int {
	switch {
	case f.Wide:
		return 8
	case f.Family == "time":
		return 4
	}
	return 0
}

// Values are values of a column that are not null. Which slices are set depends on its kind.
type Values struct {
	N    []uint64 // integers, truth values, bits of floats, times in their unit or in seconds, durations, decimals in their last digit
	Nsec []uint32 // of times that have parts of their own
	Hi   []int64  // the second words of wide decimals, as in plan.Wide; it may end before N does
	Data []byte   // texts
	Ends []uint32 // text i is Data[Ends[i]:Ends[i+1]]
	// Plain is true where every text is known to be UTF-8.
	Plain bool
	Has   []byte // of nested values
}

// What a nested value has that the type of its column may not take.
const (
	Holds    = byte(iota) // nothing
	HoldsGap              // an element is null, NaN or infinite
	HoldsBad              // an element that JSON has no value for
)

// Len is how many values there are, 0 where the texts do not lie one after the other.
func (v *Values) Len() int {
	if v.Ends == nil {
		return len(v.N)
	}
	if !slices.IsSorted(v.Ends) || len(v.Ends) == 0 || int(v.Ends[len(v.Ends)-1]) > len(v.Data) {
		return 0
	}
	return len(v.Ends) - 1
}

// Text returns text i.
func (v *Values) Text(i int32) []byte { return v.Data[v.Ends[i]:v.Ends[i+1]] }

// AppendText ends a text whose bytes were appended to Data. The values are texts, and nothing else was appended.
func (v *Values) AppendText() {
	if v.Ends == nil {
		v.Ends = []uint32{0}
	}
	v.Ends = append(v.Ends, uint32(len(v.Data)))
}
