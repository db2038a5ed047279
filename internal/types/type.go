// Package types defines the logical types of values: their equality, order, common type, casts and text.
//
// Where PostgreSQL and DuckDB differ, it prints as DuckDB does, and parses the text of both. It knows nothing of how
// plans, vectors or files represent a type.
package types

import (
	"iter"
	"slices"
	"strings"
)

// Kind is a family of types.
type Kind uint8

// The kinds, with the Go type of their values.
const (
	NullKind      Kind = iota // of the literal NULL, which fits every type
	LiteralKind               // string; of a quoted literal, which takes the type that its place needs
	BooleanKind               // bool
	IntegerKind               // int64, or *big.Int if Type.IsBig
	DecimalKind               // *big.Int, in units of the last digit
	FloatKind                 // float64
	TextKind                  // string
	BinaryKind                // []byte
	UUIDKind                  // [16]byte
	EnumKind                  // string, one of the labels
	DateKind                  // time.Time at midnight in UTC
	TimeKind                  // time.Duration since midnight, up to and including 24 hours
	TimestampKind             // time.Time in UTC
	IntervalKind              // Span
	JSONKind                  // string with valid JSON
	ListKind                  // []Value
	StructKind                // []Value, one for each member
	MapKind                   // []Value, whose entries are structs of a key and a value
	DurationKind              // Span without months; an elapsed time of up to 292 years, which does not keep days and hours apart
	OpaqueKind                // string; the text of a database's type that has no kind of its own
	VariableKind              // stands for any type in the signature of a function
)

// Value is a value of a type that the context gives. It is nil for null, and must not be modified.
type Value = any

// Type is a logical type. Types can be compared with ==. The zero value is the type of NULL.
type Type struct {
	Kind     Kind
	Bits     uint8 // of an integer or a float; it also tells variables apart
	Unsigned bool
	Digits   uint8 // of a decimal
	Scale    uint8 // the digits after the point, in a decimal or in the seconds of a timestamp
	Zoned    bool  // a timestamp is an instant, and not the reading of a clock

	// Carrier is a comparable note on how a nested value is held. It has no meaning in this package, and is not kept in
	// the types that are made from this one.
	Carrier any

	parts any // nil or a link; unlike a slice, it keeps the type comparable
}

// Member is a member of a struct.
type Member struct {
	Name string
	Type Type
}

type link struct {
	Member
	next any
}

// MaxDigits is the largest precision of a decimal.
const MaxDigits = 38

// Common types.
var (
	Null        = Type{}
	Literal     = Type{Kind: LiteralKind}
	Boolean     = Type{Kind: BooleanKind}
	Int64       = Type{Kind: IntegerKind, Bits: 64}
	Float32     = Type{Kind: FloatKind, Bits: 32}
	Float64     = Type{Kind: FloatKind, Bits: 64}
	Text        = Type{Kind: TextKind}
	Binary      = Type{Kind: BinaryKind}
	UUID        = Type{Kind: UUIDKind}
	Date        = Type{Kind: DateKind}
	Time        = Type{Kind: TimeKind}
	Timestamp   = Type{Kind: TimestampKind, Scale: 6}
	TimestampTZ = Type{Kind: TimestampKind, Scale: 6, Zoned: true}
	Interval    = Type{Kind: IntervalKind}
	Duration    = Type{Kind: DurationKind}
	JSON        = Type{Kind: JSONKind}
)

// Int returns the signed integer of 8, 16, 32, 64 or 128 bits.
func Int(bits uint8) Type { return Type{Kind: IntegerKind, Bits: bits} }

// Uint returns the unsigned integer of 8, 16, 32 or 64 bits.
func Uint(bits uint8) Type { return Type{Kind: IntegerKind, Bits: bits, Unsigned: true} }

// Decimal returns DECIMAL(digits, scale). IsDecimal must hold for the arguments.
func Decimal(digits, scale int) Type {
	return Type{Kind: DecimalKind, Digits: uint8(digits), Scale: uint8(scale)}
}

// IsDecimal reports whether DECIMAL(digits, scale) exists.
func IsDecimal(digits, scale int) bool {
	return digits >= 1 && digits <= MaxDigits && scale >= 0 && scale <= digits
}

// List returns the type of lists.
func List(element Type) Type { return compose(ListKind, []Member{{Type: element}}) }

// Struct returns the type of structs.
func Struct(members ...Member) Type { return compose(StructKind, members) }

// Map returns the type of maps. Their entries keep their order.
func Map(key, value Type) Type { return compose(MapKind, []Member{{"key", key}, {"value", value}}) }

// Enum returns the type whose values are the labels, in this order.
func Enum(labels ...string) Type {
	members := make([]Member, len(labels))
	for i, label := range labels {
		members[i].Name = label
	}
	return compose(EnumKind, members)
}

func compose(kind Kind, members []Member) Type {
	t := Type{Kind: kind}
	for _, m := range slices.Backward(members) {
		m.Type = m.Type.Bare()
		t.parts = link{m, t.parts}
	}
	return t
}

// Parts yields the element of a list, the members of a struct, the key and value of a map, or the labels of an enum.
func (t Type) Parts(yield func(int, Member) bool) {
	l, ok := t.parts.(link)
	for i := 0; ok && yield(i, l.Member); i++ {
		l, ok = l.next.(link)
	}
}

// Members returns what Parts yields.
func (t Type) Members() (members []Member) {
	for _, m := range t.Parts {
		members = append(members, m)
	}
	return members
}

// Index returns the place of the member or label with exactly this name, or -1.
func (t Type) Index(name string) int {
	for i, m := range t.Parts {
		if m.Name == name {
			return i
		}
	}
	return -1
}

// Find is like Index, but ignores case if no member has exactly this name.
func (t Type) Find(name string) int {
	if i := t.Index(name); i >= 0 {
		return i
	}
	return slices.IndexFunc(t.Members(), func(m Member) bool { return strings.EqualFold(m.Name, name) })
}

// Element returns the type of a list's elements, or of a map's entries.
func (t Type) Element() Type {
	if t.Kind == MapKind {
		return Type{Kind: StructKind, parts: t.parts}
	}
	return t.parts.(link).Type
}

// MapParts returns a nested type with each part replaced. It returns any other type as it is.
func (t Type) MapParts(replace func(Type) Type) Type {
	if !t.IsNested() {
		return t
	}
	members := t.Members()
	for i := range members {
		members[i].Type = replace(members[i].Type)
	}
	return compose(t.Kind, members)
}

// Contains reports whether the type, or a part of it at any depth, has one of the kinds.
func (t Type) Contains(kinds ...Kind) bool {
	if slices.Contains(kinds, t.Kind) {
		return true
	}
	return t.IsNested() && slices.ContainsFunc(t.Members(), func(m Member) bool { return m.Type.Contains(kinds...) })
}

// IsNested reports whether t is a list, a struct or a map.
func (t Type) IsNested() bool { return t.Kind == ListKind || t.Kind == StructKind || t.Kind == MapKind }

// IsExact reports whether t is an integer or a decimal.
func (t Type) IsExact() bool { return t.Kind == IntegerKind || t.Kind == DecimalKind }

// IsNumber reports whether t is exact or a float.
func (t Type) IsNumber() bool { return t.IsExact() || t.Kind == FloatKind }

// IsBig reports whether the values are *big.Int.
func (t Type) IsBig() bool {
	return t.Kind == DecimalKind || t.Kind == IntegerKind && t.signedBits() > 64
}

// signedBits returns the width of the smallest signed type that holds an integer.
func (t Type) signedBits() uint8 {
	if t.Unsigned {
		return 2 * t.Bits
	}
	return t.Bits
}

// elements yields the parts of a nested value with their types.
func (t Type) elements(v Value) iter.Seq2[Member, Value] {
	return func(yield func(Member, Value) bool) {
		l, _ := t.parts.(link)
		if t.Kind == MapKind {
			l.Type = t.Element()
		}
		for _, part := range v.([]Value) {
			if !yield(l.Member, part) {
				return
			}
			if t.Kind == StructKind {
				l, _ = l.next.(link)
			}
		}
	}
}

// Bare returns the type without its Carrier.
func (t Type) Bare() Type {
	t.Carrier = nil
	return t
}

// Opaque returns the type of a database that has the given name.
func Opaque(name string) Type { return compose(OpaqueKind, []Member{{Name: name}}) }

// OpaqueName returns the argument of Opaque, or "" for any other type.
func (t Type) OpaqueName() string {
	if t.Kind != OpaqueKind {
		return ""
	}
	return t.parts.(link).Name
}

// HasDate reports whether t is a date or a timestamp.
func (t Type) HasDate() bool { return t.Kind == DateKind || t.Kind == TimestampKind }

// MapLeaves returns the type with each scalar in it replaced.
func (t Type) MapLeaves(replace func(Type) Type) Type {
	if !t.IsNested() {
		return replace(t)
	}
	return t.MapParts(func(part Type) Type { return part.MapLeaves(replace) })
}
