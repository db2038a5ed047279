package sql

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// Session is an optional interface of a Catalog.
type Session interface {
	// DividesIntegers reports whether / on two integers returns an integer.
	DividesIntegers() bool
	// DeclareStart adds the parameter plan.RunStarted, which the query uses at an offset. It returns false for a stream,
	// in which a fixed time would mislead, and if a parameter of another type has the name.
	DeclareStart(at int) bool
	// ConstantParam returns the type and text of a parameter that has one of the ConstantTypes, or an empty type.
	ConstantParam(name string) (typ, text string)
	// WindowZone returns the time zone to whose days windows of time are aligned, or "".
	WindowZone() string
}

// ConstantTypes are the types of parameters that only a query can have. They are compiled as constants.
var ConstantTypes = []string{"decimal", "date", "timestamp", "bytes", "null"}

// exprBinder binds the expressions of one clause.
type exprBinder struct {
	*binder
	scope *scope
	with  *withQuery
	stmt  syntax.Select // for its aliases and named windows
	// grouping and windows collect the calls of aggregate and window functions. They are nil where such a call is not
	// allowed, and clause then names the place.
	grouping *grouping
	windows  *windows
	clause   string
	// expansion collects the calls of unnest. It is nil outside the select list.
	expansion *expansion
	// expanding holds the aliases whose expressions are being bound.
	expanding []*syntax.Target
	// cell holds the conditions that a pivot adds to each aggregate.
	cell []*scalar
}

// in returns a binder for a place that allows neither aggregate nor window functions.
func (e *exprBinder) in(clause string) *exprBinder {
	c := *e
	c.grouping, c.windows, c.expansion, c.clause = nil, nil, nil, clause
	return &c
}

func (e *exprBinder) bindAll(nodes []syntax.Expr) []*scalar {
	list := make([]*scalar, len(nodes))
	for i, n := range nodes {
		list[i] = e.bind(n)
	}
	return list
}

func (e *exprBinder) bind(node syntax.Expr) *scalar {
	at := node.Pos()
	switch n := node.(type) {
	case *bound:
		return n.value
	case *syntax.Literal:
		return literalOf(n)
	case *syntax.Name:
		return e.column(n)
	case *syntax.Param:
		return e.param(at, n.Name)
	case *syntax.SessionValue:
		return e.sessionValue(n)
	case *syntax.Unary:
		return operation(at, n.Op, []*scalar{e.bind(n.X)}, func(args []*scalar) *scalar { return unary(at, n.Op, args[0]) })
	case *syntax.Binary:
		return e.operator(at, n.Op, n.Left, n.Right)
	case *syntax.Logical:
		return e.logical(n)
	case *syntax.Is:
		return truthTest(n.Test, e.bind(n.X))
	case *syntax.NotDistinct:
		return and(pairwise(at, e.row(n.Left), e.row(n.Right), func(l, r *scalar) *scalar { return same(at, l, r) })...)
	case *syntax.Between:
		return e.between(n)
	case *syntax.In:
		return e.inList(at, n.X, n.List)
	case *syntax.Match:
		return e.patternTest(n)
	case *syntax.Quantified:
		return e.quantified(n)
	case *syntax.Subquery:
		return e.subquery(n)
	case *syntax.Case:
		return e.caseExpr(n)
	case *syntax.Cast:
		if text := intervalText(n); text != "" && (!n.Try || isInterval(text)) {
			return intervalOfText(text, n.Type.Pos())
		}
		return e.castExpr(n)
	case *syntax.List:
		return makeList(at, e.bindAll(n.Elements), valueType{})
	case *syntax.Member:
		return member(at, e.bind(n.X), n.Name.Name)
	case *syntax.Index:
		return subscript(at, e.bind(n.X), e.bind(n.Key))
	case *syntax.Slice:
		return scalarCall(at, "list_slice", []*scalar{e.bind(n.X), e.bindOr(n.From, intLiteral(1, at)), e.bindOr(n.To, intLiteral(-1, at))})
	case *syntax.Call:
		return e.function(n)
	case *syntax.Row:
		refuse(at, "use it in a comparison, or write struct_pack(a, b)", "a row as a value")
	case *syntax.Star:
		refuse(at, "list the columns", "* in an expression")
	}
	refuse(at, seeManual, "this expression")
	return nil
}

// bindOr binds an optional expression.
func (e *exprBinder) bindOr(n syntax.Expr, missing *scalar) *scalar {
	if n == nil {
		return missing
	}
	return e.bind(n)
}

func literalOf(n *syntax.Literal) *scalar {
	switch n.Kind {
	case syntax.Number:
		return numberLiteral(n.Text, n.Pos())
	case syntax.Bool:
		return boolLiteral(n.Text == "true", n.Pos())
	case syntax.String:
		return textLiteral(n.Text, n.Pos())
	default:
		return null(valueType{}, n.Pos())
	}
}

func (e *exprBinder) column(ref *syntax.Name) *scalar {
	at := ref.Pos()
	table, path := e.scope.cutTable(ref)
	s := e.columnOrAlias(at, table, path[0])
	for _, m := range path[1:] {
		s = member(at, s, m.Name)
	}
	return s
}

func (e *exprBinder) columnOrAlias(at offset, table string, name syntax.Ident) *scalar {
	if c := e.scope.find(at, table, name.Spelling); c != nil {
		if c.hidden {
			c.column.origin.table.readAsEvents = true
		}
		return columnRef(c.column, at)
	}
	for _, t := range e.stmt.Targets {
		if table == "" && strings.EqualFold(t.Alias, name.Name) && !slices.Contains(e.expanding, t) {
			e.countRelation(at) // Aliases can refer to each other, which doubles the work each time.
			c := *e
			c.expanding = append(slices.Clip(e.expanding), t)
			return c.bind(t.Value)
		}
	}
	e.scope.unknownColumn(at, table, name.Name)
	return nil
}

func (e *exprBinder) param(at offset, name string) *scalar {
	if s, ok := e.catalog.(Session); ok {
		switch typ, text := s.ConstantParam(name); typ {
		case "decimal":
			return numberLiteral(text, at)
		case "date":
			return cast(at, textLiteral(text, at), dateType)
		case "timestamp":
			return cast(at, textLiteral(text, at), timeType)
		case "bytes":
			return toBinary(textLiteral(text, at))
		case "null":
			return null(valueType{}, at)
		}
	}
	var known []string
	for _, p := range e.catalog.Params() {
		if known = append(known, p.Name); p.Name == name {
			typ := cmp.Or(map[string]string{"int": "int64", "float": "float64"}[p.Type], p.Type, "string")
			return constant("${"+name+"}", typeOfField(&plan.Field{Type: typ}), at)
		}
	}
	fail(at, suggest(name, "parameters", known), "unknown parameter %q", name)
	return nil
}

func isTextParam(s *scalar) bool {
	return s.typ.kind() == expr.String && strings.HasPrefix(s.template, "${")
}

func negatedIf(negate bool, s *scalar) *scalar {
	if negate {
		return not(s)
	}
	return s
}

func (e *exprBinder) logical(n *syntax.Logical) *scalar {
	args := mapAll(e.bindAll(n.Args), func(s *scalar) *scalar { return condition(strings.ToUpper(n.Op), s) })
	if n.Op == "and" {
		return and(args...)
	}
	return or(args...)
}

func truthTest(test string, s *scalar) *scalar {
	switch test {
	case "true":
		return isTrue(condition("IS TRUE", s))
	case "false":
		return isTrue(not(condition("IS FALSE", s)))
	case "unknown":
		return isNull(condition("IS UNKNOWN", s))
	}
	return isNull(s)
}

func (e *exprBinder) caseExpr(n *syntax.Case) *scalar {
	subject := e.bindOr(n.Subject, nil)
	var conditions, results []*scalar
	for _, arm := range n.Arms {
		when := e.bind(arm.When)
		if subject != nil {
			when = compare(when.at, "=", subject, when)
		}
		conditions = append(conditions, condition("WHEN", when))
		results = append(results, e.bind(arm.Then))
	}
	results = append(results, e.bindOr(n.Else, null(valueType{}, n.Pos())))
	results, _ = unify(n.Pos(), "CASE", results...)
	value := results[len(conditions)]
	for i, when := range slices.Backward(conditions) {
		value = choose(when, results[i], value)
	}
	return value
}

func (e *exprBinder) between(n *syntax.Between) *scalar {
	x, low, high := e.bind(n.X), e.bind(n.Low), e.bind(n.High)
	within := func(low, high *scalar) *scalar {
		return and(compare(n.Pos(), ">=", x, low), compare(n.Pos(), "<=", x, high))
	}
	if n.Symmetric {
		return or(within(low, high), within(high, low))
	}
	return within(low, high)
}

// extreme is GREATEST or LEAST, which ignore nulls.
func extreme(at offset, greatest bool, list []*scalar) *scalar {
	list, typ := unify(at, "GREATEST or LEAST", list...)
	checkNative(at, typ, canSort)
	if typ.kind() == expr.JSON {
		mismatch(at, "GREATEST or LEAST", list...)
	}
	return keepType(callAll(at, map[bool]string{true: "greatest", false: "least"}[greatest], list), typ)
}

func (e *exprBinder) operator(at offset, name string, left, right syntax.Expr) *scalar {
	if _, ok := comparisons[name]; ok {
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
	return templateOr([]*scalar{t}, func() *scalar { return v.shift(at, t, sign) }, func() *scalar {
		e.countRelation(at) // The interval is bound again, which doubles the work at each level.
		return typed(at, sign, t, e.bind(written))
	})
}

func unary(at offset, name string, value *scalar) *scalar {
	template := map[string]string{"+": "(+{0})", "-": "(-{0})", "~": "sql_xor({0}, -1)", "@": "abs({0})"}[name]
	switch {
	case name == "not":
		return not(condition("NOT", value))
	case template == "":
		refuse(at, seeFunctions, "operator %s", name)
	case name == "+" && value.typ.isNumber():
		return value
	case name == "-" && value.typ == intervalType:
		template = `(duration("0s") - {0})`
	}
	return call(at, "operator "+name, template, value)
}

// bitOperators maps operators to functions of package sqlfn.
var bitOperators = map[string]string{"&": "bit_and", "|": "bit_or", "#": "xor", "<<": "shift_left", ">>": "shift_right"}

func (e *exprBinder) binary(at offset, name string, l, r *scalar) *scalar {
	return operation(at, name, []*scalar{l, r}, func(args []*scalar) *scalar { return e.binaryTemplate(at, name, args[0], args[1]) })
}

func (e *exprBinder) binaryTemplate(at offset, name string, l, r *scalar) *scalar {
	what := "operator " + name
	switch name {
	case "=", "<>", "<", "<=", ">", ">=":
		return compare(at, name, l, r)
	case "||":
		if l.typ.isList() && r.typ.isList() {
			return choose(or(isNull(l), isNull(r)), null(valueType{}, at), scalarCall(at, "list_concat", []*scalar{l, r}))
		}
		if l.typ.kind() == expr.JSON || r.typ.kind() == expr.JSON {
			mismatch(at, what, l, r)
		}
		if l.typ == binaryType || r.typ == binaryType {
			parts, _ := unify(at, what, l, r)
			return toBinary(call(at, what, "({0} + {1})", parts...))
		}
		return call(at, what, "({0} + {1})", cast(at, l, textType), cast(at, r, textType))
	case "+", "-", "*", "/", "%", "^":
		if s, ok := e.catalog.(Session); ok && name == "/" && s.DividesIntegers() && areIntegers(l, r) {
			return call(at, what, "div({0}, {1})", l, r)
		}
		e.differsIf(name == "/" && areIntegers(l, r), integerDivision, at)
		return arithmetic(at, name, l, r)
	case "&", "|", "#", "<<", ">>":
		return call(at, what, "sql_"+bitOperators[name]+"({0}, {1})", l, r)
	case "~", "!~", "~*", "!~*", "~~", "!~~", "~~*", "!~~*":
		return matchOperator(at, name, l, r, textLiteral("", at))
	case "^@":
		return overloaded(at, "starts_with", []*scalar{l, r})
	case "&&":
		return scalarCall(at, "list_has_any", []*scalar{l, r})
	case "@>":
		return scalarCall(at, "list_has_all", []*scalar{l, r})
	case "<@":
		return scalarCall(at, "list_has_all", []*scalar{r, l})
	case "->":
		return jsonExtract(at, l, r)
	case "->>":
		return jsonText(jsonExtract(at, l, r))
	case "//":
		if areIntegers(l, r) {
			return overloaded(at, "div", []*scalar{l, r})
		}
		return arithmetic(at, "/", l, r)
	}
	refuse(at, seeFunctions, "%s", what)
	return nil
}

func arithmetic(at offset, name string, l, r *scalar) *scalar {
	if l.typ.kind() == expr.Time && r.op == opText && isInterval(r.literal) {
		if v := intervalOfText(r.literal, r.at); v.typ == intervalType {
			r = v
		}
	}
	s := arithmeticTemplate(at, name, l, r)
	if s.typ == intervalType && (l.asWritten != nil || r.asWritten != nil) {
		s.asWritten = func() *scalar { return typed(at, name, l, r) }
	}
	return s
}

func arithmeticTemplate(at offset, name string, l, r *scalar) *scalar {
	what := "operator " + name
	if l.typ.name == "" && !r.typ.isNumber() && r.typ.name != "" || r.typ.name == "" && !l.typ.isNumber() && l.typ.name != "" {
		return null(valueType{}, at) // The type of the result would depend on the type of the null.
	}
	if l.typ.isNumber() || r.typ.isNumber() || l.typ.name == "" {
		l, r = adapt(l, r), adapt(r, l)
	}
	if name == "+" && r.typ.date && l.typ.kind() == expr.Int || name == "*" && r.typ == intervalType {
		l, r = r, l
	}
	switch {
	case l.typ.kind() == expr.String || r.typ.kind() == expr.String: // The engine would concatenate them.
		mismatch(at, what, l, r)
	case name == "%":
		return overloaded(at, "mod", []*scalar{l, r})
	case l.typ == intervalType && name == "*":
		return resolve(at, name, []overload{{"si", "sql_multiply({0}, {1})"}, {"sn", "sql_scale({0}, {1})"}}, []*scalar{l, r})
	case l.typ == intervalType && name == "/":
		return call(at, what, "sql_scale({0}, 1 / {1})", l, r)
	case l.typ.date && r.typ.date && name == "-":
		return call(at, what, "daysBetween({1}, {0})", l, r)
	case l.typ.date && r.typ.kind() == expr.Int && (name == "+" || name == "-"):
		return call(at, what, "date(fromUnix(toUnix({0}) "+name+" {1} * 86400))", l, r)
	}
	return call(at, what, fmt.Sprintf("({0} %s {1})", strings.Replace(name, "^", "**", 1)), l, r)
}
