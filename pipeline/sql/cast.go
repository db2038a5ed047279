package sql

import (
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/sqlfn"
	"github.com/runink/runink/pipeline/logical"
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
		// The last value is never used, but keeps the column free of nulls if s is.
		return coalesce(at, try(narrow), castByKernel(at, s, to), narrow)
	case logical.IsText(from) && to == types.Date:
		return callAs(at, "$to_date", types.Date, s)
	case logical.IsText(from) && to.Zoned:
		return conversion(at, s, to)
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
	case to.IsNumber() && !notFinite().MatchString(text) && !strings.ContainsAny(text, "xXbB"):
		number := numberLiteral(text, s.At)
		isNegativeZero := strings.HasPrefix(text, "-") && strings.Trim(text, "-0.") == ""
		if to.IsExact() && !number.Type.IsExact() || to == types.Float64 && isNegativeZero {
			return conversion(at, s, to)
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
	instant := ops.TimeOf(&notISO, text)
	written, _ := sqlfn.WrittenDate([]byte(text))
	switch {
	case notISO != nil, to == types.Date && !written.Equal(ops.Date(instant)):
		return castByKernel(at, s, to)
	case to == types.Date:
		return callAs(at, "$iso_date", to, textLiteral(text, s.At))
	}
	return callAs(at, "$iso_timestamp", to, textLiteral(text, s.At))
}

func castToText(at offset, s *logical.Expr) *logical.Expr {
	if s.Type == types.Duration && asWritten(s) != s {
		return castByKernel(at, s, types.Text)
	}
	return conversion(at, unpadded(s), types.Text)
}

func castNested(at offset, s *logical.Expr, to types.Type) *logical.Expr {
	switch from := s.Type; {
	case from == to:
		return s
	case to == types.JSON && from.Kind == types.EnumKind:
		return toJSON(s)
	case to == types.JSON && logical.IsText(from):
		return conversion(at, s, to)
	case to == types.JSON:
		return jsonOf(at, s)
	case from == types.JSON && to.Kind == types.ListKind && logical.IsStorable(to):
		if to.Element() == types.JSON {
			return part(at, s, nil, logical.HeldIn(to, logical.ShapeOf(to), true), logical.ShapeOf(to))
		}
		return castByKernel(at, s, to)
	case from == types.JSON && !to.IsNested():
		return cast(at, jsonText(s), to)
	case from.IsNested() && fitsAsText(from, to):
		return convert(s, logical.HeldIn(to, logical.ShapeOf(to), logical.IsSampled(from)))
	}
	return castByKernel(at, s, to)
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
