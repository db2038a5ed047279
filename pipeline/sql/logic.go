package sql

import (
	"slices"

	"github.com/runink/runink/pipeline/expr"
)

func and(list ...*scalar) *scalar { return connect(opAnd, "AND", "({0} and {1})", list) }
func or(list ...*scalar) *scalar  { return connect(opOr, "OR", "({0} or {1})", list) }

// connect builds a balanced tree, because the depth of an expression is limited.
func connect(op op, what, template string, list []*scalar) *scalar {
	if len(list) == 1 {
		return list[0]
	}
	half := len(list) / 2
	return call(list[0].at, what, template, connect(op, what, template, list[:half]), connect(op, what, template, list[half:])).with(op)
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
	return call(s.at, "NOT", "(not {0})", s).with(opNot)
}

func isNull(s *scalar) *scalar { return call(s.at, "IS NULL", "({0} == nil)", s).with(opIsNull) }

// isTrue is false where a condition is null.
func isTrue(s *scalar) *scalar { return coalesce(s.at, s, boolLiteral(false, s.at)) }

// choose is CASE WHEN condition THEN yes ELSE no END.
func choose(condition, yes, no *scalar) *scalar {
	arms, typ := unify(condition.at, "CASE", yes, no)
	return keepType(call(condition.at, "CASE", "({0} ? {1} : {2})", condition, arms[0], arms[1]), typ)
}

func coalesce(at offset, list ...*scalar) *scalar {
	list, typ := unify(at, "COALESCE", list...)
	result := list[len(list)-1]
	for _, s := range slices.Backward(list[:len(list)-1]) {
		result = call(at, "COALESCE", "({0} ?? {1})", s, result)
	}
	return keepType(result, typ)
}

// keepType gives the result of choosing among values their type, of which the engine knows only a part.
func keepType(s *scalar, typ valueType) *scalar {
	if typ.name == "" {
		return s.as(typ)
	}
	if typ == binaryType {
		return asBinary(s)
	}
	if typ.date {
		return call(s.at, "a date", "date({0})", s)
	}
	return s.described(typ)
}

var comparisons = map[string]struct{ inExpr, negated string }{
	"=": {"==", "<>"}, "<>": {"!=", "="}, "<": {"<", ">="}, "<=": {"<=", ">"}, ">": {">", "<="}, ">=": {">=", "<"},
}

func compare(at offset, operator string, l, r *scalar) *scalar {
	l, r = adapt(l, r), adapt(r, l)
	if l.typ.needsRegistry() || r.typ.needsRegistry() || l.typ.needsKey() && r.typ.needsKey() {
		l, r = keyedOperands(at, operator, l, r)
	}
	if operator != "=" && operator != "<>" {
		l, r = rankedOperands(l, r)
	}
	l, r = nativeOperand(at, operator, l, r), nativeOperand(at, operator, r, l)
	if l.typ.kind() == expr.Bool && r.typ.kind() == expr.Bool && operator != "=" && operator != "<>" {
		l, r = cast(at, l, intType), cast(at, r, intType)
	}
	if l.typ.kind() == expr.JSON || r.typ.kind() == expr.JSON { // Equal values can have different texts.
		refuse(at, "compare a member, as in x.name or x->>'name'", "comparing nested values")
	}
	s := call(at, "operator "+operator, "({0} "+comparisons[operator].inExpr+" {1})", shortLiteral(l, r), shortLiteral(r, l))
	if operator == "=" {
		return s.with(opEqual)
	}
	return s
}

// same is IS NOT DISTINCT FROM.
func same(at offset, l, r *scalar) *scalar {
	args := compare(at, "=", l, r).args
	return call(at, "IS DISTINCT FROM", "(sql_ordered({0} == {1}) ?? ({0} == nil and {1} == nil))", args...).with(opSame)
}

// condition checks that the expression of a clause is a condition.
func condition(clause string, s *scalar) *scalar {
	if s.op == opNull || s.op == opText {
		s = cast(s.at, s, boolType)
	}
	if s.typ.kind() != expr.Bool {
		fail(s.at, "compare it with a value", "the argument of %s is %s, but must be boolean", clause, s.typ)
	}
	return s
}
