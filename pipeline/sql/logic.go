package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
)

func and(list ...*scalar) *scalar { return connect(opAnd, "$and", list) }
func or(list ...*scalar) *scalar  { return connect(opOr, "$or", list) }

// connect builds a balanced tree, because the depth of an expression is limited.
func connect(op op, name string, list []*scalar) *scalar {
	if len(list) == 1 {
		return list[0]
	}
	half := len(list) / 2
	return callAs(list[0].at, name, types.Boolean, connect(op, name, list[:half]), connect(op, name, list[half:])).with(op)
}

// operands returns the operands of a chain of AND or of OR.
func operands(op op, s *scalar) []*scalar {
	if s.op != op {
		return []*scalar{s}
	}
	return slices.Concat(operands(op, s.args[0]), operands(op, s.args[1]))
}

func not(s *scalar) *scalar {
	if s.op == opNot {
		return s.args[0]
	}
	return callAs(s.at, "$not", types.Boolean, s).with(opNot)
}

func isNull(s *scalar) *scalar { return callAs(s.at, "$is_null", types.Boolean, s).with(opIsNull) }

// isTrue is false where a condition is null.
func isTrue(s *scalar) *scalar { return coalesce(s.at, s, boolLiteral(false, s.at)) }

// choose is CASE WHEN condition THEN yes ELSE no END.
func choose(condition, yes, no *scalar) *scalar {
	arms, typ := unify(condition.at, "CASE", yes, no)
	return selection(condition.at, "$if", typ, condition, arms[0], arms[1])
}

func coalesce(at offset, list ...*scalar) *scalar {
	list, typ := unify(at, "COALESCE", list...)
	result := list[len(list)-1]
	for _, s := range slices.Backward(list[:len(list)-1]) {
		result = callAs(at, "$coalesce", typ, s, result)
	}
	return keepType(result, typ)
}

func compare(at offset, operator string, l, r *scalar) *scalar {
	l, r = comparableOperands(at, operator, adapt(l, r), adapt(r, l))
	if operator != "=" && operator != "<>" {
		l, r = rankedOperands(l, r)
	}
	l, r = nativeOperand(at, operator, l, r), nativeOperand(at, operator, r, l)
	if l.typ == types.Boolean && r.typ == types.Boolean && operator != "=" && operator != "<>" {
		l, r = cast(at, l, types.Int64), cast(at, r, types.Int64)
	}
	if isJSON(l.typ) || isJSON(r.typ) { // Equal values can have different texts.
		refuse(at, "compare a member, as in x.name or x->>'name'", "comparing nested values")
	}
	s := call(at, operator, shortLiteral(l, r), shortLiteral(r, l))
	if operator == "=" {
		return s.with(opEqual)
	}
	return s
}

// negations maps each comparison to its opposite.
var negations = map[string]string{"=": "<>", "<>": "=", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}

// selection calls a function that returns one of its arguments, which have the given type.
func selection(at offset, name string, typ types.Type, args ...*scalar) *scalar {
	return keepType(callAs(at, name, typ, args...), typ)
}

// keepType gives the result of choosing among values their type, of which the engine knows only a part.
func keepType(s *scalar, typ types.Type) *scalar {
	switch typ {
	case types.Binary:
		return asBinary(s)
	case types.Date:
		return call(s.at, "date", s)
	}
	return s.described(typ)
}

// same is IS NOT DISTINCT FROM.
func same(at offset, l, r *scalar) *scalar {
	args := compare(at, "=", l, r).args
	return callAs(at, "$same", types.Boolean, args...).with(opSame)
}

// condition checks that the expression of a clause is a condition.
func condition(clause string, s *scalar) *scalar {
	if s.op == opNull || s.op == opText {
		s = cast(s.at, s, types.Boolean)
	}
	if s.typ != types.Boolean {
		fail(s.at, "compare it with a value", "the argument of %s is %s, but must be boolean", clause, typeName(s.typ))
	}
	return s
}
