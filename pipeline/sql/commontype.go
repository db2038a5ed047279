package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// adapt gives NULL, an empty list or a string literal the type of the value that it is used with. A text parameter adapts
// only to the types for which there are no parameters.
func adapt(s, other *logical.Expr) *logical.Expr { return adaptTo(s, other.Type) }

func adaptTo(s *logical.Expr, to types.Type) *logical.Expr {
	switch {
	case s.Type == types.Null:
		return null(logical.OrInt(to), s.At)
	case isEmptyList(s) && to.Kind == types.ListKind:
		return makeList(s.At, nil, logical.ElementOf(to))
	case isTextParam(s) && (to.HasDate() || to == types.Binary || to == types.UUID || logical.NeedsKernels(to)):
		return cast(s.At, s, to)
	case s.Op != logical.OpText || to == types.Null:
		return s
	case to.Kind == types.EnumKind && to.Index(s.Literal) >= 0:
		return s.As(to)
	case logical.IsText(to):
		return s
	case to.IsNumber() && notFinite().MatchString(s.Literal):
		return cast(s.At, s, types.Float64)
	case to.IsNumber():
		return numberLiteral(strings.TrimSpace(s.Literal), s.At)
	case to == types.Boolean:
		parseLiteral(s, to) // The conversion reports a mistake only if a row reaches it.
		return cast(s.At, s, to)
	default:
		return cast(s.At, s, to)
	}
}

func hasOwnType(s *logical.Expr) bool {
	return s.Type != types.Null && s.Op != logical.OpText && !isTextParam(s) && !isEmptyList(s)
}

// adaptAll gives the values without a type of their own the common type of the others.
func adaptAll(list []*logical.Expr) []*logical.Expr {
	typ := ownTypeOf(list)
	if typ == types.Null {
		return list
	}
	return slicesx.Map(list, func(s *logical.Expr) *logical.Expr { return adaptTo(s, typ) })
}

// ownTypeOf returns the common type of the values that have a type of their own. It skips those that do not fit the
// earlier ones, which the caller reports.
func ownTypeOf(list []*logical.Expr) (typ types.Type) {
	for _, s := range list {
		if common, ok := commonType(typ, s.Type); ok && hasOwnType(s) {
			typ = common
		}
	}
	return typ
}

// adaptTimes is like adaptAll, but only for dates and timestamps, whose literals lose a part in a narrower type. It is for
// the operators that compare their values in pairs.
func adaptTimes(list []*logical.Expr) []*logical.Expr {
	if !ownTypeOf(list).HasDate() {
		return list
	}
	return adaptAll(list)
}

// unify converts values to their common type.
func unify(at offset, what string, list ...*logical.Expr) ([]*logical.Expr, types.Type) {
	list = adaptAll(list)
	var typ types.Type
	for _, s := range list {
		var ok bool
		typ, ok = commonType(typ, typeAmong(s, list))
		if !ok {
			mismatch(at, what, list...)
		}
	}
	return slicesx.Map(list, func(s *logical.Expr) *logical.Expr { return convert(s, typ) }), typ
}

// typeAmong returns the type of s, except that an integer literal does not make a UBIGINT signed.
func typeAmong(s *logical.Expr, others []*logical.Expr) types.Type {
	isUnsigned := func(other *logical.Expr) bool { return other.Type == types.Uint(64) }
	if s.Op == logical.OpNumber && logical.IsInteger(s.Type) && s.Literal[0] != '-' && slices.ContainsFunc(others, isUnsigned) {
		return types.Uint(64)
	}
	return s.Type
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
	case logical.IsJSON(a) && logical.IsJSON(b) && a.Kind != b.Kind && logical.CarrierOf(a).Shape+logical.CarrierOf(b).Shape == "": // JSON and a plain list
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
	sampled := logical.IsSampled(a) || logical.IsSampled(b)
	switch c := logical.CarrierOf(a); {
	case a.Kind == types.ListKind:
		element, _ := commonType(logical.ElementOf(a), logical.ElementOf(b))
		common = logical.ListOf(element)
	case a.Bare() == b.Bare() && c.Shape == logical.CarrierOf(b).Shape:
		c.Sampled = sampled
		a.Carrier = c
		return a
	case a.Kind == types.StructKind && fitsAsText(a, common) && fitsAsText(b, common):
		members := a.Members()
		for i, m := range members {
			members[i].Type, _ = commonType(logical.PartType(a, i), logical.PartType(b, b.Index(m.Name)))
		}
		common = logical.StructOf(members)
	}
	return logical.HeldIn(common, logical.ShapeOf(common), sampled)
}

// fitsAsText reports whether the JSON text of every value of one type is also that of the same value in another.
func fitsAsText(from, to types.Type) bool {
	if !from.IsNested() || from.Kind != to.Kind {
		common, _ := types.Common(from, to)
		return from == to || common == to && (from.IsNumber() || logical.IsText(from)) || logical.IsText(from) && to == types.Text
	}
	parts := to.Members()
	return len(from.Members()) == len(parts) && !slices.ContainsFunc(from.Members(), func(m types.Member) bool {
		i := to.Index(m.Name)
		return i < 0 || !fitsAsText(m.Type, parts[i].Type)
	})
}

// convert is like cast, to a common type. It leaves differences of width to the engine.
func convert(s *logical.Expr, to types.Type) *logical.Expr {
	s = unpadded(s) // The other values may have another width.
	switch from := s.Type; {
	case from == to, logical.IsText(from) && logical.IsText(to), from.Kind == types.TimestampKind && to.Kind == from.Kind:
		return s
	case from.IsNested() && fitsAsText(from, to), from == types.JSON:
		if hasReal(from) != hasReal(to) { // The text of a real has too few digits for a double, and that of an integer too many for a real.
			return castByKernel(s.At, s, to)
		}
		return reshaped(part(s.At, s, nil, types.JSON, logical.ShapeOf(types.JSON)), to)
	case to == types.Uint(64) && logical.IsInteger(from):
		return retyped(s, to)
	case from.IsExact() && logical.AreHeldAlike(from, to) && from.Scale == to.Scale:
		return s
	}
	return cast(s.At, s, to)
}

// retyped gives s another type that the engine holds alike.
func retyped(s *logical.Expr, to types.Type) *logical.Expr { return callAs(s.At, "$retype", to, s) }

func hasReal(t types.Type) bool {
	return t == types.Float32 || slices.ContainsFunc(t.Members(), func(m types.Member) bool { return hasReal(m.Type) })
}
