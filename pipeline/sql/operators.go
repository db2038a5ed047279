package sql

import (
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/sql/syntax"
)

func (e *exprBinder) operator(at offset, name string, left, right syntax.Expr) *scalar {
	if negations[name] != "" {
		return compareRows(at, name, e.row(left), e.row(right))
	}
	if name == "+" || name == "-" {
		if v, ok := e.withMonths(right); ok {
			return e.shiftByMonths(at, name, e.bind(left), v, right)
		}
		if v, ok := e.withMonths(left); ok && name == "+" {
			return e.shiftByMonths(at, name, e.bind(right), v, left)
		}
	}
	return e.binary(at, name, e.bind(left), e.bind(right))
}

func (e *exprBinder) shiftByMonths(at offset, sign string, t *scalar, v computedInterval, written syntax.Expr) *scalar {
	if isInteger(v.months.typ) && (t.typ.HasDate() || t.typ == types.Null || argumentType(t) == types.Literal) {
		return v.shift(at, t, sign)
	}
	e.countRelation(at) // The interval is bound again, which doubles the work at each level.
	return call(at, sign, t, e.bind(written))
}

// signed gives an operand of arithmetic a type that holds all its values, and negative ones.
func (e *exprBinder) signed(s *scalar) *scalar {
	if e.ExactTypes && s.typ == types.Uint(64) {
		return cast(s.at, s, types.Int(128))
	}
	return s
}

func asFloat(s *scalar) *scalar {
	if s.typ.IsBig() {
		return cast(s.at, s, types.Float64)
	}
	return s
}

func unary(at offset, name string, value *scalar) *scalar {
	switch {
	case name == "not":
		return not(condition("NOT", value))
	case name == "+" && value.typ.IsNumber():
		return value
	}
	return callOperator(at, name, value)
}

func callOperator(at offset, name string, operands ...*scalar) *scalar {
	if registry.Signatures(name) == nil {
		refuse(at, seeFunctions, "operator %s", name)
	}
	return call(at, name, mapAll(operands, unpadded)...)
}

func (e *exprBinder) binary(at offset, name string, l, r *scalar) *scalar {
	switch name {
	case "=", "<>", "<", "<=", ">", ">=":
		return compare(at, name, l, r)
	case "||":
		return concatenation(at, l, r)
	case "+", "-", "*", "%", "^":
		if e.ExactTypes && l.typ.IsNumber() && r.typ.IsNumber() && hasFloat([]*scalar{l, r}) {
			l, r = asFloat(l), asFloat(r)
		}
		return arithmetic(at, name, e.signed(l), e.signed(r))
	case "/", "//":
		session, ok := e.catalog.(Session)
		if areIntegers(l, r) && (name == "//" || ok && session.DividesIntegers()) {
			return call(at, "div", e.signed(l), e.signed(r))
		}
		e.differsIf(areIntegers(l, r), integerDivision, at)
		return arithmetic(at, "/", l, r)
	case "~", "!~", "~*", "!~*", "~~", "!~~", "~~*", "!~~*":
		return matchOperator(at, name, l, r, e.defaultEscape(at))
	case "&&":
		return scalarCall(at, "list_has_any", []*scalar{l, r})
	case "@>":
		return scalarCall(at, "list_has_all", []*scalar{l, r})
	case "<@":
		return scalarCall(at, "list_has_all", []*scalar{r, l})
	case "->":
		return jsonExtract(at, l, r)
	case "->>":
		return jsonText(e.chooseForm(jsonExtract(at, l, r)))
	}
	return callOperator(at, name, e.signed(l), e.signed(r))
}

func concatenation(at offset, l, r *scalar) *scalar {
	switch {
	case l.typ.Kind == types.ListKind && r.typ.Kind == types.ListKind:
		return choose(or(isNull(l), isNull(r)), null(types.Null, at), scalarCall(at, "list_concat", []*scalar{l, r}))
	case l.typ.Kind == types.ListKind || r.typ.Kind == types.ListKind || isJSON(l.typ) && isJSON(r.typ) || l.typ == types.Binary || r.typ == types.Binary:
		return call(at, "||", l, r)
	}
	return overTexts(at, "||", l, r)
}

func arithmetic(at offset, name string, l, r *scalar) *scalar {
	switch {
	case l.typ == types.Null && !orInt(r.typ).IsNumber(), r.typ == types.Null && !orInt(l.typ).IsNumber():
		return null(types.Null, at) // The type of the result would depend on the type of the null.
	case l.typ.HasDate() && r.op == opText && isInterval(r.literal):
		r = intervalOfText(r.literal, r.at)
	case l.typ.HasDate() && r.op == opText && name == "-", l.typ.IsNumber(), r.typ.IsNumber(), l.typ == types.Null:
		l, r = adapt(l, r), adapt(r, l)
	}
	if name == "+" && r.typ == types.Date && isInteger(l.typ) || name == "*" && r.typ == types.Duration {
		l, r = r, l
	}
	if isText(l.typ) && isText(r.typ) && l.typ.Kind != types.OpaqueKind || isTextParam(l) || isTextParam(r) { // Nothing gives them a type.
		mismatch(at, "operator "+name, l, r)
	}
	if l.typ.HasDate() && r.span != nil && isDuration(*r.span) {
		r = cast(r.at, r, types.Duration)
	}
	return call(at, name, l, r)
}
