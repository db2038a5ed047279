package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

func not(s *logical.Expr) *logical.Expr {
	if s.Op == logical.OpNot {
		return s.Args[0]
	}
	return callAs(s.At, "$not", types.Boolean, s).With(logical.OpNot)
}

func isNull(s *logical.Expr) *logical.Expr {
	return callAs(s.At, "$is_null", types.Boolean, s).With(logical.OpIsNull)
}

// isTrue is false where a condition is null.
func isTrue(s *logical.Expr) *logical.Expr { return coalesce(s.At, s, boolLiteral(false, s.At)) }

// choose is CASE WHEN condition THEN yes ELSE no END.
func choose(condition, yes, no *logical.Expr) *logical.Expr {
	arms, typ := unify(condition.At, "CASE", yes, no)
	return selection(condition.At, "$if", typ, condition, arms[0], arms[1])
}

func coalesce(at offset, list ...*logical.Expr) *logical.Expr {
	list, typ := unify(at, "COALESCE", list...)
	result := list[len(list)-1]
	for _, s := range slices.Backward(list[:len(list)-1]) {
		result = callAs(at, "$coalesce", typ, s, result)
	}
	return keepType(result, typ)
}

func compare(at offset, operator string, l, r *logical.Expr) *logical.Expr {
	l, r = widenedFor(l, r), widenedFor(r, l)
	l, r = comparableOperands(at, operator, adapt(l, r), adapt(r, l))
	if operator != "=" && operator != "<>" {
		l, r = rankedOperands(l, r)
	}
	l, r = nativeOperand(at, operator, l, r), nativeOperand(at, operator, r, l)
	if l.Type == types.Boolean && r.Type == types.Boolean && operator != "=" && operator != "<>" {
		l, r = cast(at, l, types.Int64), cast(at, r, types.Int64)
	}
	for _, t := range []types.Type{l.Type, r.Type} {
		if logical.IsJSON(t) { // Equal values can have different texts.
			refuse(at, compareJSONHint, "comparing %s", describeJSON(t))
		}
	}
	s := call(at, operator, shortLiteral(l, r), shortLiteral(r, l))
	if operator == "=" {
		return s.With(logical.OpEqual)
	}
	return s
}

// negations maps each comparison to its opposite.
var negations = map[string]string{"=": "<>", "<>": "=", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}

// selection calls a function that returns one of its arguments, which have the given type.
func selection(at offset, name string, typ types.Type, args ...*logical.Expr) *logical.Expr {
	return keepType(callAs(at, name, typ, args...), typ)
}

// keepType gives the result of choosing among values their type, of which the engine knows only a part.
func keepType(s *logical.Expr, typ types.Type) *logical.Expr {
	switch typ {
	case types.Binary:
		return asBinary(s)
	case types.Date:
		return call(s.At, "date", s)
	}
	return s.Described(typ)
}

// same is IS NOT DISTINCT FROM.
func same(at offset, l, r *logical.Expr) *logical.Expr {
	args := compare(at, "=", l, r).Args
	return callAs(at, "$same", types.Boolean, args...).With(logical.OpSame)
}

// condition checks that the expression of a clause is a condition.
func condition(clause string, s *logical.Expr) *logical.Expr {
	if s.Op == logical.OpNull || s.Op == logical.OpText {
		s = adapt(s, null(types.Boolean, s.At))
	}
	if s.Type != types.Boolean {
		fail(s.At, "compare it with a value", "the argument of %s is %s, but must be boolean", clause, typeName(s.Type))
	}
	return s
}

func nullIfZero(s *logical.Expr) *logical.Expr {
	return choose(compare(s.At, "=", s, logical.IntLiteral(0, s.At)), null(s.Type, s.At), s)
}

// nullWith returns s, or null wherever one of the others is null.
func nullWith(s *logical.Expr, others ...*logical.Expr) *logical.Expr {
	for _, other := range others {
		s = choose(isNull(other), null(s.Type, s.At), s)
	}
	return s
}
