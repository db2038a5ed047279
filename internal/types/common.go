package types

import "math"

// Common returns the type in which values of a and b are compared or combined, if there is one.
func Common(a, b Type) (Type, bool) {
	a, b = a.Bare(), b.Bare()
	if a.Kind > b.Kind {
		a, b = b, a
	}
	switch {
	case a == b, a == Null, a == Literal, a == Text && b.Kind == OpaqueKind:
		return b, true
	case a == Interval && b == Duration:
		return a, true
	case a.IsNumber() && b.IsNumber():
		return commonNumber(a, b), true
	case (a == Text || a.Kind == EnumKind) && b.Kind == EnumKind:
		return Text, true
	case a.HasDate() && b.Kind == TimestampKind:
		return Type{Kind: TimestampKind, Scale: max(a.Scale, b.Scale), Zoned: a.Zoned || b.Zoned}, true
	case a.Kind == b.Kind && a.IsNested():
		return commonNested(a, b)
	}
	return Null, false
}

// commonNumber takes its arguments in the order of their kinds.
func commonNumber(a, b Type) Type {
	switch {
	case a.Kind == FloatKind:
		return Float64
	case b.Kind == FloatKind:
		return b
	case a.Unsigned && b.Unsigned:
		return Uint(max(a.Bits, b.Bits))
	case b.Kind == IntegerKind:
		return Int(max(a.signedBits(), b.signedBits()))
	}
	scale := int(max(a.Scale, b.Scale))
	return Decimal(min(max(a.WholeDigits(), b.WholeDigits())+scale, MaxDigits), scale)
}

// WholeDigits returns how many digits an exact number can have before the point.
func (t Type) WholeDigits() int {
	if t.Kind == DecimalKind {
		return int(t.Digits - t.Scale)
	}
	return int(float64(t.valueBits())*math.Ln2/math.Ln10) + 1
}

// valueBits returns the width of an integer without its sign.
func (t Type) valueBits() int {
	if t.Unsigned {
		return int(t.Bits)
	}
	return int(t.Bits) - 1
}

// commonNested matches parts by their names.
func commonNested(a, b Type) (Type, bool) {
	members := a.Members()
	for _, m := range b.Parts {
		i := a.Find(m.Name)
		if i < 0 {
			members = append(members, m)
			continue
		}
		common, ok := Common(members[i].Type, m.Type)
		if !ok {
			return Null, false
		}
		members[i].Type = common
	}
	return compose(a.Kind, members), true
}

// Concrete returns the type that a column of t gets: text for a literal, and an integer for NULL.
func (t Type) Concrete() Type {
	switch t {
	case Null:
		return Int64
	case Literal:
		return Text
	}
	return t.MapParts(Type.Concrete)
}
