package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/sqlfn"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// cast converts a value. It does not check the range of a type that is narrower than the engine's; see checkedCast.
func cast(at offset, s *scalar, to types.Type) *scalar {
	from := s.typ
	switch {
	case s.op == opNull || from == types.Null:
		return null(to, at)
	case isJSON(to) || isJSON(from) && (to != types.Text || from != types.JSON):
		return castNested(at, s, to)
	case to == types.Float32 && from == to:
		return conversion(at, conversion(at, s, types.Float64), to)
	case to == types.Float32:
		return conversion(at, cast(at, s, types.Float64), to)
	case from == to && !registry.IsHeldAsDecimal(to), isInteger(from) && isInteger(to), isText(from) && to.Kind == types.OpaqueKind:
		return s
	case from == types.Boolean && to.IsNumber() && !isInteger(to):
		return cast(at, cast(at, s, types.Int64), to)
	case s.op == opText:
		return castLiteral(at, s, to)
	case to == types.Text:
		return castToText(at, s)
	case s.span != nil && to == types.Duration && isDuration(*s.span):
		return durationLiteral(*s.span, at)
	case from.Kind == types.FloatKind && registry.IsHeldAsDecimal(to) && (to.Digits > plan.MaxDigits || to.Digits == 0):
		return corrected(castByKernel(at, s, to), conversion(at, s, to), "") // The engine converts a float to only 18 digits.
	case isText(from) && to.Zoned:
		return corrected(conversion(at, s, to), callAs(at, "$iso_timestamp", to, s), "")
	case from.Kind == types.TimestampKind && from.Kind == to.Kind && from.Zoned == to.Zoned:
		return s
	}
	return conversion(at, s, to)
}

// conversion uses the engine's own operations if it has them.
func conversion(at offset, s *scalar, to types.Type) *scalar {
	c, args := resolve(registry.Convert, to, []*scalar{s})
	switch {
	case c == nil:
		return castByKernel(at, s, to)
	case s.typ.HasDate():
		return infallible(newCall(at, c, args))
	}
	return newCall(at, c, args)
}

func castByKernel(at offset, s *scalar, to types.Type) *scalar {
	if name := s.typ.OpaqueName(); to.IsNested() && (name == "array" || name == "record") {
		s = cast(at, s, types.JSON)
	}
	return callAs(at, registry.Cast, to.Bare(), unpadded(s))
}

func castLiteral(at offset, s *scalar, to types.Type) *scalar {
	text := strings.TrimSpace(s.literal)
	switch {
	case to == types.Text:
		return s.as(to)
	case to.IsNumber() && !notFinite.MatchString(text) && !strings.ContainsAny(text, "xXbB"):
		number := numberLiteral(text, s.at)
		isNegativeZero := strings.HasPrefix(text, "-") && strings.Trim(text, "-0.") == ""
		if to.IsExact() && !number.typ.IsExact() || to == types.Float64 && isNegativeZero {
			return corrected(conversion(at, s, to), cast(at, number, to), "")
		}
		return cast(at, number, to)
	case to == types.Duration:
		return cast(at, intervalOfText(s.literal, at), to)
	case to == types.UUID:
		return constant(quoted(to.Format(parseLiteral(s, to))), to, at)
	case to.HasDate():
		return timeLiteral(at, s, to)
	}
	return conversion(at, s, to)
}

func timeLiteral(at offset, s *scalar, to types.Type) *scalar {
	text := s.literal
	if !to.Zoned {
		text = sqlfn.WithoutOffset(text)
	}
	var notISO error
	ops.TimeOf(&notISO, text)
	switch {
	case notISO != nil:
		return castByKernel(at, s, to)
	case to == types.Date:
		return callAs(at, "$iso_date", to, textLiteral(text, s.at))
	}
	return callAs(at, "$iso_timestamp", to, textLiteral(text, s.at))
}

func castToText(at offset, s *scalar) *scalar {
	text := conversion(at, unpadded(s), types.Text)
	switch {
	case s.precise == types.Float32:
		return corrected(conversion(at, s.as(s.precise), types.Text), text, "the text of this real has the digits of a double")
	case s.typ == types.Duration && asWritten(s) != s:
		return corrected(castByKernel(at, s, types.Text), text, "")
	}
	return text
}

func castNested(at offset, s *scalar, to types.Type) *scalar {
	switch from := s.typ; {
	case from == to:
		return s
	case to == types.JSON && from.Kind == types.EnumKind:
		return corrected(toJSON(s), conversion(at, s, to), "")
	case to == types.JSON && isText(from):
		return conversion(at, s, to)
	case to == types.JSON:
		return jsonOf(at, s)
	case from == types.JSON && to.Kind == types.ListKind && isStorable(to):
		unconverted := part(at, s, nil, heldIn(to, shapeOf(to), true), shapeOf(to))
		return corrected(castByKernel(at, s, to), unconverted, "")
	case from == types.JSON && !to.IsNested():
		return cast(at, jsonText(s), to)
	case from.IsNested() && fitsAsText(from, to):
		return convert(s, heldIn(to, shapeOf(to), isSampled(from)))
	}
	return castByKernel(at, s, to)
}

// castExpr binds CAST and TRY_CAST.
func (e *exprBinder) castExpr(n *syntax.Cast) *scalar {
	to := e.castTarget(writtenType(n.Type, 0))
	if list, ok := n.X.(*syntax.List); ok && to.Kind == types.ListKind && !n.Try {
		if len(list.Elements) == 0 && e.ExactTypes { // It no longer fits a list of any type.
			return retyped(makeList(list.Pos(), nil, elementOf(to)), to)
		}
		// The elements may have no common type.
		return makeList(list.Pos(), mapAll(list.Elements, func(x syntax.Expr) *scalar {
			return e.castElement(e.bind(withMemberCasts(x, n.Type.Of[0])), elementOf(to))
		}), elementOf(to))
	}
	value := e.bind(withMemberCasts(n.X, n.Type))
	keepsDigits := n.Type.Name == "numeric" && len(n.Type.Modifiers) == 0 && value.typ.IsExact()
	if keepsDigits {
		to = value.typ
	}
	convert := func(s *scalar) *scalar {
		if keepsDigits || n.Type.Name == "hugeint" && e.Frozen {
			return cast(s.at, s, to)
		}
		return e.checkedCast(s, to)
	}
	switch {
	case to == types.Text && isSampled(value.typ) && !e.ExactTypes: // Release 0.4 may have known it only as JSON.
		return conversion(value.at, value.as(types.JSON), to)
	case to == types.Text && isStoredAsOtherType(value):
		return conversion(value.at, value, to)
	case !n.Try:
		return convert(value)
	case to.IsNested() && value.typ != types.Null && types.Cast(visibleType(value.typ), to.Bare()) != nil:
		return callAs(value.at, registry.TryCast, to.Bare(), value)
	case value.op == opText: // A mistake in a literal would be reported now.
		value = callAs(value.at, "$string", types.Text, value)
	case value.typ.Kind == types.FloatKind && to.Kind == types.DecimalKind && !e.ExactTypes:
		value = callAs(value.at, "$string", types.Text, value)
	}
	return tryCast(value, convert)
}

// castTarget returns the type that the language gives to the result of a cast.
func (e *exprBinder) castTarget(t types.Type) types.Type {
	switch {
	case t.Kind == types.ListKind && !e.ExactTypes && t.Element().Kind == types.DecimalKind:
		return listOf(types.Decimal(types.MaxDigits, int(t.Element().Scale)))
	case t.Kind == types.ListKind && !e.ExactTypes && isInteger(t.Element()) && !t.Element().Unsigned:
		return listOf(types.Int64)
	case t.Kind == types.ListKind:
		return listOf(e.castTarget(t.Element()))
	case t == types.Int(128) && !e.ExactTypes:
		return types.Decimal(types.MaxDigits, 0)
	}
	return t
}

func (e *exprBinder) castElement(s *scalar, to types.Type) *scalar {
	if e.ExactTypes {
		return e.checkedCast(s, to)
	}
	return cast(s.at, s, to)
}

// checkedCast is like cast, but rejects a value that its type cannot hold.
func (e *exprBinder) checkedCast(s *scalar, to types.Type) *scalar {
	roundsTime := to.Kind == types.TimestampKind && (to.Scale != types.Timestamp.Scale || e.ExactTypes && s.typ.Scale > to.Scale)
	switch {
	case to == types.Interval && !e.ExactTypes && (s.typ == types.Duration || s.op == opNull):
		return cast(s.at, s, types.Duration)
	case to == types.Date && isText(s.typ) && s.op != opText && e.ExactTypes:
		return callAs(s.at, "$to_date", to, s)
	case s.op != opNull && (to.Unsigned || roundsTime || to == types.Int(128)):
		return castByKernel(s.at, s, to)
	}
	result := withinRange(e.chooseForm(cast(s.at, s, to)), s.typ, to)
	if e.ExactTypes && result.op == opText { // It can no longer stand for another type.
		result = result.as(to)
		result.precise = to
	}
	if e.ExactTypes && result.typ.Bare() != to.Bare() {
		return retyped(result, to)
	}
	if to.Zoned && result.call != nil && !s.typ.Zoned && !e.Frozen { // It would otherwise equal the cast without a zone.
		return retyped(result, to)
	}
	return result
}

// tryCast makes the errors of a conversion nulls, but not those of its argument.
func tryCast(value *scalar, convert func(*scalar) *scalar) *scalar {
	result := try(convert(value))
	if value.canFail {
		return choose(callAs(value.at, "$is_valid", types.Boolean, value), result, null(result.typ, value.at))
	}
	return result
}

// withinRange rejects a number that does not fit in a type that is narrower than the engine's. from is its original type.
func withinRange(s *scalar, from, to types.Type) *scalar {
	switch {
	case s.op == opNull || s.function() == registry.Cast && s.typ == to:
		return s
	case to.Kind == types.DecimalKind:
		return withinDigits(s, to)
	case !isInteger(to) || from == types.Boolean || from == to || to.Bits == 64 && from != types.Uint(64):
		return s
	}
	if _, err := strconv.ParseInt(s.literal, 10, int(to.Bits)); err == nil {
		return s
	}
	narrowed := callAs(s.at, "$narrow", to, s, intLiteral(int64(to.Bits), s.at))
	if to.Bits == 64 {
		return corrected(narrowed, s, "")
	}
	return narrowed
}

func withinDigits(s *scalar, to types.Type) *scalar {
	if to.Digits > plan.MaxDigits && !plan.IsWide(planTypeOf(s)) { // The engine gives a product 38 digits, and a conversion only 18.
		s = callAs(s.at, "$widen", to, s)
	}
	if to.Digits == types.MaxDigits {
		return s
	}
	greatest := numberLiteral(strings.Repeat("9", int(to.Digits-to.Scale))+"."+strings.Repeat("9", int(to.Scale)), s.at)
	return callAs(s.at, "$check_digits", to, callAs(s.at, "$is_within", types.Boolean, s, greatest), s)
}

// try is null where s fails.
func try(s *scalar) *scalar {
	result := callAs(s.at, "$try", s.typ, s).as(s.typ)
	if s.typ == types.Binary {
		result = asBinary(result)
	}
	result.canFail = false
	return result
}

// withMemberCasts casts each member of a written struct, because NULL and [] would otherwise become integers first.
func withMemberCasts(x syntax.Expr, t *syntax.Type) syntax.Expr {
	f, ok := x.(*syntax.Call)
	if !ok || f.Name != "struct_pack" || t.Name != "struct" {
		return x
	}
	f = new(*f)
	f.Args = mapAll(f.Args, func(arg syntax.Expr) syntax.Expr {
		m, ok := arg.(*syntax.NamedArg)
		if !ok || !slices.Contains(t.Labels, m.Name) {
			return arg
		}
		return &syntax.NamedArg{At: m.At, Name: m.Name, X: &syntax.Cast{At: m.At, X: m.X, Type: t.Of[slices.Index(t.Labels, m.Name)]}}
	})
	return f
}
