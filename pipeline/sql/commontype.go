package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
)

// adapt gives NULL, an empty list or a string literal the type of the value that it is used with. A text parameter adapts
// only to the types for which there are no parameters.
func adapt(s, other *scalar) *scalar {
	switch to := other.typ; {
	case s.typ == types.Null:
		return null(orInt(to), s.at)
	case isEmptyList(s) && to.Kind == types.ListKind:
		return makeList(s.at, nil, elementOf(to))
	case isTextParam(s) && (to.HasDate() || to == types.Binary || to == types.UUID || needsKernels(to)):
		return cast(s.at, s, to)
	case s.op != opText || to == types.Null:
		return s
	case to.Kind == types.EnumKind && to.Index(s.literal) >= 0:
		return s.as(to)
	case isText(to):
		return s
	case to.IsNumber() && notFinite.MatchString(s.literal):
		return cast(s.at, s, types.Float64)
	case to.IsNumber():
		return numberLiteral(strings.TrimSpace(s.literal), s.at)
	default:
		return cast(s.at, s, to)
	}
}

// unify converts values to their common type.
func unify(at offset, what string, list ...*scalar) ([]*scalar, types.Type) {
	hasType := func(s *scalar) bool {
		return s.typ != types.Null && s.op != opText && !isTextParam(s) && !isEmptyList(s)
	}
	if i := slices.IndexFunc(list, hasType); i >= 0 {
		list = mapAll(list, func(s *scalar) *scalar { return adapt(s, list[i]) })
	}
	var typ types.Type
	for _, s := range list {
		var ok bool
		typ, ok = commonType(typ, typeAmong(s, list))
		if !ok {
			mismatch(at, what, list...)
		}
	}
	return mapAll(list, func(s *scalar) *scalar { return convert(s, typ) }), typ
}

// typeAmong returns the type of s, except that an integer literal does not make a UBIGINT signed.
func typeAmong(s *scalar, others []*scalar) types.Type {
	isUnsigned := func(other *scalar) bool { return other.typ == types.Uint(64) }
	if s.op == opNumber && isInteger(s.typ) && s.literal[0] != '-' && slices.ContainsFunc(others, isUnsigned) {
		return types.Uint(64)
	}
	return s.typ
}

// commonType is types.Common, but numbers of different types get the width in which the engine computes, and nested types
// keep their carriers.
func commonType(a, b types.Type) (types.Type, bool) {
	common, ok := types.Common(a, b)
	switch {
	case a == b || b == types.Null:
		return a, true
	case a == types.Null:
		return b, true
	case isJSON(a) && isJSON(b) && a.Kind != b.Kind && carrierOf(a).shape+carrierOf(b).shape == "": // JSON and a plain list
		return a, true
	case !ok:
		return a, false
	case common.Kind == types.FloatKind:
		return types.Float64, true
	case common.Kind == types.DecimalKind:
		return types.Decimal(types.MaxDigits, int(common.Scale)), true
	case common.Kind == types.IntegerKind && !common.IsBig():
		return types.Int64, true
	case common.IsNested():
		return commonNestedType(a, b, common), true
	}
	return common, true
}

func commonNestedType(a, b, common types.Type) types.Type {
	sampled := isSampled(a) || isSampled(b)
	switch c := carrierOf(a); {
	case a.Kind == types.ListKind:
		element, _ := commonType(elementOf(a), elementOf(b))
		common = listOf(element)
	case a.Bare() == b.Bare() && c.shape == carrierOf(b).shape:
		c.sampled = sampled
		a.Carrier = c
		return a
	case a.Kind == types.StructKind && fitsAsText(a, common) && fitsAsText(b, common):
		members := a.Members()
		for i, m := range members {
			members[i].Type, _ = commonType(partType(a, i), partType(b, b.Index(m.Name)))
		}
		common = structOf(members)
	}
	return heldIn(common, shapeOf(common), sampled)
}

// fitsAsText reports whether the JSON text of every value of one type is also that of the same value in another.
func fitsAsText(from, to types.Type) bool {
	if !from.IsNested() || from.Kind != to.Kind {
		common, _ := types.Common(from, to)
		return from == to || common == to && (from.IsNumber() || isText(from)) || isText(from) && to == types.Text
	}
	parts := to.Members()
	return len(from.Members()) == len(parts) && !slices.ContainsFunc(from.Members(), func(m types.Member) bool {
		i := to.Index(m.Name)
		return i < 0 || !fitsAsText(m.Type, parts[i].Type)
	})
}

// convert is like cast, to a common type. It leaves differences of width to the engine.
func convert(s *scalar, to types.Type) *scalar {
	s = unpadded(s) // The other values may have another width.
	switch from := s.typ; {
	case from == to, isText(from) && isText(to), from.Kind == types.TimestampKind && to.Kind == from.Kind:
		return s
	case from.IsNested() && fitsAsText(from, to), from == types.JSON:
		return reshaped(part(s.at, s, nil, types.JSON, shapeOf(types.JSON)), to)
	case to == types.Uint(64) && isInteger(from):
		return retyped(s, to)
	case from.IsExact() && areHeldAlike(from, to) && from.Scale == to.Scale:
		return s
	}
	return cast(s.at, s, to)
}

// retyped gives s another type that the engine holds alike.
func retyped(s *scalar, to types.Type) *scalar { return callAs(s.at, "$retype", to, s) }
