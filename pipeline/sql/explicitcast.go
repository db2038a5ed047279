package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// castExpr binds CAST and TRY_CAST.
func (e *exprBinder) castExpr(n *syntax.Cast) *logical.Expr {
	to := castTarget(writtenType(n.Type, 0))
	if list, ok := n.X.(*syntax.List); ok && to.Kind == types.ListKind && !n.Try {
		if len(list.Elements) == 0 { // It no longer fits a list of any type.
			return retyped(makeList(list.Pos(), nil, logical.ElementOf(to)), to)
		}
		// The elements may have no common type.
		return makeList(list.Pos(), slicesx.Map(list.Elements, func(x syntax.Expr) *logical.Expr {
			return checkedCast(e.bind(withMemberCasts(x, n.Type.Of[0], n.Try)), logical.ElementOf(to))
		}), logical.ElementOf(to))
	}
	value := e.bind(withMemberCasts(n.X, n.Type, n.Try))
	keepsDigits := n.Type.Name == "numeric" && len(n.Type.Modifiers) == 0 && value.Type.IsExact()
	if keepsDigits && e.Postgres {
		return asNumeric(value)
	}
	if keepsDigits {
		to = value.Type
	}
	if s := e.postgresCast(n, value, to); s != nil {
		return s
	}
	convert := func(s *logical.Expr) *logical.Expr {
		switch {
		case keepsDigits:
			return cast(s.At, s, to)
		case to == types.Date && mayHaveLayout(s):
			return logical.Combine(s.At, "date", to, s)
		}
		return checkedCast(s, to)
	}
	switch {
	case to == types.Text && isStoredAsOtherType(value):
		return conversion(value.At, value, to)
	case !n.Try:
		return convert(value)
	case to.IsNested() && value.Type != types.Null && types.Cast(logical.VisibleType(value.Type), to.Bare()) != nil:
		return callAs(value.At, registry.TryCast, to.Bare(), value)
	case value.Op == logical.OpText: // A mistake in a literal would be reported now.
		value = callAs(value.At, "$string", types.Text, value)
	}
	return tryCast(value, convert)
}

// castTarget returns the type of the result of a cast.
func castTarget(t types.Type) types.Type {
	if t.Kind == types.ListKind {
		return logical.ListOf(castTarget(t.Element()))
	}
	return t
}

// checkedCast is like cast, but rejects a value that its type cannot hold. Its result has exactly the given type.
func checkedCast(s *logical.Expr, to types.Type) *logical.Expr {
	at, from := s.At, s.Type
	hasOtherUnit := to.Kind == types.TimestampKind && to.Scale != types.Timestamp.Scale
	switch {
	case to == types.Interval && s.Op == logical.OpText:
		return intervalOfText(s.Literal, s.At)
	case s.Op != logical.OpNull && (to.Unsigned || to == types.UUID || hasOtherUnit || to == types.Int(128) && !logical.IsInteger(s.Type)):
		return castByKernel(s.At, s, to)
	case to == types.JSON && from.Contains(types.TimestampKind), to.Kind == types.TimestampKind && from.Scale > to.Scale:
		return castByKernel(at, s, to)
	}
	result := withinRange(cast(at, s, to), from, to)
	if to.HasDate() && (from == types.JSON || logical.IsText(from) && s.Op != logical.OpText) {
		result = orInfinity(s, result)
	}
	if to.Kind == types.TimestampKind && !from.HasDate() { // A text may have more digits.
		result = call(at, "$truncate", result, textLiteral("microsecond", at))
	}
	if result.Op == logical.OpText { // It can no longer stand for another type.
		result = result.As(to)
		result.CastTo = to
	}
	if result.Type.Bare() != to.Bare() || to.Zoned && !from.Zoned {
		return retyped(result, to)
	}
	return result
}

const toInfinity = "$to_infinity"

// orInfinity returns the infinite time that a text or a JSON string names, and otherwise finite.
func orInfinity(text, finite *logical.Expr) *logical.Expr {
	if text.Type == types.JSON {
		text = jsonText(text)
	}
	return coalesce(text.At, callAs(text.At, toInfinity, finite.Type, text), finite)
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
		return withinDigits(s, from, to)
	case !logical.IsInteger(to) || from == types.Boolean || from == to || to.Bits == 64 && from != types.Uint(64):
		return s
	}
	if _, err := strconv.ParseInt(s.Literal, 10, int(to.Bits)); err == nil {
		return s
	}
	return callAs(s.At, "$narrow", to, s, logical.IntLiteral(int64(to.Bits), s.At))
}

func withinDigits(s *logical.Expr, from, to types.Type) *logical.Expr {
	if to.Digits > plan.MaxDigits && !plan.IsWide(logical.PlanTypeOf(s)) { // The engine gives a product 38 digits, and a conversion only 18.
		s = callAs(s.At, "$widen", to, s)
	}
	if to.Digits == types.MaxDigits && (!from.IsExact() || from.WholeDigits() <= to.WholeDigits() || from.Scale >= to.Scale) {
		return s
	}
	greatest := numberLiteral(strings.Repeat("9", int(to.Digits-to.Scale))+"."+strings.Repeat("9", int(to.Scale)), s.At)
	return callAs(s.At, "$check_digits", to, callAs(s.At, "$is_within", types.Boolean, s, greatest), s)
}

// withMemberCasts casts each member of a written struct, because NULL and [] would otherwise become integers first.
func withMemberCasts(x syntax.Expr, t *syntax.Type, isTry bool) syntax.Expr {
	f, ok := x.(*syntax.Call)
	if !ok || f.Name != "struct_pack" || t.Name != "struct" {
		return x
	}
	f = new(*f)
	f.Args = slicesx.Map(f.Args, func(arg syntax.Expr) syntax.Expr {
		m, ok := arg.(*syntax.NamedArg)
		if !ok {
			return arg
		}
		i := slices.IndexFunc(t.Labels, func(label string) bool { return strings.EqualFold(label, m.Name) })
		if i < 0 {
			return arg
		}
		return &syntax.NamedArg{At: m.At, Name: m.Name, X: &syntax.Cast{At: m.At, X: m.X, Type: t.Of[i], Try: isTry}}
	})
	return f
}
