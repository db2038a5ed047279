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
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// cast converts a value. It does not check the range of a type that is narrower than the engine's; see checkedCast.
func cast(at offset, s *logical.Expr, to types.Type) *logical.Expr {
	from := s.Type
	switch {
	case s.Op == logical.OpNull || from == types.Null:
		return null(to, at)
	case logical.IsJSON(to) || logical.IsJSON(from) && (to != types.Text || from != types.JSON):
		return castNested(at, s, to)
	case to == types.Float32 && from == to:
		return conversion(at, conversion(at, s, types.Float64), to)
	case to == types.Float32:
		return conversion(at, cast(at, s, types.Float64), to)
	case from == to && !registry.IsHeldAsDecimal(to), logical.IsInteger(from) && logical.IsInteger(to), logical.IsText(from) && to.Kind == types.OpaqueKind:
		return s
	case from == types.Boolean && to.IsNumber() && !logical.IsInteger(to):
		return cast(at, cast(at, s, types.Int64), to)
	case s.Op == logical.OpText:
		return castLiteral(at, s, to)
	case to == types.Text:
		return castToText(at, s)
	case s.Span != nil && to == types.Duration && isDuration(*s.Span):
		return durationLiteral(*s.Span, at)
	case from.Kind == types.FloatKind && registry.IsHeldAsDecimal(to) && (to.Digits > plan.MaxDigits || to.Digits == 0):
		narrow := conversion(at, s, to) // The engine converts a float to only 18 digits.
		return corrected(coalesce(at, try(narrow), castByKernel(at, s, to)), narrow, "")
	case logical.IsText(from) && to.Zoned:
		return corrected(conversion(at, s, to), callAs(at, "$iso_timestamp", to, s), "")
	case from.Kind == types.TimestampKind && from.Kind == to.Kind && from.Zoned == to.Zoned:
		return s
	}
	return conversion(at, s, to)
}

// conversion uses the engine's own operations if it has them.
func conversion(at offset, s *logical.Expr, to types.Type) *logical.Expr {
	c, args := resolve(registry.Convert, to, []*logical.Expr{s})
	switch {
	case c == nil:
		return castByKernel(at, s, to)
	case s.Type.HasDate():
		return infallible(newCall(at, c, args))
	}
	return newCall(at, c, args)
}

func castByKernel(at offset, s *logical.Expr, to types.Type) *logical.Expr {
	if name := s.Type.OpaqueName(); to.IsNested() && (name == "array" || name == "record") {
		s = cast(at, s, types.JSON)
	}
	return callAs(at, registry.Cast, to.Bare(), unpadded(s))
}

func castLiteral(at offset, s *logical.Expr, to types.Type) *logical.Expr {
	text := strings.TrimSpace(s.Literal)
	switch {
	case to == types.Text:
		return s.As(to)
	case to.IsNumber() && !notFinite.MatchString(text) && !strings.ContainsAny(text, "xXbB"):
		number := numberLiteral(text, s.At)
		isNegativeZero := strings.HasPrefix(text, "-") && strings.Trim(text, "-0.") == ""
		if to.IsExact() && !number.Type.IsExact() || to == types.Float64 && isNegativeZero {
			return corrected(conversion(at, s, to), cast(at, number, to), "")
		}
		return cast(at, number, to)
	case to == types.Duration:
		return cast(at, intervalOfText(s.Literal, at), to)
	case to == types.UUID:
		return logical.Constant(logical.Quoted(to.Format(parseLiteral(s, to))), to, at)
	case to.HasDate():
		return timeLiteral(at, s, to)
	}
	return conversion(at, s, to)
}

func timeLiteral(at offset, s *logical.Expr, to types.Type) *logical.Expr {
	text := s.Literal
	if !to.Zoned {
		text = sqlfn.WithoutOffset(text)
	}
	var notISO error
	ops.TimeOf(&notISO, text)
	switch {
	case notISO != nil:
		return castByKernel(at, s, to)
	case to == types.Date:
		return callAs(at, "$iso_date", to, textLiteral(text, s.At))
	}
	return callAs(at, "$iso_timestamp", to, textLiteral(text, s.At))
}

func castToText(at offset, s *logical.Expr) *logical.Expr {
	text := conversion(at, unpadded(s), types.Text)
	switch {
	case s.Precise == types.Float32:
		return corrected(conversion(at, s.As(s.Precise), types.Text), text, "the text of this real has the digits of a double")
	case s.Type == types.Duration && asWritten(s) != s:
		return corrected(castByKernel(at, s, types.Text), text, "")
	}
	return text
}

func castNested(at offset, s *logical.Expr, to types.Type) *logical.Expr {
	switch from := s.Type; {
	case from == to:
		return s
	case to == types.JSON && from.Kind == types.EnumKind:
		return corrected(toJSON(s), conversion(at, s, to), "")
	case to == types.JSON && logical.IsText(from):
		return conversion(at, s, to)
	case to == types.JSON:
		return jsonOf(at, s)
	case from == types.JSON && to.Kind == types.ListKind && logical.IsStorable(to):
		unconverted := part(at, s, nil, logical.HeldIn(to, logical.ShapeOf(to), true), logical.ShapeOf(to))
		if to.Element() == types.JSON {
			return unconverted
		}
		return corrected(castByKernel(at, s, to), unconverted, "")
	case from == types.JSON && !to.IsNested():
		return cast(at, jsonText(s), to)
	case from.IsNested() && fitsAsText(from, to):
		return convert(s, logical.HeldIn(to, logical.ShapeOf(to), logical.IsSampled(from)))
	}
	return castByKernel(at, s, to)
}

// castExpr binds CAST and TRY_CAST.
func (e *exprBinder) castExpr(n *syntax.Cast) *logical.Expr {
	to := e.castTarget(writtenType(n.Type, 0))
	if list, ok := n.X.(*syntax.List); ok && to.Kind == types.ListKind && !n.Try {
		if len(list.Elements) == 0 && e.ExactTypes { // It no longer fits a list of any type.
			return retyped(makeList(list.Pos(), nil, logical.ElementOf(to)), to)
		}
		// The elements may have no common type.
		return makeList(list.Pos(), mapAll(list.Elements, func(x syntax.Expr) *logical.Expr {
			return e.castElement(e.bind(withMemberCasts(x, n.Type.Of[0])), logical.ElementOf(to))
		}), logical.ElementOf(to))
	}
	value := e.bind(withMemberCasts(n.X, n.Type))
	keepsDigits := n.Type.Name == "numeric" && len(n.Type.Modifiers) == 0 && value.Type.IsExact()
	if keepsDigits {
		to = value.Type
	}
	convert := func(s *logical.Expr) *logical.Expr {
		if keepsDigits || n.Type.Name == "hugeint" && !e.ExactTypes && (e.Frozen || logical.IsInteger(s.Type) && s.Type.Bits < 64) {
			return cast(s.At, s, to)
		}
		return e.checkedCast(s, to)
	}
	switch {
	case to == types.Text && logical.IsSampled(value.Type) && !e.ExactTypes: // Release 0.4 may have known it only as JSON.
		return conversion(value.At, value.As(types.JSON), to)
	case to == types.Text && isStoredAsOtherType(value):
		return conversion(value.At, value, to)
	case !n.Try:
		return convert(value)
	case to.IsNested() && value.Type != types.Null && types.Cast(logical.VisibleType(value.Type), to.Bare()) != nil:
		return callAs(value.At, registry.TryCast, to.Bare(), value)
	case value.Op == logical.OpText: // A mistake in a literal would be reported now.
		value = callAs(value.At, "$string", types.Text, value)
	case value.Type.Kind == types.FloatKind && to.Kind == types.DecimalKind && !e.ExactTypes:
		value = callAs(value.At, "$string", types.Text, value)
	}
	return tryCast(value, convert)
}

// castTarget returns the type that the language gives to the result of a cast.
func (e *exprBinder) castTarget(t types.Type) types.Type {
	switch {
	case t.Kind == types.ListKind && !e.ExactTypes && t.Element().Kind == types.DecimalKind:
		return logical.ListOf(types.Decimal(types.MaxDigits, int(t.Element().Scale)))
	case t.Kind == types.ListKind && !e.ExactTypes && logical.IsInteger(t.Element()) && !t.Element().Unsigned:
		return logical.ListOf(types.Int64)
	case t.Kind == types.ListKind:
		return logical.ListOf(e.castTarget(t.Element()))
	case t == types.Int(128) && !e.ExactTypes:
		return types.Decimal(types.MaxDigits, 0)
	}
	return t
}

func (e *exprBinder) castElement(s *logical.Expr, to types.Type) *logical.Expr {
	if e.ExactTypes || to == types.UUID {
		return e.checkedCast(s, to)
	}
	return cast(s.At, s, to)
}

// checkedCast is like cast, but rejects a value that its type cannot hold.
func (e *exprBinder) checkedCast(s *logical.Expr, to types.Type) *logical.Expr {
	roundsTime := to.Kind == types.TimestampKind && (to.Scale != types.Timestamp.Scale || e.ExactTypes && s.Type.Scale > to.Scale)
	switch {
	case to == types.Interval && !e.ExactTypes && (s.Type == types.Duration || s.Op == logical.OpNull):
		return cast(s.At, s, types.Duration)
	case to == types.Interval && s.Op == logical.OpText:
		return intervalOfText(s.Literal, s.At)
	case to == types.Interval && !e.ExactTypes && withLogicalType(s).Type == types.Time:
		return call(s.At, "+", retyped(withLogicalType(s), types.Duration), zero(types.Duration, s.At))
	case to == types.Interval && e.Frozen && s.Type == types.Text: // The compiler may then read the column as durations, as release 0.4 did.
		refuse(s.At, unfreezeHint, "converting a computed text to an interval")
	case to == types.JSON && e.ExactTypes && s.Type.Contains(types.TimestampKind): // Language 0.4 writes ISO 8601.
		return castByKernel(s.At, s, to)
	case to == types.Date && logical.IsText(s.Type) && s.Op != logical.OpText && e.ExactTypes:
		return callAs(s.At, "$to_date", to, s)
	case s.Op != logical.OpNull && (to.Unsigned || to == types.UUID || roundsTime || to == types.Int(128) && !logical.IsInteger(s.Type)):
		return castByKernel(s.At, s, to)
	}
	result := withinRange(e.chooseForm(cast(s.At, s, to)), s.Type, to)
	if e.ExactTypes && result.Op == logical.OpText { // It can no longer stand for another type.
		result = result.As(to)
		result.Precise = to
	}
	if e.ExactTypes && result.Type.Bare() != to.Bare() {
		return retyped(result, to)
	}
	if to.Zoned && result.Call != nil && !s.Type.Zoned && !e.Frozen { // It would otherwise equal the cast without a zone.
		return retyped(result, to)
	}
	return result
}

// tryCast makes the errors of a conversion nulls, but not those of its argument.
func tryCast(value *logical.Expr, convert func(*logical.Expr) *logical.Expr) *logical.Expr {
	result := try(convert(value))
	if value.CanFail {
		return choose(callAs(value.At, "$is_valid", types.Boolean, value), result, null(result.Type, value.At))
	}
	return result
}

// withinRange rejects a number that does not fit in a type that is narrower than the engine's. from is its original type.
func withinRange(s *logical.Expr, from, to types.Type) *logical.Expr {
	switch {
	case s.Op == logical.OpNull || s.Function() == registry.Cast && s.Type == to:
		return s
	case to.Kind == types.DecimalKind:
		return withinDigits(s, to)
	case !logical.IsInteger(to) || from == types.Boolean || from == to || to.Bits == 64 && from != types.Uint(64):
		return s
	}
	if _, err := strconv.ParseInt(s.Literal, 10, int(to.Bits)); err == nil {
		return s
	}
	narrowed := callAs(s.At, "$narrow", to, s, logical.IntLiteral(int64(to.Bits), s.At))
	if to.Bits == 64 {
		return corrected(narrowed, s, "")
	}
	return narrowed
}

func withinDigits(s *logical.Expr, to types.Type) *logical.Expr {
	if to.Digits > plan.MaxDigits && !plan.IsWide(logical.PlanTypeOf(s)) { // The engine gives a product 38 digits, and a conversion only 18.
		s = callAs(s.At, "$widen", to, s)
	}
	if to.Digits == types.MaxDigits {
		return s
	}
	greatest := numberLiteral(strings.Repeat("9", int(to.Digits-to.Scale))+"."+strings.Repeat("9", int(to.Scale)), s.At)
	return callAs(s.At, "$check_digits", to, callAs(s.At, "$is_within", types.Boolean, s, greatest), s)
}

// try is null where s fails.
func try(s *logical.Expr) *logical.Expr {
	result := callAs(s.At, "$try", s.Type, s).As(s.Type)
	if s.Type == types.Binary {
		result = asBinary(result)
	}
	result.CanFail = false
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
