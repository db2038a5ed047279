package sql

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	pg "github.com/sqlc-dev/oliphant"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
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
	stmt  *pg.SelectStmt // for its aliases and named windows; may be nil
	// grouping and windows collect the calls of aggregate and window functions. They are nil where such a call is not
	// allowed, and clause then names the place.
	grouping *grouping
	windows  *windows
	clause   string
	// expansion collects the calls of unnest. It is nil outside the select list.
	expansion *expansion
	// expanding holds the aliases whose expressions are being bound.
	expanding []*pg.ResTarget
}

// in returns a binder for a place that allows neither aggregate nor window functions.
func (e *exprBinder) in(clause string) *exprBinder {
	c := *e
	c.grouping, c.windows, c.expansion, c.clause = nil, nil, nil, clause
	return &c
}

func (e *exprBinder) bindAll(nodes []*pg.Node) []*scalar {
	list := make([]*scalar, len(nodes))
	for i, n := range nodes {
		list[i] = e.bind(n)
	}
	return list
}

func (e *exprBinder) bind(node *pg.Node) *scalar {
	at := positionOf(node)
	switch n := node.Node.(type) {
	case *pg.Node_AConst:
		return literalOf(n.AConst)
	case *pg.Node_ColumnRef:
		return e.column(n.ColumnRef)
	case *pg.Node_ParamRef:
		return e.param(at)
	case *pg.Node_AExpr:
		return e.operator(n.AExpr)
	case *pg.Node_BoolExpr:
		return e.logical(n.BoolExpr)
	case *pg.Node_NullTest:
		return negatedIf(n.NullTest.Nulltesttype == pg.NullTestType_IS_NOT_NULL, isNull(e.bind(n.NullTest.Arg)))
	case *pg.Node_BooleanTest:
		return truthTest(n.BooleanTest.Booltesttype, condition("IS TRUE or IS FALSE", e.bind(n.BooleanTest.Arg)))
	case *pg.Node_CaseExpr:
		return e.caseExpr(n.CaseExpr)
	case *pg.Node_CoalesceExpr:
		return coalesce(at, e.bindAll(n.CoalesceExpr.Args)...)
	case *pg.Node_MinMaxExpr:
		args := e.bindAll(n.MinMaxExpr.Args)
		e.compareCall(at, "greatest", args)
		return extreme(at, n.MinMaxExpr.Op == pg.MinMaxOp_IS_GREATEST, args)
	case *pg.Node_TypeCast:
		if v, ok := intervalLiteral(node); ok {
			return v.duration(n.TypeCast.TypeName.Location)
		}
		return e.castExpr(n.TypeCast)
	case *pg.Node_AIndirection:
		return e.indirection(n.AIndirection)
	case *pg.Node_AArrayExpr:
		return makeList(at, e.bindAll(n.AArrayExpr.Elements), valueType{})
	case *pg.Node_FuncCall:
		return e.function(n.FuncCall)
	case *pg.Node_GroupingFunc:
		return e.groupingMask(n.GroupingFunc)
	case *pg.Node_SubLink:
		return e.subquery(n.SubLink)
	case *pg.Node_RowExpr:
		refuse(at, "use it in a comparison, or write struct_pack(a, b)", "a row as a value")
	case *pg.Node_SqlvalueFunction:
		return e.sessionValue(n.SqlvalueFunction)
	}
	refuse(at, seeManual, "this expression")
	return nil
}

func literalOf(c *pg.A_Const) *scalar {
	switch v := c.Val.(type) {
	case *pg.A_Const_Ival:
		return intLiteral(int64(v.Ival.GetIval()), c.Location)
	case *pg.A_Const_Fval:
		return numberLiteral(v.Fval.Fval, c.Location)
	case *pg.A_Const_Boolval:
		return boolLiteral(v.Boolval.GetBoolval(), c.Location)
	case *pg.A_Const_Sval:
		return textLiteral(v.Sval.GetSval(), c.Location)
	case *pg.A_Const_Bsval:
		refuse(c.Location, "write a decimal number", "a bit string")
	}
	return null(valueType{}, c.Location)
}

func (e *exprBinder) column(ref *pg.ColumnRef) *scalar {
	path := names(ref.Fields)
	if path[len(path)-1] == "" {
		refuse(ref.Location, "list the columns", "* in an expression")
	}
	table, name, members := "", path[0], path[1:]
	if len(path) > 1 && (e.scope.find(ref.Location, path[0], path[1]) != nil || e.scope.find(ref.Location, "", path[0]) == nil) {
		table, name, members = path[0], path[1], path[2:]
	}
	if c := e.scope.find(ref.Location, table, e.spelling(ref)[len(path)-len(members)-1]); c != nil {
		if c.hidden {
			c.column.origin.table.readAsEvents = true
		}
		s := columnRef(c.column, ref.Location)
		for _, name := range members {
			s = member(ref.Location, s, name)
		}
		return s
	}
	for _, n := range e.stmt.GetTargetList() {
		if t := n.GetResTarget(); table == "" && strings.EqualFold(t.Name, name) && !slices.Contains(e.expanding, t) {
			e.countRelation(ref.Location) // Aliases can refer to each other, which doubles the work each time.
			c := *e
			c.expanding = append(slices.Clip(e.expanding), t)
			return c.bind(t.Val)
		}
	}
	e.scope.unknownColumn(ref.Location, table, name)
	return nil
}

func (e *exprBinder) param(at offset) *scalar {
	name, ok := e.params[at]
	if !ok {
		refuse(at, "write ${name}, and declare the parameter with @param", "a numbered parameter")
	}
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

func (e *exprBinder) logical(n *pg.BoolExpr) *scalar {
	args := mapAll(e.bindAll(n.Args), func(s *scalar) *scalar { return condition("AND, OR or NOT", s) })
	switch n.Boolop {
	case pg.BoolExprType_AND_EXPR:
		return and(args...)
	case pg.BoolExprType_OR_EXPR:
		return or(args...)
	default:
		return not(args[0])
	}
}

func truthTest(test pg.BoolTestType, s *scalar) *scalar {
	switch test {
	case pg.BoolTestType_IS_TRUE, pg.BoolTestType_IS_NOT_TRUE:
		return negatedIf(test == pg.BoolTestType_IS_NOT_TRUE, isTrue(s))
	case pg.BoolTestType_IS_FALSE, pg.BoolTestType_IS_NOT_FALSE:
		return negatedIf(test == pg.BoolTestType_IS_NOT_FALSE, isTrue(not(s)))
	default:
		return negatedIf(test == pg.BoolTestType_IS_NOT_UNKNOWN, isNull(s))
	}
}

func (e *exprBinder) caseExpr(n *pg.CaseExpr) *scalar {
	var subject *scalar
	if n.Arg != nil {
		subject = e.bind(n.Arg)
	}
	var conditions, results []*scalar
	for _, arm := range n.Args {
		when := e.bind(arm.GetCaseWhen().Expr)
		if subject != nil {
			when = compare(when.at, "=", subject, when)
		}
		conditions, results = append(conditions, condition("WHEN", when)), append(results, e.bind(arm.GetCaseWhen().Result))
	}
	otherwise := null(valueType{}, n.Location)
	if n.Defresult != nil {
		otherwise = e.bind(n.Defresult)
	}
	results, _ = unify(n.Location, "CASE", append(results, otherwise)...)
	value := results[len(conditions)]
	for i, when := range slices.Backward(conditions) {
		value = choose(when, results[i], value)
	}
	return value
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

func (e *exprBinder) operator(n *pg.A_Expr) *scalar {
	at, name := n.Location, builtinName(n.Name)
	switch n.Kind {
	case pg.A_Expr_Kind_AEXPR_OP:
		return e.plainOperator(n, name)
	case pg.A_Expr_Kind_AEXPR_OP_ANY, pg.A_Expr_Kind_AEXPR_OP_ALL:
		return e.quantified(n, name)
	case pg.A_Expr_Kind_AEXPR_DISTINCT, pg.A_Expr_Kind_AEXPR_NOT_DISTINCT:
		tests := pairwise(at, e.row(n.Lexpr), e.row(n.Rexpr), func(l, r *scalar) *scalar { return same(at, l, r) })
		return negatedIf(n.Kind == pg.A_Expr_Kind_AEXPR_DISTINCT, and(tests...))
	case pg.A_Expr_Kind_AEXPR_NULLIF:
		l := e.bind(n.Lexpr)
		return choose(compare(at, "=", l, e.bind(n.Rexpr)), null(l.typ, at), l)
	case pg.A_Expr_Kind_AEXPR_IN:
		return negatedIf(name == "<>", e.inList(at, n.Lexpr, n.Rexpr.GetList().Items))
	case pg.A_Expr_Kind_AEXPR_LIKE, pg.A_Expr_Kind_AEXPR_ILIKE, pg.A_Expr_Kind_AEXPR_SIMILAR:
		return e.patternTest(n, name)
	default:
	}
	l := e.bind(n.Lexpr)
	bounds := e.bindAll(n.Rexpr.GetList().Items)
	between := and(compare(at, ">=", l, bounds[0]), compare(at, "<=", l, bounds[1]))
	if n.Kind == pg.A_Expr_Kind_AEXPR_BETWEEN_SYM || n.Kind == pg.A_Expr_Kind_AEXPR_NOT_BETWEEN_SYM {
		between = or(between, and(compare(at, ">=", l, bounds[1]), compare(at, "<=", l, bounds[0])))
	}
	return negatedIf(n.Kind == pg.A_Expr_Kind_AEXPR_NOT_BETWEEN || n.Kind == pg.A_Expr_Kind_AEXPR_NOT_BETWEEN_SYM, between)
}

func (e *exprBinder) plainOperator(n *pg.A_Expr, name string) *scalar {
	at := n.Location
	if n.Lexpr == nil {
		return unary(at, name, e.bind(n.Rexpr))
	}
	if _, ok := comparisons[name]; ok {
		return compareRows(at, name, e.row(n.Lexpr), e.row(n.Rexpr))
	}
	if name == "+" || name == "-" {
		if v, ok := e.withMonths(n.Rexpr); ok {
			return v.shift(at, e.bind(n.Lexpr), name)
		}
		if v, ok := e.withMonths(n.Lexpr); ok && name == "+" {
			return v.shift(at, e.bind(n.Rexpr), name)
		}
	}
	return e.binary(at, name, e.bind(n.Lexpr), e.bind(n.Rexpr))
}

func unary(at offset, name string, value *scalar) *scalar {
	template := map[string]string{"+": "(+{0})", "-": "(-{0})", "~": "sql_xor({0}, -1)", "@": "abs({0})"}[name]
	switch {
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
		refuse(at, "write div(a, b), because the grammar gives // a lower precedence than +", "%s", what)
	}
	refuse(at, seeFunctions, "%s", what)
	return nil
}

func arithmetic(at offset, name string, l, r *scalar) *scalar {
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
