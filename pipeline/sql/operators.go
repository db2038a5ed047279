package sql

import (
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

func (e *exprBinder) operator(at offset, name string, left, right syntax.Expr) *logical.Expr {
	if negations[name] != "" {
		return e.rowComparison(at, name, e.row(left), e.row(right))
	}
	if name == "+" || name == "-" {
		if v, ok := e.withMonths(right); ok {
			return e.shiftByMonths(at, name, e.bind(left), v, right)
		}
		if v, ok := e.withMonths(left); ok && name == "+" {
			return e.shiftByMonths(at, name, e.bind(right), v, left)
		}
	}
	l, r := e.bind(left), e.bind(right)
	if s := e.postgresMember(at, name, l, r); s != nil {
		return s
	}
	return e.binary(at, name, l, r)
}

func (e *exprBinder) shiftByMonths(at offset, sign string, t *logical.Expr, v computedInterval, written syntax.Expr) *logical.Expr {
	if logical.IsInteger(v.months.Type) && (t.Type.HasDate() || t.Type == types.Null || argumentType(t) == types.Literal) {
		return v.shift(at, t, sign)
	}
	e.countRelation(at) // The interval is bound again, which doubles the work at each level.
	return call(at, sign, t, e.bind(written))
}

// signed gives an operand of arithmetic a type that holds all its values, and negative ones.
func signed(s *logical.Expr) *logical.Expr {
	if s.Type == types.Uint(64) {
		return cast(s.At, s, types.Int(128))
	}
	return s
}

func asFloat(s *logical.Expr) *logical.Expr {
	if s.Type.IsBig() {
		return cast(s.At, s, types.Float64)
	}
	return s
}

func unary(at offset, name string, value *logical.Expr) *logical.Expr {
	switch {
	case name == "not":
		return not(condition("NOT", value))
	case name == "+" && value.Type.IsNumber():
		return value
	}
	return callOperator(at, name, value)
}

func callOperator(at offset, name string, operands ...*logical.Expr) *logical.Expr {
	if registry.Signatures(name) == nil {
		refuse(at, seeFunctions, "operator %s", name)
	}
	return call(at, name, slicesx.Map(operands, unpadded)...)
}

func (e *exprBinder) binary(at offset, name string, l, r *logical.Expr) *logical.Expr {
	if s := e.postgresCall(at, name, []*logical.Expr{l, r}); s != nil {
		return s
	}
	if s := jsonOperator(at, name, l, r); s != nil {
		return s
	}
	switch name {
	case "=", "<>", "<", "<=", ">", ">=":
		return e.comparison(at, name, l, r)
	case "||":
		return concatenation(at, l, r)
	case "+", "-", "*", "%", "^":
		if l.Type.IsNumber() && r.Type.IsNumber() && logical.HasFloat([]*logical.Expr{l, r}) {
			l, r = asFloat(l), asFloat(r)
		}
		if !e.Postgres && l.Type == types.Time && r.Op == logical.OpText && isInterval(r.Literal) { // PostgreSQL reads a time of day.
			r = intervalOfText(r.Literal, r.At)
		}
		return arithmetic(at, name, signed(l), signed(r))
	case "/", "//":
		if e.Postgres && (l.Type.IsNumber() || r.Type.IsNumber()) {
			l, r = adapt(l, r), adapt(r, l)
		}
		session, ok := e.catalog.(Session)
		if areIntegers(l, r) && (name == "//" || ok && session.DividesIntegers()) {
			return call(at, "div", signed(l), signed(r))
		}
		e.differsIf(areIntegers(l, r), integerDivision, at)
		return arithmetic(at, "/", l, e.postgresDivisor(r))
	case "~", "!~", "~*", "!~*", "~~", "!~~", "~~*", "!~~*":
		return matchOperator(at, name, l, r, e.defaultEscape(at))
	case "&&":
		return scalarCall(at, "list_has_any", []*logical.Expr{l, r})
	case "@>":
		return scalarCall(at, "list_has_all", []*logical.Expr{l, r})
	case "<@":
		return scalarCall(at, "list_has_all", []*logical.Expr{r, l})
	case "#>":
		return call(at, name, cast(at, l, types.JSON), adapt(r, null(logical.ListOf(types.Text), at)))
	case "#>>":
		return jsonText(e.binary(at, "#>", l, r))
	case "->":
		e.refuseAmbiguousKey(r)
		return jsonExtract(at, l, r)
	case "->>":
		return jsonText(e.binary(at, "->", l, r))
	}
	return callOperator(at, name, signed(l), signed(r))
}

func concatenation(at offset, l, r *logical.Expr) *logical.Expr {
	switch {
	case l.Type.Kind == types.ListKind && r.Type.Kind == types.ListKind:
		return choose(logical.Or(isNull(l), isNull(r)), null(types.Null, at), scalarCall(at, "list_concat", []*logical.Expr{l, r}))
	case l.Type.Kind == types.ListKind || r.Type.Kind == types.ListKind || l.Type == types.JSON && r.Type == types.JSON || areBinary(l, r) || areBinary(r, l):
		return call(at, "||", l, r)
	}
	return overTexts(at, "||", l, r)
}

func areBinary(s, other *logical.Expr) bool {
	return s.Type == types.Binary && slices.Contains([]types.Type{types.Binary, types.Literal, types.Null}, argumentType(other))
}

func arithmetic(at offset, name string, l, r *logical.Expr) *logical.Expr {
	switch {
	case l.Type == types.Null && !logical.OrInt(r.Type).IsNumber(), r.Type == types.Null && !logical.OrInt(l.Type).IsNumber():
		return null(types.Null, at) // The type of the result would depend on the type of the null.
	case l.Type == types.Interval && (name == "*" || name == "/"):
		r = adapt(r, logical.IntLiteral(0, at))
	case r.Type == types.Interval && name == "*":
		l = adapt(l, logical.IntLiteral(0, at))
	case l.Type.HasDate() && r.Op == logical.OpText && isInterval(r.Literal):
		r = intervalOfText(r.Literal, r.At)
	case r.Type.HasDate() && l.Op == logical.OpText && isInterval(l.Literal) && name == "+":
		l, r = r, intervalOfText(l.Literal, l.At)
	case l.Type.HasDate() && r.Op == logical.OpText && name == "-", l.Type.IsNumber(), r.Type.IsNumber(), l.Type == types.Null:
		l, r = adapt(l, r), adapt(r, l)
	}
	if name == "+" && r.Type == types.Date && logical.IsInteger(l.Type) || name == "*" && r.Type == types.Duration {
		l, r = r, l
	}
	if logical.IsText(l.Type) && logical.IsText(r.Type) && l.Type.Kind != types.OpaqueKind && name != "^" || isTextParam(l) || isTextParam(r) { // Nothing gives them a type.
		mismatch(at, "operator "+name, l, r)
	}
	if l.Type.HasDate() && r.Span != nil && isDuration(*r.Span) {
		r = cast(r.At, r, types.Duration)
	}
	return call(at, name, l, r)
}
